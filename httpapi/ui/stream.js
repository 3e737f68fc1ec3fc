// The event stream, which fills the feed and triggers polls.

import { Problem, getJSON, watchEvents } from './api.js';
import { cluster, readOptions } from './cluster.js';
import { describeProblem } from './format.js';

const reconnectBackoff = [500, 1000, 2000, 4000]; // ms
const replayEntries = 2000; // log entries that the feed replays, if the sidecar still has them

/**
 * Creates a stream that writes to `feed`.
 * @param {{isSuspended: () => boolean, onEvent: (event: object) => void, onInterrupted: () => void,
 *   onUnauthorized: (problem: Problem) => void}} hooks
 */
export function createStream(feed, hooks) {
  let controller = new AbortController();
  let position = '';
  let replay = replayEntries;

  /** Handles an event, and returns false if the stream must be reopened. */
  const handle = (e) => {
    feed.setError('');
    position = e.id ?? position;
    hooks.onEvent(e);
    feed.add(e);
    if (e.event !== 'state') return true;
    feed.markGap();
    if (e.id || replay < 0) return true;
    // A multi-line state is large and the lists already cover it, so skip to the present.
    [position, replay] = ['', -1];
    return false;
  };

  /** Follows the stream, resuming from the last position after each disconnect. If suspended, it only closes it. */
  async function resume() {
    controller.abort();
    if (hooks.isSuspended()) return;
    [controller, replay] = [new AbortController(), replayEntries];
    const { signal } = controller;
    for (let attempt = 0; !signal.aborted;) {
      try {
        position ||= await initialPosition(replay);
        await watchEvents({ after: position }, signal, (e) => {
          attempt = 0;
          return !signal.aborted && handle(e);
        });
      } catch (p) {
        if (!(p instanceof Problem)) reportError(p);
        if (signal.aborted) return;
        if (p.status === 401) hooks.onUnauthorized(p);
        else feed.setError(p.status === 0 ? '' : `${describeProblem(p)} Events will resume once this is resolved.`);
      }
      if (signal.aborted) return;
      hooks.onInterrupted();
      const delay = reconnectBackoff[Math.min(attempt++, reconnectBackoff.length - 1)];
      await new Promise((resolve) => { setTimeout(resolve, delay); });
    }
  }

  return {
    resume,
    /** Clears the feed and starts to follow events. */
    restart() {
      position = '';
      feed.clear();
      resume();
    },
  };
}

/**
 * Returns the stream position `replay` log entries ago, so that the feed does not start empty. A value of -1 requests
 * only new events.
 */
async function initialPosition(replay) {
  const { index } = await getJSON('v1/locks', { page_size: 1, ...await readOptions() });
  const tag = cluster.feature_level >= 2 ? `-${cluster.id.slice(0, 8)}` : ''; // see PublicID in raftnode/events
  return `${Math.max(0, index - replay)}.0${tag}`;
}
