// The list of events, newest first.

import { byID, el, ownerOf, show, text } from './dom.js';
import { link } from './tables.js';
import { fine, finder, isEnd, plural, timeOfDay } from './words.js';

const kept = 500; // events
const first = 15; // events shown until the user asks for more

const silent = new Set(['opened', 'state', 'alive']);

/**
 * Creates the feed, which renders events in batches because there may be thousands per second. While the list is
 * hovered or focused, it is frozen and shows the number of pending events.
 */
export function feed() {
  const list = byID('feed');
  let fresh = [];
  let asked = 0;
  let newest = ''; // time of the latest stream event; '' if there is none or a gap follows it
  let most = first;
  let finds = finder('');
  const readers = new Set(); // mouse, focus
  const reads = (who, enter, leave) => {
    list.addEventListener(enter, (e) => { if (e.pointerType !== 'touch') readers.add(who); });
    list.addEventListener(leave, () => { readers.delete(who); paint(); });
  };
  const paint = () => {
    asked = 0;
    text(byID('feed-count'), readers.size && fresh.length ? `${plural(fresh.length, 'event')}${fresh.length === kept ? ' or more' : ''} pending until you leave the list` : '');
    if (readers.size) return;
    fresh.forEach((e) => insert(list, e));
    fresh = [];
    while (list.childElementCount > kept) list.lastElementChild.remove();
    limit();
  };
  /** Shows the newest events that match the search. */
  const limit = () => {
    const found = [...list.children].filter((li) => finds(li.dataset.words));
    for (const li of list.children) li.hidden = true;
    for (const li of found.slice(0, most)) li.hidden = false;
    text(byID('feed-more'), `Show ${found.length - most} more`);
    show(byID('feed-more'), found.length > most);
    show(byID('feed-none'), found.length === 0);
  };
  byID('feed-more').addEventListener('click', () => {
    most = kept;
    limit();
  });
  const put = (e) => {
    fresh.push(e);
    if (fresh.length > kept) fresh.shift();
    asked ||= requestAnimationFrame(paint);
  };
  reads('mouse', 'pointerenter', 'pointerleave');
  reads('focus', 'focusin', 'focusout');
  return {
    add(e) {
      if (silent.has(e.event)) return;
      newest = e.at;
      put(e);
    },
    /** Adds cluster changes, which are not part of the stream. */
    group(changes) {
      for (const change of changes) put({ event: 'cluster', at: new Date().toISOString(), ...change });
    },
    /** Marks a gap in the events, unless no event precedes it. */
    gap() {
      if (newest) put({ event: 'gap', at: newest });
      newest = '';
    },
    /** Filters events by name or owner. */
    find(wanted) {
      finds = finder(wanted);
      limit();
    },
    /** Shows why no events are arriving. An empty string clears the message. */
    trouble(words) {
      text(byID('feed-trouble'), words);
      show(byID('feed-trouble'), words !== '');
    },
    /** Removes all events except cluster changes, which a stream cannot replay. */
    clear() {
      fresh = fresh.filter((e) => e.event === 'cluster');
      newest = '';
      readers.clear();
      list.querySelectorAll('li:not(.group)').forEach((li) => li.remove());
      limit();
    },
  };
}

/** Inserts an event in newest-first order. */
function insert(list, e) {
  const node = line(e);
  node.dataset.at = Date.parse(e.at);
  node.dataset.words = `${e.name ?? ''}\n${e.owner ?? ''}`;
  let next = list.firstElementChild;
  while (next && Number(next.dataset.at) > Number(node.dataset.at)) next = next.nextElementSibling;
  list.insertBefore(node, next);
}

function line(e) {
  if (e.event === 'gap') return el('li', { class: 'gap' }, 'Events are missing here: the sidecar no longer retains them.');
  const what = e.event === 'cluster' ? [e.words] : [link(e.kind, e.name), ' ', ownerOf(e), el('span', { class: 'also' }, extra(e))];
  return el('li', { class: lineClass(e) },
    el('time', { datetime: e.at, title: e.at }, timeOfDay(e.at)), ' ',
    el('span', { class: 'event' }, e.event.replace('_', ' ')), ' ', el('span', {}, ...what));
}

const lineClass = (e) => (e.event === 'cluster' ? `group${e.bad ? ' bad' : ''}` : isEnd(e.event) && e.event !== 'released' ? 'bad' : e.event);

/**
 * Returns an event's details. The token appears only in the detail panel, because sixteen digits per line are
 * distracting.
 */
function extra(e) {
  const words = [];
  if (e.waited_ms > 0) words.push(`waited ${fine(e.waited_ms)}`);
  if (e.reason) words.push(e.reason);
  if (e.why) words.push(`“${e.why}”`);
  return words.length ? ` ${words.join(', ')}` : '';
}
