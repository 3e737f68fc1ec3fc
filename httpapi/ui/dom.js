// DOM helpers. API data is untrusted, so it is only ever inserted as text; nothing here can turn it into markup.

import { escapeInvisible, formatCodePoint, formatDuration, invisibleCharacter, splitAtSeparators } from './format.js';

export const byID = (id) => document.getElementById(id);

const codePointElement = (char) => el('span', { class: 'code-point' }, formatCodePoint(char));

/** Splits a text into child nodes that show its invisible characters, so that different texts do not look alike. */
const markInvisible = (text) =>
  text.split(invisibleCharacter).map((part, i) => (i % 2 ? codePointElement(part) : part)).filter(Boolean);

/**
 * Creates an element. Attributes that are null or false are omitted. Children are nodes or strings.
 * @param {string} tag
 * @param {Object<string, string|number|boolean|null>} attributes
 */
export function el(tag, attributes = {}, ...children) {
  const node = document.createElement(tag);
  for (const [name, value] of Object.entries(attributes)) {
    if (value !== null && value !== false) node.setAttribute(name, value === true ? '' : value);
  }
  node.append(...children.flatMap((c) => (typeof c === 'string' ? markInvisible(c) : c ?? [])));
  return node;
}

/** Sets the text only if it changed, which preserves the selection and avoids repeated screen reader announcements. */
export function setText(node, value) {
  const text = String(value ?? '');
  if (node.textContent !== escapeInvisible(text)) node.replaceChildren(...markInvisible(text));
}

/**
 * Splits a name into child nodes so that it wraps after separators rather than inside words. A space at either end is
 * invisible, so it is marked too.
 */
export function withBreakPoints(name) {
  const [, leading, inner, trailing] = /^( ?)(.*?)( ?)$/s.exec(name);
  const parts = splitAtSeparators(inner).flatMap((part, i) => [i > 0 && el('wbr'), ...markInvisible(part)]);
  return [leading && codePointElement(leading), ...parts, trailing && codePointElement(trailing)].filter(Boolean);
}

/** Sets a name only if it changed. */
export function setName(node, name) {
  const shown = escapeInvisible(name).replace(/^ | $/g, formatCodePoint);
  if (node.textContent !== shown) node.replaceChildren(...withBreakPoints(name));
}

/** Returns an element that shows the owner of a grant or of a waiting request. */
export const ownerElement = (item) => el('span', { class: 'owner' }, ...withBreakPoints(item.owner));

export const setVisible = (node, visible) => { node.hidden = !visible; };

/** Makes an element a badge, which is hidden while its text is empty. `severity` is good, info, warn, bad or none. */
export function setBadge(node, text, severity = '') {
  node.className = 'badge';
  node.dataset.severity = text && severity;
  setText(node, text);
}

/** Numbers identical items so that each has a unique key. */
export function numberDuplicates(items, key) {
  const seen = new Map();
  return items.map((item) => {
    const ordinal = seen.get(key(item)) ?? 0;
    seen.set(key(item), ordinal + 1);
    return { ...item, ordinal };
  });
}

/**
 * Keeps a parent's children in sync with a list. An element is reused while its key is in the list, which preserves
 * focus and selection.
 * @param {(item: any) => string} key
 * @param {(item: any) => [Node, (item: any) => void]} create returns the element and its update function
 */
export function keyedList(parent, key, create) {
  const entries = new Map();
  return (items) => {
    const focused = document.activeElement;
    const keys = new Set(items.map(key));
    for (const [k, [node]] of entries) {
      if (!keys.has(k)) {
        node.remove();
        entries.delete(k);
      }
    }
    let cursor = parent.firstElementChild;
    for (const item of items) {
      const k = key(item);
      if (!entries.has(k)) entries.set(k, create(item));
      const [node, update] = entries.get(k);
      update(item);
      if (node === cursor) cursor = cursor.nextElementSibling;
      else parent.insertBefore(node, cursor);
    }
    // Moving an element removes the focus from it.
    if (focused !== document.activeElement && parent.contains(focused)) focused.focus({ preventScroll: true });
  };
}

// Live timers: elements whose duration advances from the last reported value using the browser's clock.
const timers = new Map();

/** Which timers are frozen: none, those in cluster time (which stops without a Raft leader), or all. */
export const FreezeLevel = { none: 0, cluster: 1, all: 2 };
let freezeLevel = FreezeLevel.none;

/**
 * Makes an element show elapsed time, in cluster time or, if `localTime` is set, in the sidecar's local time. `at` is
 * the value of performance.now() when `ms` was received, and defaults to now.
 */
export function countUp(node, ms, { localTime = false, at = performance.now() } = {}) {
  const runsThrough = localTime ? FreezeLevel.cluster : FreezeLevel.none;
  startTimer(node, { ms, at, direction: 1, runsThrough, format: formatDuration });
}

/**
 * Makes an element count down and then show `doneLabel`. The countdown pauses once `maxElapsed` ms have passed since
 * `at`. The other options are those of `countUp`.
 */
export function countDown(node, ms, options = {}) {
  const { doneLabel = 'due', localTime = false, at = performance.now(), maxElapsed } = options;
  const runsThrough = localTime ? FreezeLevel.cluster : FreezeLevel.none;
  const format = (remaining) => (remaining > 0 ? formatDuration(remaining) : doneLabel);
  startTimer(node, { ms, at, direction: -1, runsThrough, maxElapsed, format });
}

/** Stops the timer of an element, if any, and sets its text. */
export function setStaticText(node, value) {
  timers.delete(node);
  setText(node, value);
}

function startTimer(node, timer) {
  timers.set(node, timer);
  renderTimer(node, timer, performance.now());
}

function renderTimer(node, timer, now) {
  const elapsed = freezeLevel > timer.runsThrough ? 0 : Math.min(now - timer.at, timer.maxElapsed ?? Infinity);
  setText(node, timer.format(timer.ms + timer.direction * elapsed));
}

/** Updates all timers and drops those that were removed from the page. */
export function updateTimers(level) {
  freezeLevel = level;
  const now = performance.now();
  for (const [node, timer] of timers) {
    if (node.isConnected) renderTimer(node, timer, now);
    else timers.delete(node);
  }
}
