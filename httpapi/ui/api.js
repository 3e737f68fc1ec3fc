// A read-only client for the sidecar's API. It sends the API key that the user entered, if any.

const keyItem = 'sidelock-api-key'; // kept in sessionStorage, so it is discarded with the tab

export const key = {
  get: () => sessionStorage.getItem(keyItem),
  set: (k) => sessionStorage.setItem(keyItem, k),
  forget: () => sessionStorage.removeItem(keyItem),
};

/** A failed request: a problem document plus the API key that was sent, or status 0 if there was no response. */
export class Problem extends Error {
  constructor({ status = 0, code = 'unreachable', detail = 'the sidecar is not responding' } = {}) {
    super(detail);
    Object.assign(this, { status, code });
  }
}

const answersWithin = 8000; // ms; a read waits up to 5 s for a Raft leader

async function send(path, signal) {
  const given = key.get();
  const headers = given ? { Authorization: `Bearer ${given}` } : {};
  let answer;
  try {
    answer = await fetch(path, { headers, signal, cache: 'no-store', redirect: 'error' });
  } catch {
    throw new Problem();
  }
  if (answer.ok) return answer;
  const problem = new Problem(await answer.json().catch(() => undefined)); // no problem document: an HTTP proxy responded for a sidecar that is down
  throw Object.assign(problem, { given });
}

/** Builds a URL from a path and query parameters, omitting empty parameters. */
export function address(path, parameters = {}) {
  const given = Object.entries(parameters).filter(([, v]) => v !== '' && v !== null && v !== undefined);
  return given.length ? `${path}?${new URLSearchParams(given)}` : path;
}

/**
 * Sends one GET request.
 * @returns {Promise<{body: any, index: number, staleness: ?number}>}
 */
export async function read(path, parameters) {
  const answer = await send(address(path, parameters), AbortSignal.timeout(answersWithin));
  const staleness = answer.headers.get('Sidelock-Staleness-Ms');
  try {
    return { body: await answer.json(), index: Number(answer.headers.get('Sidelock-Index')), staleness: staleness === null ? null : Number(staleness) };
  } catch {
    throw new Problem();
  }
}

const silence = 20000; // ms; a healthy stream sends an event at least every 15 s

/**
 * Follows the event stream until it closes, then returns or throws a Problem. The first event is `opened`. The body of
 * a `state` event is not parsed, because it can be large and the lists already have everything that the page shows.
 * @param {{prefix: string, after: string}} from
 * @param {AbortSignal} signal
 * @param {(event: {event: string, id: string}) => void|false} heard returns false to stop
 */
export async function follow(from, signal, heard) {
  const quiet = new AbortController();
  let timer = setTimeout(() => quiet.abort(), silence);
  try {
    const answer = await send(address('v1/events', from), AbortSignal.any([signal, quiet.signal]));
    heard({ event: 'opened' });
    const reader = answer.body.pipeThrough(new TextDecoderStream()).getReader();
    for (let rest = ''; ;) {
      const { value, done } = await reader.read().catch(() => ({ done: true }));
      if (done) return;
      clearTimeout(timer);
      timer = setTimeout(() => quiet.abort(), silence);
      const lines = (rest + value).split('\n');
      rest = lines.pop();
      if (lines.some((line) => heard(parse(line)) === false)) return;
    }
  } finally {
    clearTimeout(timer);
    quiet.abort(); // always free the connection for other requests
  }
}

function parse(line) {
  if (!line.startsWith('{"event":"state"')) return JSON.parse(line);
  return { event: 'state', id: /^.{17}"id":"([0-9.]+)"/.exec(line)?.[1] };
}
