// The lock and election lists. All resources are fetched, so that those with waiters sort first and a search can match
// any substring.

import { getJSON } from './api.js';
import { byID, el, setText, setVisible } from './dom.js';
import { createMatcher, isValidName } from './format.js';

const rowsPerPage = 50;
const fetchPageSize = 1000; // the API's maximum page size
const maxResources = 5000; // maximum number of resources to fetch
const orderFreezeDuration = 3000; // ms for which rows keep their order after the mouse moves over the list

/**
 * Creates a list of resources.
 * @param {string} noun locks or elections
 * @param {{holders: (item: any) => any[], waiting: (item: any) => number, queue: string}} accessors
 * @param {(items: any[]) => void} renderPage renders the items of one page
 */
export function createResourceList(noun, accessors, renderPage) {
  const section = byID(noun).parentElement;
  const rows = section.querySelector('.rows');
  const list = { noun, asOf: null, empty: false };
  let items = [];
  let truncated = false; // there are more resources than are fetched
  let search = '';
  let page = 0;
  let includesFree = false; // the list includes free resources
  let order = []; // names in display order
  let pointerMovedAt = -orderFreezeDuration;
  rows.addEventListener('pointermove', () => { pointerMovedAt = performance.now(); });

  const pageButton = (label, delta) => {
    const button = el('button', { type: 'button', class: 'quiet' }, label);
    button.addEventListener('click', () => {
      [page, order] = [page + delta, []];
      render();
      byID(noun).focus();
    });
    return button;
  };
  const [previous, next, pageLabel] = [pageButton('Previous', -1), pageButton('Next', 1), el('span')];
  const pages = section.querySelector('.pages');
  pages.append(previous, pageLabel, next);

  /**
   * Returns the search results, by descending waiter count and then by name. The order is frozen during hover or focus.
   */
  const sortedResults = () => {
    const matches = createMatcher(search);
    const results = items.filter((i) => matches(i.name, ...accessors.holders(i).map((h) => h.owner)))
      .sort((a, b) => accessors.waiting(b) - accessors.waiting(a));
    if (performance.now() - pointerMovedAt < orderFreezeDuration || rows.contains(document.activeElement)) {
      const positions = new Map(order.map((name, i) => [name, i]));
      const rank = (i) => positions.get(i.name) ?? order.length;
      results.sort((a, b) => rank(a) - rank(b));
    }
    order = results.map((i) => i.name);
    return results;
  };

  const render = () => {
    const results = sortedResults();
    page = Math.max(0, Math.min(page, Math.ceil(results.length / rowsPerPage) - 1));
    const visible = results.slice(page * rowsPerPage, (page + 1) * rowsPerPage);
    renderPage(visible);
    const total = truncated ? `more than ${maxResources}` : items.length;
    const contended = results.filter((i) => accessors.waiting(i) > 0).length;
    const count = search ? `${results.length} of ${total}` : total;
    const note = contended ? `, ${contended} with ${accessors.queue}` : '';
    setText(byID(`${noun}-count`), items.length ? `${count}${note}` : '');
    list.empty = items.length === 0 && !search;
    const hint = includesFree ? '' : ' The timeline also shows free ones.';
    setText(byID(`${noun}-none`),
      search ? `No ${noun} with “${search}” in the name or the owner.${hint}` : `No ${noun}.`);
    setVisible(byID(`${noun}-none`), results.length === 0);
    setVisible(rows, results.length > 0);
    setVisible(pages, results.length > rowsPerPage);
    [previous.disabled, next.disabled] = [page === 0, (page + 1) * rowsPerPage >= results.length];
    setText(pageLabel, `${page * rowsPerPage + 1} to ${page * rowsPerPage + visible.length} of ${results.length}`);
  };

  /** Filters the list by name or owner. */
  list.setSearch = (value) => {
    [search, page, order] = [value, 0, []];
    render();
  };

  /** Fetches the list. If there are too many resources, it fetches only those that have the search text as a prefix. */
  list.refresh = async (params) => {
    const startedAt = performance.now();
    const prefix = truncated && isValidName(search) ? search : '';
    const fetched = [];
    let after = '';
    let age = 0;
    do {
      const { body, staleness } = await getJSON(`v1/${noun}`, { ...params, prefix, after, page_size: fetchPageSize });
      fetched.push(...body[noun]);
      [after, age] = [body.next, Math.max(age, staleness ?? 0)];
    } while (after !== null && fetched.length < maxResources);
    if (prefix && prefix !== search) return; // the search has changed; the next refresh fetches it
    truncated = prefix !== '' || after !== null;
    [items, includesFree, list.asOf] = [fetched, Boolean(params.all), startedAt - age];
    render();
  };
  return list;
}
