// The list of events, newest first.

import { serverNow } from './api.js';
import { byID, el, ownerElement, setText, setVisible } from './dom.js';
import { createMatcher, formatPreciseDuration, formatTime, isFailure, pluralize } from './format.js';
import { resourceLink } from './route.js';

const maxEvents = 500;
const initialLimit = 15; // events shown until the user asks for more

const ignoredEvents = new Set(['opened', 'state', 'keepalive']);

/**
 * Creates the feed, which renders events in batches because there may be thousands per second. While the list is
 * hovered or focused, it is frozen and shows the number of pending events.
 */
export function createFeed() {
  const list = byID('feed');
  let pending = [];
  let frameID = 0;
  let newest = ''; // time of the latest stream event; '' if there is none or a gap follows it
  let limit = initialLimit;
  let matches = createMatcher('');
  let prefix = '';
  const pausedBy = new Set(); // contains 'mouse' or 'focus' while the feed is paused
  const pauseBetween = (source, enter, leave) => {
    list.addEventListener(enter, (e) => { if (e.pointerType !== 'touch') pausedBy.add(source); });
    list.addEventListener(leave, () => { pausedBy.delete(source); render(); });
  };
  const render = () => {
    frameID = 0;
    const count = `${pluralize(pending.length, 'event')}${pending.length === maxEvents ? ' or more' : ''}`;
    setText(byID('feed-count'), pausedBy.size && pending.length ? `${count} pending until you leave the list` : '');
    if (pausedBy.size) return;
    pending.forEach((e) => insertEvent(list, e));
    pending = [];
    while (list.childElementCount > maxEvents) list.lastElementChild.remove();
    applyFilter();
  };
  /** Shows the newest events that match the prefix and the search, and the gaps, which may hide matching events. */
  const applyFilter = () => {
    const found = [...list.children].filter(({ classList, dataset }) => classList.contains('gap')
      || (dataset.name.startsWith(prefix) && matches(dataset.name, dataset.owner)));
    for (const li of list.children) li.hidden = true;
    for (const li of found.slice(0, limit)) li.hidden = false;
    setText(byID('feed-more'), `Show ${found.length - limit} more`);
    setVisible(byID('feed-more'), found.length > limit);
    setText(byID('feed-none'), list.childElementCount ? 'No recent events match.' : 'No events yet.');
    setVisible(byID('feed-none'), found.length === 0);
  };
  byID('feed-more').addEventListener('click', () => {
    limit = maxEvents;
    applyFilter();
  });
  const enqueue = (e) => {
    pending.push(e);
    if (pending.length > maxEvents) pending.shift();
    frameID ||= requestAnimationFrame(render);
  };
  pauseBetween('mouse', 'pointerenter', 'pointerleave');
  pauseBetween('focus', 'focusin', 'focusout');
  return {
    add(e) {
      if (ignoredEvents.has(e.event)) return;
      newest = e.at;
      enqueue(e);
    },
    /** Adds cluster changes, which are not part of the stream. */
    addClusterChanges(changes) {
      const at = new Date(serverNow()).toISOString();
      for (const change of changes) enqueue({ event: 'cluster', at, ...change });
    },
    /** Marks a gap in the events, unless no event precedes it. */
    markGap() {
      if (newest) enqueue({ event: 'gap', at: newest });
      newest = '';
    },
    /** Filters events by the prefix of their name, and by a search of their name and owner. */
    setScope(scope) {
      [prefix, matches] = [scope.prefix, createMatcher(scope.search)];
      applyFilter();
    },
    /** Shows why no events are arriving. An empty string clears the message. */
    setError(message) {
      setText(byID('feed-error'), message);
      setVisible(byID('feed-error'), message !== '');
    },
    /** Removes all events except cluster changes, which a stream cannot replay. */
    clear() {
      pending = pending.filter((e) => e.event === 'cluster');
      newest = '';
      pausedBy.clear();
      list.querySelectorAll('li:not(.cluster)').forEach((li) => li.remove());
      applyFilter();
    },
  };
}

/** Inserts an event in newest-first order. */
function insertEvent(list, e) {
  const node = createEventItem(e);
  Object.assign(node.dataset, { at: Date.parse(e.at), name: e.name ?? '', owner: e.owner ?? '' });
  let next = list.firstElementChild;
  while (next && Number(next.dataset.at) > Number(node.dataset.at)) next = next.nextElementSibling;
  list.insertBefore(node, next);
}

function createEventItem(e) {
  if (e.event === 'gap') {
    return el('li', { class: 'gap' }, 'Events are missing here: the sidecar no longer retains them.');
  }
  const content = e.event === 'cluster' ? [e.message]
    : [resourceLink(e.kind, e.name), ' ', ownerElement(e), el('span', { class: 'secondary' }, eventDetails(e))];
  return el('li', { class: eventClass(e) },
    el('time', { datetime: e.at, title: e.at }, formatTime(e.at)), ' ',
    el('span', { class: 'event' }, e.event.replace('_', ' ')), ' ', el('span', {}, ...content));
}

const eventClass = (e) => (e.event === 'cluster' ? `cluster${e.bad ? ' bad' : ''}`
  : isFailure(e.event) ? 'bad' : e.event);

/**
 * Returns an event's details. The token appears only in the detail panel, because sixteen digits per line are
 * distracting.
 */
function eventDetails(e) {
  const details = [];
  if (e.waited_ms > 0) details.push(`waited ${formatPreciseDuration(e.waited_ms)}`);
  if (e.reason) details.push(e.reason);
  if (e.message) details.push(`“${e.message}”`);
  return details.length ? ` ${details.join(', ')}` : '';
}
