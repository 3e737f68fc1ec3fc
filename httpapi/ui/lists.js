// The parts that all list views share: counts, breadcrumbs, filters, ordering and pagination.

import { apiKey } from './api.js';
import { hasPrefix } from './collection.js';
import { byID, el, keyedList, setText, setVisible } from './dom.js';
import {
  capitalize, createMatcher, formatCount, formatDuration, formatNumber, maxListedHolders, pluralize,
} from './format.js';
import { groupByPrefix, paginate, prefixLevels } from './groups.js';
import { pollInterval } from './poller.js';
import { navigate, resetTo, route, setRouteLink } from './route.js';

const orderFreezeDuration = 3000; // ms for which rows keep their order after the user points or types in the list

let lastInputAt = -orderFreezeDuration;
let positions = { selection: '', items: new Map(), entries: new Map() }; // the order of the last rendering, by key
let currentPage = 1;

for (const type of ['pointermove', 'keydown', 'keyup']) {
  byID('rows').addEventListener(type, () => { lastInputAt = performance.now(); });
}
for (const [id, delta] of [['previous-page', -1], ['next-page', 1]]) {
  byID(id).addEventListener('click', () => {
    navigate({ page: currentPage + delta > 1 ? String(currentPage + delta) : '' });
    byID('view-title').focus();
  });
}

/** Renders the list of the current route. `view` is one of `listViews`, and `collection` has its items. */
export function renderList(view, collection) {
  const loaded = collection.inScope();
  const { found, undecided } = searchItems(view, loaded?.items ?? []);
  const complete = loaded?.complete && undecided === 0;
  const filter = view.filters.find(({ id }) => id === route.filter);
  const results = filter ? found.filter(filter.test) : found;
  const pages = paginate(arrange(view, results, !view.ungrouped && !route.search && !filter));
  currentPage = Math.min(route.page, pages.length);

  view.render(pages[currentPage - 1].map((row) =>
    (row.group ? { ...row, summary: summarizeGroup(view, row.group, complete) } : row)));
  setVisible(byID('rows'), results.length > 0);
  renderBreadcrumbs(['', ...prefixLevels(route.prefix)]);
  setVisible(byID('breadcrumbs'), route.prefix !== '');
  renderFilters(view.filters.length === 0 ? [] : [{ id: '', label: 'all', test: () => true }, ...view.filters]
    .map((f) => ({ ...f, active: f.id === (filter?.id ?? ''), count: found.filter(f.test).length, loaded, complete })));
  setRouteLink(byID('show-timeline'), { ...resetTo('timeline'), prefix: route.prefix, search: route.search });
  setText(byID('view-count'), loaded ? describeCount(results.length, complete, collection.all()) : '');
  renderNotes(view, collection, results.length, filter, undecided);
  renderPager(pages.length, complete);
}

/**
 * Returns the items that match the prefix and the search. `undecided` is the number of other items that might match
 * the search through an owner that the API has omitted.
 */
function searchItems(view, items) {
  const matches = createMatcher(route.search);
  const result = { found: [], undecided: 0 };
  for (const item of items) {
    if (!hasPrefix(item, route.prefix)) continue;
    if (matches(...item.names, ...view.owners(item))) result.found.push(item);
    else if (view.omitsOwners?.(item)) result.undecided++;
  }
  return result;
}

/**
 * Sorts items by rank and groups them if `grouped` is set. While the user moves through the list, rows keep their
 * order, so that they do not move just before a click.
 */
function arrange(view, items, grouped) {
  const selection = JSON.stringify([route.view, route.prefix, route.search, route.filter, route.page]);
  const frozen = selection === positions.selection && performance.now() - lastInputAt < orderFreezeDuration;
  const sort = (list, previous) => {
    const rank = (entry) => view.rank(entry.members?.[0] ?? entry);
    const position = (entry) => (frozen ? previous.get(entry.key) ?? previous.size : 0);
    return list.toSorted((a, b) => position(a) - position(b) || rank(b) - rank(a));
  };
  const indexByKey = (list) => new Map(list.map((entry, i) => [entry.key, i]));
  const sorted = sort(items, positions.items);
  const entries = grouped ? sort(groupByPrefix(sorted, route.prefix), positions.entries) : sorted;
  positions = { selection, items: indexByKey(sorted), entries: indexByKey(entries) };
  return entries;
}

function describeCount(count, complete, all) {
  const total = formatCount(all.items.length, all.complete);
  const narrowed = route.prefix || route.search || count !== all.items.length;
  return narrowed ? `${formatCount(count, complete)} of ${total}` : `${total} total`;
}

/** Returns the size of a group and a badge for each kind of member that needs attention. */
function summarizeGroup(view, { members }, complete) {
  const badges = view.filters.filter((f) => f.severity).map((f) => ({ ...f, count: members.filter(f.test).length }))
    .filter((f) => f.count > 0).map((f) => ({ ...f, text: `${formatCount(f.count, complete)} ${f.label}` }));
  return { size: `${formatCount(members.length, complete)} ${view.noun}s`, badges };
}

const renderBreadcrumbs = keyedList(byID('breadcrumbs').firstElementChild, (prefix) => prefix, (prefix) => {
  const label = prefix.slice(prefixLevels(prefix).at(-2)?.length ?? 0) || 'All names';
  const link = setRouteLink(el('a', {}, label), { prefix, page: '' });
  return [el('li', {}, link), () => link.setAttribute('aria-current', prefix === route.prefix)];
});

const renderFilters = keyedList(byID('filters'), (f) => f.id, ({ id, label }) => {
  const number = el('span', { class: 'count' });
  const link = setRouteLink(el('a', { 'data-filter': id }, capitalize(label), ' ', number), { filter: id, page: '' });
  return [link, (f) => {
    link.setAttribute('aria-current', f.active);
    link.dataset.severity = f.count > 0 && f.severity ? f.severity : '';
    setText(number, f.loaded ? formatCount(f.count, f.complete) : '');
  }];
});

/** Explains why the list is empty, incomplete or updated less often than usual. */
function renderNotes(view, collection, count, filter, undecided) {
  const loaded = collection.inScope();
  const nouns = `${view.noun}s`;
  const notes = [
    route.filter && !filter && `This view has no filter named “${route.filter}”, so it was ignored.`,
    loaded && !loaded.complete && `There are too many ${nouns} to load them all, so counts marked + are lower bounds. `
      + 'Among those that are not loaded, a search finds only names that start with its text.',
    undecided > 0 && `A search covers only the first ${maxListedHolders} holders of each lock, so `
      + `${pluralize(undecided, `more ${view.noun}`)} may match. Open a lock to see more of its holders.`,
  ].filter(Boolean).join(' ');
  setText(byID('list-notice'), notes);
  setVisible(byID('list-notice'), notes !== '');
  setText(byID('list-pace'), collection.pause() > pollInterval
    ? `This list is large, so it is reloaded only every ${formatDuration(collection.pause())} or so. `
      + 'Countdowns pause between reloads.' : '');
  setText(byID('list-access'), apiKey.get() ? 'Lists and counts cover only the names that your API key can read.' : '');

  const conditions = [
    route.prefix && `the prefix “${route.prefix}”`,
    route.search && `“${route.search}” in the name or the owner`,
    filter && `the filter “${capitalize(filter.label)}”`,
  ].filter(Boolean).join(' and ');
  const none = `No ${loaded?.complete ? '' : 'loaded '}${nouns}${undecided ? ' were found' : ''}`
    + `${conditions && ` with ${conditions}`}.`;
  const pending = collection.failedInScope() ? `The ${nouns} could not be loaded.` : `Loading ${nouns}…`;
  setText(byID('list-empty'), !loaded ? pending : filter ? none : `${none} ${view.emptyHint}`);
  setVisible(byID('list-empty'), count === 0);
  setVisible(byID('empty-state'),
    route.view === 'locks' && loaded?.items.length === 0 && !conditions && !collection.failedInScope());
}

function renderPager(pageCount, complete) {
  setVisible(byID('pages'), pageCount > 1);
  byID('previous-page').disabled = currentPage === 1;
  byID('next-page').disabled = currentPage === pageCount;
  setText(byID('page-label'), `Page ${formatNumber(currentPage)} of ${formatCount(pageCount, complete)}`);
}
