// The history view: a timeline for each resource shown in the lists.

import { read } from './api.js';
import { byID, el, show } from './dom.js';
import { chart, fitting, grantsOf, ranges } from './timeline.js';
import { duration, pathOf } from './words.js';

/**
 * Creates the timelines for one page of resources.
 * @param {(items: any[]) => void} table shows the same names as a table
 */
export function pastOf(kind, table, has) {
  const lines = chart(kind, { named: true });
  byID(`${kind}-past`).append(lines.node);
  const known = new Map(); // by name: {index, past}
  let items = [];
  const drawn = () => items.filter((i) => known.has(i.name)).map((i) => ({ name: i.name, past: known.get(i.name).past }));
  const p = {
    drawn,
    draw(page) {
      items = page;
      const names = new Set(page.map((i) => i.name));
      for (const name of known.keys()) if (!names.has(name)) known.delete(name);
      if (!shown.past) table(page);
      else p.paint();
    },
    paint: () => lines.draw(drawn(), ...span()),
    /** Fetches the histories that have changed. It does nothing while the table view is shown. */
    async read(parameters) {
      if (!shown.past) return;
      const changed = items.filter((i) => known.get(i.name)?.index !== i.index);
      await Promise.all(changed.map(async (i) => {
        const path = pathOf({ kind, name: i.name });
        const [history, state] = await Promise.all([read(`${path}/history`, parameters), has.waiting(i) ? read(path, parameters) : { body: i }]);
        known.set(i.name, { index: i.index, past: grantsOf(history.body, state.body) });
      }));
      all.forEach((one) => one.paint()); // all timelines share one time range
    },
  };
  all.push(p);
  return p;
}

const all = [];

/**
 * The current selection: the view, the range in ms (0 means automatic), and the end of the range (0
 * means now).
 */
const shown = { past: false, range: 0, until: 0 };
let fits = ranges[0]; // the current automatic range

export const showsPast = () => shown.past;

function span() {
  if (!shown.range && !shown.until) fits = fitting(all.flatMap((p) => p.drawn().map((d) => d.past)));
  const until = shown.until || Date.now();
  return [until - (shown.range || fits), until];
}

/**
 * Sets up the controls. `go` writes the selection to the URL.
 * @param {(parameters: Object<string, string>) => void} go
 */
export function controls(go) {
  byID('range').append(...ranges.map((r) => el('option', { value: r }, duration(r).replace(/ 00[mhs]$/, ''))));
  byID('view-now').addEventListener('click', () => go({ view: '', range: '', until: '' }));
  byID('view-past').addEventListener('click', () => go({ view: 'past' }));
  byID('range').addEventListener('change', (e) => go({ range: e.target.value }));
  const shift = (by) => () => {
    const range = shown.range || (ranges.find((r) => r >= fits) ?? ranges.at(-1));
    const until = (shown.until || Date.now()) + by * range / 2;
    go({ range: String(range), until: until < Date.now() ? new Date(until).toISOString() : '' });
  };
  byID('earlier').addEventListener('click', shift(-1));
  byID('later').addEventListener('click', shift(1));
}

/** Reads the selection from the URL. */
export function choose(query) {
  Object.assign(shown, { past: query.get('view') === 'past', range: Number(query.get('range')) || 0, until: Date.parse(query.get('until')) || 0 });
  document.body.classList.toggle('past-view', shown.past);
  byID('view-now').setAttribute('aria-pressed', !shown.past);
  byID('view-past').setAttribute('aria-pressed', shown.past);
  byID('range').value = ranges.includes(shown.range) ? shown.range : '';
  byID('later').disabled = !shown.until;
  show(byID('window'), shown.past);
}
