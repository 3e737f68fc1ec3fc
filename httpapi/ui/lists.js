// The lock and election lists. All resources are fetched, so that those with waiters sort first and a search can match
// any substring.

import { read } from './api.js';
import { byID, el, show, text } from './dom.js';
import { finder } from './words.js';

const perPage = 50;
const perRead = 1000; // the API's maximum page size
const mostNames = 5000; // maximum number of resources to fetch
const stillFor = 3000; // ms for which rows keep their order after the mouse moves over the list

/**
 * Creates a list of resources.
 * @param {string} noun locks or elections
 * @param {{holders: (item: any) => any[], waiting: (item: any) => number, queue: string}} has
 * @param {(items: any[]) => void} draw shows the items of one page
 */
export function list(noun, has, draw) {
  const section = byID(noun).parentElement;
  const rows = section.querySelector('.rows');
  const l = { noun, asOf: null, empty: false };
  let items = [];
  let large = false; // there are more resources than are fetched
  let search = '';
  let page = 0;
  let free = false; // the list includes free resources
  let order = []; // names in display order
  let moved = -stillFor;
  rows.addEventListener('pointermove', () => { moved = performance.now(); });

  const turn = (label, by) => {
    const button = el('button', { type: 'button', class: 'quiet' }, label);
    button.addEventListener('click', () => {
      [page, order] = [page + by, []];
      paint();
      byID(noun).focus();
    });
    return button;
  };
  const [previous, following, words] = [turn('Previous', -1), turn('Next', 1), el('span')];
  const pages = section.querySelector('.pages');
  pages.append(previous, words, following);

  /**
   * Returns the search results, by descending waiter count and then by name. The order is frozen during hover or focus.
   */
  const found = () => {
    const hit = finder(search);
    const all = items.filter((i) => hit(i.name, ...has.holders(i).map((h) => h.owner))).sort((a, b) => has.waiting(b) - has.waiting(a));
    if (performance.now() - moved < stillFor || rows.contains(document.activeElement)) {
      const at = new Map(order.map((name, i) => [name, i]));
      const place = (i) => at.get(i.name) ?? order.length;
      all.sort((a, b) => place(a) - place(b));
    }
    order = all.map((i) => i.name);
    return all;
  };

  const paint = () => {
    const all = found();
    page = Math.max(0, Math.min(page, Math.ceil(all.length / perPage) - 1));
    const visible = all.slice(page * perPage, (page + 1) * perPage);
    draw(visible);
    const total = large ? `more than ${mostNames}` : items.length;
    const waited = all.filter((i) => has.waiting(i) > 0).length;
    text(byID(`${noun}-count`), items.length ? `${search ? `${all.length} of ${total}` : total}${waited ? `, ${waited} with ${has.queue}` : ''}` : '');
    l.empty = items.length === 0 && !search;
    text(byID(`${noun}-none`), search ? `No ${noun} with “${search}” in the name or the owner.${free ? '' : ' The timeline also shows free ones.'}` : `No ${noun}.`);
    show(byID(`${noun}-none`), all.length === 0);
    show(rows, all.length > 0);
    show(pages, all.length > perPage);
    [previous.disabled, following.disabled] = [page === 0, (page + 1) * perPage >= all.length];
    text(words, `${page * perPage + 1} to ${page * perPage + visible.length} of ${all.length}`);
  };

  /** Filters the list by name or owner. */
  l.find = (wanted) => {
    [search, page, order] = [wanted, 0, []];
    paint();
  };

  /** Fetches the list. If there are too many resources, it fetches only those that have the search text as a prefix. */
  l.read = async (parameters) => {
    const asked = performance.now();
    const prefix = large && /^[A-Za-z0-9][A-Za-z0-9._:-]*$/.test(search) ? search : '';
    const got = [];
    let after = '';
    let age = 0;
    do {
      const { body, staleness } = await read(`v1/${noun}`, { ...parameters, prefix, after, page_size: perRead });
      got.push(...body[noun]);
      [after, age] = [body.next, Math.max(age, staleness ?? 0)];
    } while (after !== null && got.length < mostNames);
    if (prefix && prefix !== search) return; // the search has changed; the next refresh fetches it
    large = prefix !== '' || after !== null;
    [items, free, l.asOf] = [got, Boolean(parameters.all), asked - age];
    paint();
  };
  return l;
}
