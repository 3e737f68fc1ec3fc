// The Timeline view: a timeline for each lock and election on the current page, and the controls for the time range.

import { getJSON, serverNow } from './api.js';
import { readOptions } from './cluster.js';
import { byID, el } from './dom.js';
import { countWaiters, formatDuration, resourcePath } from './format.js';
import { createPoller } from './poller.js';
import { navigate, route } from './route.js';
import { autoRange, buildTimeline, createChart, timeRanges } from './timeline.js';

const rowsPerPoll = 10;
const pausePerRequest = 100; // ms; limits the average load on the sidecar to 10 requests per second

const chart = createChart({ showNames: true });
const cache = new Map(); // by key: {index, fetchedAt, timeline}
let requestCount = 0; // requests sent by the latest poll
let items = [];
let autoRangeMs = timeRanges[0]; // the current automatic range

const changedItems = () => items.filter((item) => cache.get(item.key)?.index !== item.index);

// The histories are fetched one at a time, which leaves the browser's other connections for the cluster status. The
// least recently fetched ones go first, so that busy rows cannot starve the others.
const historyPoller = createPoller(async () => {
  const fetchedAt = (item) => cache.get(item.key)?.fetchedAt ?? 0;
  requestCount = 0;
  for (const item of changedItems().sort((a, b) => fetchedAt(a) - fetchedAt(b)).slice(0, rowsPerPoll)) {
    if (!items.some(({ key }) => key === item.key)) continue; // the user has moved on
    const history = await fetchCounted(`${resourcePath(item)}/history`);
    const state = countWaiters(item) ? await fetchCounted(resourcePath(item), { page_size: 1000 }) : item;
    cache.set(item.key, { index: item.index, fetchedAt: performance.now(), timeline: buildTimeline(history, state) });
  }
  if (changedItems().length) historyPoller.request();
  draw();
}, () => requestCount * pausePerRequest);

async function fetchCounted(path, params) {
  requestCount++;
  return (await getJSON(path, { ...params, ...await readOptions() })).body;
}

/** Renders the timelines for one page of rows, and fetches the histories that have changed. */
export function renderTimelines(rows) {
  items = rows.map((row) => row.item);
  const keys = new Set(items.map((item) => item.key));
  for (const key of cache.keys()) if (!keys.has(key)) cache.delete(key);
  if (changedItems().length) historyPoller.request();
  byID('range').value = timeRanges.includes(route.range) ? route.range : '';
  byID('later').disabled = !route.until;
  draw();
}

function draw() {
  const rows = items.filter((item) => cache.has(item.key))
    .map(({ key, kind, name }) => ({ kind, name, timeline: cache.get(key).timeline }));
  const until = route.until || serverNow();
  if (!route.range) autoRangeMs = autoRange(rows.map((row) => row.timeline), until);
  chart.draw(rows, until - (route.range || autoRangeMs), until);
}

/** Moves the time range by half its length. */
function shiftRange(direction) {
  const range = route.range || (timeRanges.find((r) => r >= autoRangeMs) ?? timeRanges.at(-1));
  const until = (route.until || serverNow()) + direction * range / 2;
  navigate({ range: String(range), until: until < serverNow() ? new Date(until).toISOString() : '' });
}

byID('timelines').append(chart.node);
byID('range').append(...timeRanges.map((r) => el('option', { value: r }, formatDuration(r).replace(/ 00[mhs]$/, ''))));
byID('range').addEventListener('change', ({ target }) =>
  navigate(target.value ? { range: target.value } : { range: '', until: '' }));
byID('earlier').addEventListener('click', () => shiftRange(-1));
byID('later').addEventListener('click', () => shiftRange(1));
