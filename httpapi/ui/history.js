// The history view: a timeline for each resource shown in the lists.

import { getJSON } from './api.js';
import { byID, el, setVisible } from './dom.js';
import { formatDuration, resourcePath } from './format.js';
import { autoRange, buildTimeline, createChart, timeRanges } from './timeline.js';

/**
 * Creates the timelines for one page of resources.
 * @param {(items: any[]) => void} renderTable renders the same resources in the table view
 */
export function createHistoryView(kind, renderTable, accessors) {
  const chart = createChart(kind, { showNames: true });
  byID(`${kind}-history`).append(chart.node);
  const cache = new Map(); // by name: {index, timeline}
  let items = [];
  const rows = () => items.filter((i) => cache.has(i.name))
    .map((i) => ({ name: i.name, timeline: cache.get(i.name).timeline }));
  const view = {
    rows,
    setItems(page) {
      items = page;
      const names = new Set(page.map((i) => i.name));
      for (const name of cache.keys()) if (!names.has(name)) cache.delete(name);
      if (!selection.active) renderTable(page);
      else view.render();
    },
    render: () => chart.draw(rows(), ...visibleRange()),
    /** Fetches the histories that have changed. It does nothing while the table view is shown. */
    async refresh(params) {
      if (!selection.active) return;
      const changed = items.filter((i) => cache.get(i.name)?.index !== i.index);
      await Promise.all(changed.map(async (i) => {
        const path = resourcePath({ kind, name: i.name });
        const [history, state] = await Promise.all([
          getJSON(`${path}/history`, params),
          accessors.waiting(i) ? getJSON(path, params) : { body: i },
        ]);
        cache.set(i.name, { index: i.index, timeline: buildTimeline(history.body, state.body) });
      }));
      views.forEach((other) => other.render()); // all timelines share one time range
    },
  };
  views.push(view);
  return view;
}

const views = [];

/**
 * The current selection: whether the history view is active, the length of the range in ms (0 means automatic), and
 * the end of the range (0 means now).
 */
const selection = { active: false, range: 0, until: 0 };
let autoRangeMs = timeRanges[0]; // the current automatic range

export const isHistoryVisible = () => selection.active;

function visibleRange() {
  if (!selection.range && !selection.until) {
    autoRangeMs = autoRange(views.flatMap((view) => view.rows().map((row) => row.timeline)));
  }
  const until = selection.until || Date.now();
  return [until - (selection.range || autoRangeMs), until];
}

/**
 * Sets up the controls. `navigate` writes the selection to the URL.
 * @param {(params: Object<string, string>) => void} navigate
 */
export function initHistoryControls(navigate) {
  byID('range').append(...timeRanges.map((r) =>
    el('option', { value: r }, formatDuration(r).replace(/ 00[mhs]$/, ''))));
  byID('view-now').addEventListener('click', () => navigate({ view: '', range: '', until: '' }));
  byID('view-history').addEventListener('click', () => navigate({ view: 'past' }));
  byID('range').addEventListener('change', (e) => navigate({ range: e.target.value }));
  const shift = (direction) => () => {
    const range = selection.range || (timeRanges.find((r) => r >= autoRangeMs) ?? timeRanges.at(-1));
    const until = (selection.until || Date.now()) + direction * range / 2;
    navigate({ range: String(range), until: until < Date.now() ? new Date(until).toISOString() : '' });
  };
  byID('earlier').addEventListener('click', shift(-1));
  byID('later').addEventListener('click', shift(1));
}

/** Reads the selection from the URL. */
export function applyHistoryQuery(query) {
  selection.active = query.get('view') === 'past';
  selection.range = Number(query.get('range')) || 0;
  selection.until = Date.parse(query.get('until')) || 0;
  document.body.classList.toggle('history-view', selection.active);
  byID('view-now').setAttribute('aria-pressed', !selection.active);
  byID('view-history').setAttribute('aria-pressed', selection.active);
  byID('range').value = timeRanges.includes(selection.range) ? selection.range : '';
  byID('later').disabled = !selection.until;
  setVisible(byID('range-controls'), selection.active);
}
