// The timeline: one bar for each grant of a resource, preceded by the time that its holder waited.

import { breakable, el, keyed, setName, show, text } from './dom.js';
import { duration, fine, holdersOf, isEnd, plural, timeOfDay } from './words.js';

const minute = 60000;
const hour = 60 * minute;
const day = 24 * hour;

/** The selectable time ranges, in ms. */
export const ranges = [1, 2, 5, 15, 30, 60, 180, 360, 720, 1440, 3 * 1440, 7 * 1440, 30 * 1440].map((n) => n * minute);
const steps = [minute / 60, minute / 12, minute / 6, minute / 4, minute / 2, minute, 2 * minute, 5 * minute, 10 * minute, 15 * minute, 30 * minute, hour, 2 * hour, 4 * hour, 12 * hour, day, 2 * day, 7 * day];
const mostMarks = 6;
const remembered = 32; // events retained per resource; see HistoryLength

const endings = { released: 'released', expired: 'expired', forced: 'forced', disconnected: 'lost' };

/**
 * Returns the grants in a history and the waiting requests, oldest first. Times are Unix milliseconds. `to` is null
 * while a grant is held.
 * @param {any} state the current state of the lock or election
 */
export function grantsOf(history, state) {
  const all = new Map();
  for (const e of [...history.notable, ...history.events]) {
    const at = Date.parse(e.at);
    const g = all.get(e.token) ?? { key: String(e.token), owner: e.owner, to: null, how: 'held' };
    if (e.event === 'granted') g.from = at;
    else if (isEnd(e.event)) Object.assign(g, { from: g.from ?? at - e.held_ms, to: at, how: endings[e.event], event: e.event, why: e.why });
    else continue;
    all.set(e.token, Object.assign(g, { waited: e.waited_ms, via: e.via_node }));
  }
  for (const h of holdersOf(state)) { // with many holders, the history may have dropped some grants
    if (!h.ended && !all.has(h.token)) all.set(h.token, { key: String(h.token), owner: h.owner, from: Date.parse(h.granted_at), to: null, how: 'held', waited: 0, via: h.via_node });
  }
  const waits = (state.queue ?? state.candidates ?? []).map((w, i) => ({ key: `${w.owner} ${i}`, owner: w.owner, from: null, to: null, how: 'waiting', since: Date.now() - w.waited_ms }));
  const list = [...[...all.values()].map((g) => ({ ...g, since: g.from - g.waited })), ...waits];
  const complete = history.events.length < remembered;
  return { list: list.sort((a, b) => a.since - b.since), known: complete ? 0 : Date.parse(history.events[0].at) };
}

/** Returns a range in ms that covers all grants, or most of them if a few are much older. */
export function fitting(pasts) {
  const ages = pasts.flatMap((p) => p.list.map((g) => Date.now() - g.since)).sort((a, b) => a - b);
  const [most, all] = [ages[Math.floor((ages.length - 1) * 0.8)] ?? minute, ages.at(-1) ?? minute];
  return Math.max(minute / 6, 1.02 * (all < 4 * most ? all : most));
}

/** Describes a grant in a sentence. */
function tell(g) {
  if (g.how === 'waiting') return `${g.owner} has been waiting for ${duration(Date.now() - g.since)}`;
  const held = fine((g.to ?? Date.now()) - g.from);
  return [`${g.owner} ${g.to === null ? 'has held it for' : 'held it for'} ${held}, from ${timeOfDay(g.from)}`,
    g.waited > 0 && `had waited ${fine(g.waited)}`, g.to !== null && g.event, g.why && `“${g.why}”`, `via ${g.via}`].filter(Boolean).join(' · ');
}

/** Assigns each grant to the first lane that is free at its start, and returns the number of lanes. */
function arrange(list) {
  const free = []; // the time at which each lane becomes free
  for (const g of list) {
    let lane = free.findIndex((t) => t <= g.since);
    if (lane < 0) lane = free.length;
    free[lane] = g.to ?? Infinity;
    g.lane = lane;
  }
  return free.length;
}

const percent = (x) => `${(100 * x).toFixed(3)}%`;

/**
 * Returns a chart and its draw function. Each bar links to its resource. Tab focuses the latest bar, and the arrow keys
 * move from there.
 * @param {{named: boolean}} how whether each row is labeled with its name
 */
export function chart(kind, { named }) {
  const marks = el('div', { class: 'marks', 'aria-hidden': 'true' });
  const rows = el('div', { class: 'lines' });
  const said = el('p', { class: 'said', 'aria-hidden': 'true' });
  const node = el('div', { class: named ? 'chart named' : 'chart' }, marks, rows, said);
  let [from, to] = [0, 1];
  const place = (t) => Math.min(1, Math.max(0, (t - from) / (to - from)));

  const bar = (row) => (first) => {
    const label = el('span', {}, ...breakable(first.owner));
    const wait = el('i');
    const link = el('a', { href: `?${new URLSearchParams({ [kind]: row.name })}`, 'data-open': kind, 'data-name': row.name, tabindex: -1 }, label);
    const item = el('li', {}, wait, link);
    return [item, (g) => {
      const [since, begin, end] = [place(g.since), place(g.from ?? to), place(g.to ?? to)];
      item.className = `bar ${g.how}`;
      show(item, g.since < to && (g.to ?? Infinity) > from);
      item.style.setProperty('--lane', g.lane);
      [wait.style.left, wait.style.width] = [percent(since), percent(g.from ? begin - since : 0)];
      [link.style.left, link.style.width] = [percent(g.from ? begin : since), percent(g.from ? end - begin : 1 - since)];
      if (link.title !== tell(g)) link.title = tell(g);
    }];
  };

  const line = (first) => {
    const about = el('span', { class: 'also' });
    const unknown = el('div', { class: 'unknown', title: 'The cluster retains no earlier history.' });
    const bars = el('ol', { class: 'bars' });
    const lane = el('div', { class: 'lane' }, unknown, bars);
    const name = el('a', { href: `?${new URLSearchParams({ [kind]: first.name })}`, 'data-open': kind, 'data-name': first.name });
    setName(name, first.name);
    const draw = keyed(bars, (g) => g.key, bar(first));
    const row = el('div', { class: 'line', role: 'group', 'aria-label': first.name }, named ? el('p', {}, name, ' ', about) : null, lane);
    return [row, ({ past }) => {
      const lanes = arrange(past.list);
      lane.style.setProperty('--lanes', Math.max(1, lanes));
      lane.classList.toggle('dense', lanes > 6);
      unknown.style.width = percent(place(past.known));
      draw(past.list);
      text(about, summary(past.list));
      const links = [...bars.querySelectorAll('li:not([hidden]) a')];
      if (!links.some((a) => a.tabIndex === 0)) links.at(-1)?.setAttribute('tabindex', 0);
    }];
  };
  const drawLines = keyed(rows, (r) => r.name, line);

  const tellOf = (e) => text(said, e.target.closest?.('.bar a')?.title ?? '');
  rows.addEventListener('pointerover', tellOf);
  rows.addEventListener('focusin', tellOf);
  rows.addEventListener('keydown', walk);
  return { node,
    /** Draws rows of {name, past} for the given time range. */
    draw(items, begin, end) {
      [from, to] = [begin, end];
      show(node, items.length > 0);
      marks.replaceChildren(...ticks(from, to).map((t) => {
        const mark = el('span', {}, markWords(t, to - from));
        mark.style.left = percent(place(t));
        return mark;
      }));
      drawLines(items);
    } };
}

function summary(list) {
  const grants = list.filter((g) => g.from);
  const longest = Math.max(0, ...list.map((g) => (g.from ? g.waited : Date.now() - g.since)));
  return [plural(grants.length, 'grant'), longest >= 1 && `longest wait ${fine(Math.round(longest))}`].filter(Boolean).join(', ');
}

/** Moves the focus between bars: left and right in time, up and down between resources. */
function walk(e) {
  const link = e.target.closest('.bar a');
  const by = { ArrowLeft: [-1, 0], ArrowRight: [1, 0], ArrowUp: [0, -1], ArrowDown: [0, 1] }[e.key];
  if (!link || !by) return;
  e.preventDefault();
  const lines = [...e.currentTarget.children].map((row) => [...row.querySelectorAll('li:not([hidden]) a')]).filter((bars) => bars.length);
  const row = lines.findIndex((bars) => bars.includes(link));
  const next = by[0] ? lines[row][lines[row].indexOf(link) + by[0]] : lines[row + by[1]]?.at(-1);
  if (!next) return;
  if (by[0]) link.tabIndex = -1; // each row has exactly one tab stop
  next.tabIndex = 0;
  next.focus();
}

/** Returns tick marks at round times within a range. */
function ticks(from, to) {
  const step = steps.find((s) => (to - from) / s <= mostMarks) ?? steps.at(-1);
  const zone = new Date(to).getTimezoneOffset() * minute;
  const first = Math.ceil((from - zone) / step) * step + zone;
  return Array.from({ length: Math.ceil((to - first) / step) }, (_, i) => first + i * step);
}

/** Formats a tick label as the time of day, or as the date if the range exceeds a day. */
const markWords = (t, range) => new Date(t).toLocaleString('en-GB', range > day ? { day: 'numeric', month: 'short' }
  : { hour: '2-digit', minute: '2-digit', ...(range > 2 * minute ? {} : { second: '2-digit' }) });
