// Grouping of names by prefix, and pagination. Nothing here touches the DOM.

const rowsPerPage = 50;
const previewSize = 5; // members shown for each group if the list does not fit on one page

/** Matches one level of a name, such as `billing/`. A run of separators, as after a URL scheme, counts as one. */
const level = /^[/:.]*[^/:.]+[/:.]+/;

/** Returns the prefix of a name that is one level deeper than `prefix`, or '' if the name has no further level. */
function nextPrefix(name, prefix) {
  const [next] = level.exec(name.slice(prefix.length)) ?? [];
  return next ? prefix + next : '';
}

/** Returns every level of a prefix: `a/b/c` yields `a/`, `a/b/` and `a/b/c`. */
export function prefixLevels(prefix) {
  const levels = [];
  for (let current = ''; current !== prefix; levels.push(current)) current = nextPrefix(prefix, current) || prefix;
  return levels;
}

/** Extends a prefix by all further levels that the items have in common. */
function commonPrefix(items, prefix) {
  const next = items.length ? nextPrefix(items[0].name, prefix) : '';
  return next && items.every((item) => item.name.startsWith(next)) ? commonPrefix(items, next) : prefix;
}

/**
 * Groups items by the first level below `prefix` at which their names differ. It returns the groups, as
 * {key, prefix, members}, followed by the items that are not in any group. The order of the items is preserved.
 */
export function groupByPrefix(items, prefix) {
  const parent = commonPrefix(items, prefix);
  const byPrefix = new Map();
  for (const item of items) {
    const next = nextPrefix(item.name, parent);
    if (!byPrefix.has(next)) byPrefix.set(next, []);
    byPrefix.get(next).push(item);
  }
  const groups = [...byPrefix].filter(([next, members]) => next && members.length > 1)
    .map(([next, members]) => ({ key: `${next}\ngroup`, prefix: commonPrefix(members, next), members }));
  const grouped = new Set(groups.flatMap((group) => group.members));
  return [...groups, ...items.filter((item) => !grouped.has(item))];
}

/**
 * Splits groups and items into pages of rows. A row is {key, item, nested} or, for the heading of a group,
 * {key, group, shown}. A group is never split across pages.
 */
export function paginate(entries) {
  const rowCount = entries.reduce((sum, entry) => sum + 1 + (entry.members?.length ?? 0), 0);
  const pages = [[]];
  for (const entry of entries) {
    const members = entry.members?.slice(0, rowCount > rowsPerPage ? previewSize : rowsPerPage);
    const rows = !members ? [{ key: entry.key, item: entry, nested: false }] : [
      { key: entry.key, group: entry, shown: members.length },
      ...members.map((item) => ({ key: item.key, item, nested: true })),
    ];
    if (pages.at(-1).length + rows.length > rowsPerPage) pages.push([]);
    pages.at(-1).push(...rows);
  }
  return pages;
}
