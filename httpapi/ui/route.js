// The route: everything that the user has selected. It lives only in the URL, so that a link, a reload and the
// browser's history all restore the same page.

import { el, withBreakPoints } from './dom.js';
import { isValidName } from './format.js';

export const viewNames = ['locks', 'elections', 'jobs', 'values', 'leases', 'cluster', 'timeline'];

const parameters = ['view', 'prefix', 'search', 'filter', 'page', 'range', 'until', 'lock', 'election'];

/**
 * Parses the URL. `range` is the length of the timeline in ms (0 means automatic), and `until` is its end (0 means
 * now). `invalid` lists the parameters that were ignored because of their values.
 */
function parseRoute() {
  const query = new URLSearchParams(location.search);
  const invalid = [];
  const read = (name, isValid) => {
    const value = query.get(name) ?? '';
    if (value === '' || isValid(value)) return value;
    invalid.push(name);
    return '';
  };
  const isPositiveInteger = (text) => /^[1-9]\d{0,11}$/.test(text);
  const [lock, election] = [read('lock', isValidName), read('election', isValidName)];
  return {
    view: read('view', (name) => viewNames.includes(name)) || viewNames[0],
    prefix: query.get('prefix') ?? '',
    search: query.get('search') ?? '',
    filter: query.get('filter') ?? '',
    page: Number(read('page', isPositiveInteger)) || 1,
    range: Number(read('range', isPositiveInteger)),
    until: Date.parse(read('until', (text) => Date.parse(text) > 0)) || 0,
    detail: lock ? { kind: 'lock', name: lock } : election ? { kind: 'election', name: election } : null,
    invalid,
  };
}

/** The current route. Use `navigate` to change it. */
export let route = parseRoute();

/** Returns the current URL with some parameters changed. An empty value removes a parameter. */
function urlWith(changes) {
  const current = new URLSearchParams(location.search);
  const query = new URLSearchParams(parameters.map((name) => [name, changes[name] ?? current.get(name) ?? ''])
    .filter(([, value]) => value !== ''));
  return query.size ? `?${query}` : location.pathname;
}

/** Returns the changes that open a view with nothing selected. */
export const resetTo = (view) =>
  ({ ...Object.fromEntries(parameters.map((name) => [name, ''])), view: view === viewNames[0] ? '' : view });

/** Changes URL parameters. Unless `replace` is set, it adds an entry to the browser's history. */
export function navigate(changes, { replace = false } = {}) {
  const url = new URL(urlWith(changes), location.href);
  history[replace || url.search === location.search ? 'replaceState' : 'pushState'](null, '', url);
  applyRoute();
}

const linkChanges = new WeakMap();

/** Makes a link change URL parameters. Its href follows the route, so it can be copied or opened in a new tab. */
export function setRouteLink(link, changes) {
  linkChanges.set(link, changes);
  link.setAttribute('href', urlWith(changes));
  return link;
}

/** Returns a link that opens the detail panel of a lock or an election. By default, its text is the name. */
export function resourceLink(kind, name, content = withBreakPoints(name)) {
  const link = el('a', { 'data-open': kind, 'data-name': name }, ...content);
  return setRouteLink(link, { lock: '', election: '', [kind]: name });
}

let listener = () => {};

function applyRoute() {
  const previous = route;
  route = parseRoute();
  for (const a of document.links) if (linkChanges.has(a)) setRouteLink(a, linkChanges.get(a));
  listener(previous);
}

/**
 * Starts to follow links and the browser's history.
 * @param {(previous: object) => void} onChange is called with the previous route after each change
 * @param {(link: HTMLAnchorElement) => void} onLinkFollowed is called after `onChange` if a link caused the change
 */
export function startRouting(onChange, onLinkFollowed) {
  listener = onChange;
  addEventListener('popstate', () => applyRoute());
  document.addEventListener('click', (e) => {
    const link = e.target.closest('a');
    if (!linkChanges.has(link) || e.button !== 0 || e.ctrlKey || e.metaKey || e.shiftKey || e.altKey) return;
    e.preventDefault();
    navigate(linkChanges.get(link));
    onLinkFollowed(link);
  });
}
