// DOM helpers. API data is untrusted, so it is only ever inserted as text; nothing here can turn it into markup.

import { duration, parts } from './words.js';

export const byID = (id) => document.getElementById(id);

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
  node.append(...children.filter((c) => c !== null && c !== undefined));
  return node;
}

/** Sets the text only if it changed, which preserves the selection and avoids repeated screen reader announcements. */
export function text(node, value) {
  if (node.textContent !== value) node.textContent = value;
}

/** Splits a name into child nodes so that it wraps after separators rather than inside words. */
export const breakable = (name) => parts(name).flatMap((part, i) => (i ? [el('wbr'), part] : [part]));

/** Sets a name only if it changed. */
export function setName(node, name) {
  if (node.textContent !== name) node.replaceChildren(...breakable(name));
}

/** Returns an element that shows the owner of a grant or of a waiting request. */
export const ownerOf = (item) => el('span', { class: 'owner' }, ...breakable(item.owner));

export const show = (node, yes) => { node.hidden = !yes; };

/**
 * Keeps a parent's children in sync with a list. An element is reused while its key is in the list, which preserves
 * focus and selection.
 * @param {(item: any) => string} key
 * @param {(item: any) => [Node, (item: any) => void]} make returns the element and its update function
 */
export function keyed(parent, key, make) {
  const all = new Map();
  return (items) => {
    const keys = new Set(items.map(key));
    for (const [k, [node]] of all) {
      if (!keys.has(k)) {
        node.remove();
        all.delete(k);
      }
    }
    let at = parent.firstElementChild;
    for (const item of items) {
      const k = key(item);
      if (!all.has(k)) all.set(k, make(item));
      const [node, update] = all.get(k);
      update(item);
      if (node === at) at = at.nextElementSibling;
      else parent.insertBefore(node, at);
    }
  };
}

// Live timers: elements whose duration advances from the last reported value using the browser's clock.
const clocks = new Map();

/** Which timers are frozen: none, those in cluster time (which stops without a Raft leader), or all. */
export const standing = { none: 0, cluster: 1, all: 2 };
let stand = standing.none;

/** Makes an element show elapsed time, in cluster time or, if `own` is set, in the sidecar's local time. */
export function countUp(node, ms, own = false) {
  set(node, { ms, way: 1, runs: own ? standing.cluster : standing.none, words: duration });
}

/**
 * Makes an element count down and then show `over`. If `own` is set, it keeps running while cluster time is stopped.
 */
export function countDown(node, ms, over = 'due', own = false) {
  set(node, { ms, way: -1, runs: own ? standing.cluster : standing.none, words: (left) => (left > 0 ? duration(left) : over) });
}

export function still(node, words) {
  clocks.delete(node);
  text(node, words);
}

function set(node, clock) {
  clock.at = performance.now();
  clocks.set(node, clock);
  tell(node, clock, clock.at);
}

const tell = (node, c, now) => text(node, c.words(stand > c.runs ? c.ms : c.ms + c.way * (now - c.at)));

/** Updates all timers and drops those that were removed from the page. */
export function tick(which) {
  stand = which;
  const now = performance.now();
  for (const [node, clock] of clocks) {
    if (node.isConnected) tell(node, clock, now);
    else clocks.delete(node);
  }
}
