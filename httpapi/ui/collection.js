// Collections: the locks, elections, jobs, values or leases of the cluster. The API can neither count nor search them,
// so the page loads them in full, up to a limit.

import { apiKey, getJSON } from './api.js';
import { readOptions } from './cluster.js';
import { numberDuplicates } from './dom.js';
import { isValidName } from './format.js';
import { createPoller } from './poller.js';

const pageSize = 1000; // the API's maximum; a page also ends at about 1 MiB
const maxPages = 20;
const bytesPerMs = 700; // limits the average load on the sidecar; 10,000 locks are reloaded about every 5 s
const backgroundSlowdown = 4; // applies while only the navigation shows the collection

/** Data that is older than this many ms is not labeled live. */
export const staleThreshold = 4000;

/** Reports whether any name of an item has a prefix. The empty prefix also matches a lease without names. */
export const hasPrefix = (item, prefix) => !prefix || item.names.some((name) => name.startsWith(prefix));

/**
 * Loads the items of each endpoint that have a prefix, sorted by `key`. Each item gains a `kind`, the time `receivedAt`
 * and, unless `pick` provides them, a list of `names` and a `key`. Keys are then made unique.
 */
async function load(endpoints, prefix) {
  const options = await readOptions();
  const result = { items: [], complete: true, bytes: 0, staleness: 0, startedAt: performance.now() };
  for (const { path, field, kind, params, pick = (item) => item } of endpoints) {
    let after = '';
    for (let pages = 0; after !== null && pages < maxPages; pages++) {
      const { body, staleness, size } =
        await getJSON(path, { ...options, ...params, prefix, after, page_size: pageSize });
      const receivedAt = performance.now();
      result.items.push(...body[field].map((item) =>
        ({ names: [item.name], key: `${item.name}\n${kind}`, ...pick(item), kind, receivedAt })));
      result.bytes += size;
      result.staleness = Math.max(result.staleness, staleness ?? 0);
      after = body.next;
    }
    result.complete &&= after === null;
  }
  result.items = numberDuplicates(result.items, (item) => item.key);
  for (const item of result.items) if (item.ordinal > 0) item.key += `\n${item.ordinal}`;
  result.items.sort(byKey);
  result.duration = performance.now() - result.startedAt;
  return result;
}

const byKey = (a, b) => (a.key < b.key ? -1 : 1);

/**
 * Loads the items that may be missing from a truncated collection. It requests the names with the prefix of the scope.
 * If there are still too many, it also requests the names in which the search text follows that prefix.
 */
async function loadScope(endpoints, all, { prefix, search }) {
  const scoped = prefix ? await load(endpoints, prefix) : { ...all, bytes: 0 };
  const start = search.startsWith(prefix) ? search : prefix + search;
  if (scoped.complete || !search || !isValidName(start)) return scoped;
  const found = await load(endpoints, start);
  const items = [...scoped.items.filter((item) => !hasPrefix(item, start)), ...found.items];
  return { ...scoped, items: items.sort(byKey), bytes: scoped.bytes + found.bytes };
}

/**
 * Creates a collection that keeps itself up to date.
 * @param {{path: string, field: string, kind: string, params?: object, pick?: (item: any) => any}[]} endpoints
 * @param {{background: boolean, onChange: () => void}} options `background` keeps it loaded while it is not shown
 */
export function createCollection(endpoints, { background, onChange }) {
  let all = null; // the result of the last successful load
  let scope = null; // {prefix, search} while the collection is shown
  let scoped = null; // the result of loadScope for the current scope
  const pause = () => (all?.bytes ?? 0) / bytesPerMs * (scope ? 1 : backgroundSlowdown);
  // With an API key, only the sidecar can tell a prefix that has no names from one that the key may not read.
  const needsScopedLoad = () => Boolean(all && scope
    && (all.complete ? scope.prefix && apiKey.get() : scope.prefix || scope.search));

  const poller = createPoller(async () => {
    if (!scope && !background) return;
    const result = await load(endpoints, '');
    all = scope || background ? result : null;
    if (needsScopedLoad()) scopePoller.request();
    onChange();
  }, pause);

  const scopePoller = createPoller(async () => {
    if (!needsScopedLoad()) return;
    const requested = scope;
    const result = await loadScope(endpoints, all, requested);
    if (requested !== scope) return;
    scoped = result;
    onChange();
  }, () => (scoped?.bytes ?? 0) / bytesPerMs);

  return {
    /** Returns {items, complete} for the whole collection, or null before it has been loaded. */
    all: () => all,
    /** Returns {items, complete} with at least the loaded items of the scope, or null before they are loaded. */
    inScope: () => (needsScopedLoad() ? scoped : all),
    /** Reports whether the last attempt to load the collection failed. */
    failed: () => Boolean(poller.problem),
    /** Reports whether the last attempt to load the collection or the items of its scope failed. */
    failedInScope: () => Boolean(poller.problem || scopePoller.problem),
    /** Returns the ms between two loads. */
    pause,
    refresh: poller.request,
    /** Sets the prefix and the search of the view that shows the collection, or null if no view does. */
    setScope(next) {
      if (next?.prefix === scope?.prefix && next?.search === scope?.search) return;
      [scope, scoped, scopePoller.problem] = [next, null, null];
      if (!scope && !background) all = null;
      poller.request();
      scopePoller.request();
    },
    /** Returns the age of the data in ms if it is older than polling explains, and otherwise 0. */
    staleAge() {
      if (!all) return 0;
      const age = performance.now() - all.startedAt + all.staleness;
      const expectedDelay = poller.problem || all.staleness > staleThreshold ? 0 : pause() + 2 * all.duration;
      return age > staleThreshold + expectedDelay ? age : 0;
    },
  };
}
