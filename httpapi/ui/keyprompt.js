// The prompt for an API key.

import { apiKey } from './api.js';
import { byID, setText, setVisible } from './dom.js';
import { capitalize } from './format.js';

/** Whether the sidecar has rejected the page's key, or the lack of one. No requests are sent meanwhile. */
export let needsKey = false;

/** Asks for a key after a request was rejected with status 401. */
export function promptForKey(problem) {
  if (needsKey) return; // the stream and the reads are rejected at the same time
  if (problem.sentKey !== apiKey.get()) return; // the request predates the current key, and will be repeated
  needsKey = true;
  setError(apiKey.get() ? capitalize(problem.message) : '');
  apiKey.clear();
  renderButtons();
  if (!byID('key-dialog').open) byID('key-dialog').showModal();
}

function setError(message) {
  setText(byID('key-error'), message);
  setVisible(byID('key-error'), message !== '');
}

function renderButtons() {
  setVisible(byID('forget-key'), Boolean(apiKey.get()));
  setVisible(byID('enter-key'), needsKey);
}

/** Sets up the prompt. `onKey` is called after the user has entered a key. */
export function initKeyPrompt(onKey) {
  byID('key-form').addEventListener('submit', (event) => {
    event.preventDefault();
    const entered = byID('key').value.trim();
    if (!/^[\x21-\x7e]+$/.test(entered)) {
      setError('An API key must be printable ASCII without spaces.');
      return;
    }
    apiKey.set(entered);
    needsKey = false;
    byID('key').value = '';
    byID('key-dialog').close();
    renderButtons();
    onKey();
  });
  byID('enter-key').addEventListener('click', () => byID('key-dialog').showModal());
  byID('forget-key').addEventListener('click', () => {
    apiKey.clear();
    location.reload();
  });
  renderButtons();
}
