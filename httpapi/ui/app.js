// The page controller: navigation, refresh scheduling and connection status.

import { Problem, apiKey, getJSON, watchEvents } from './api.js';
import { createDetailPanel, numberDuplicates } from './detail.js';
import { FreezeLevel, byID, el, keyedList, setText, setVisible, updateTimers } from './dom.js';
import { createFeed } from './feed.js';
import {
  capitalize, diffCluster, formatDuration, hasQuorum, holdersOf, isValidName, pluralize, resourcePath, summarizeHealth,
} from './format.js';
import { applyHistoryQuery, createHistoryView, initHistoryControls, isHistoryVisible } from './history.js';
import { createResourceList } from './lists.js';
import {
  createClientTable, createElectionTable, createLockTable, createLossList, createMemberTable,
} from './tables.js';

const refreshInterval = 2000; // ms; renewals produce no events, so remaining TTLs must be polled
const minRefreshInterval = 250; // minimum ms between refreshes, regardless of the event rate
const staleThreshold = 4000; // ms; older data is not labeled live
const reconnectBackoff = [500, 1000, 2000, 4000]; // ms
const maxDots = 24;
const roleOrder = ['voter', 'non-voter', 'proxy'];
const replayEntries = 2000; // log entries that the feed replays, if the sidecar still has them

const cluster = { current: null, renderMembers: createMemberTable(byID('member-rows')) };
const feed = createFeed();
const lists = [
  createListView('locks', 'lock', createLockTable,
    { holders: holdersOf, waiting: (l) => l.queue_length, queue: 'waiters' }),
  createListView('elections', 'election', createElectionTable,
    { holders: holdersOf, waiting: (e) => e.candidate_count, queue: 'standbys' }),
];
const renderDots = keyedList(byID('dots'), (m) => m.id, () => {
  const [name, note] = [el('span'), el('span', { class: 'secondary' })];
  const dot = el('li', {}, name, ' ', note);
  return [dot, (m) => {
    dot.dataset.health = m.health;
    setText(name, m.name || m.id);
    setText(note, m.health !== 'healthy' ? m.health : m.isLeader ? 'Raft leader' : m.role === 'voter' ? '' : m.role);
  }];
});
const renderClients = createClientTable(byID('client-rows'));
const renderLosses = createLossList(byID('clients-lost'));
const connection = { lastResponseAt: 0, connected: false, everConnected: false, needsKey: false };
let selected = null; // the resource in the detail panel: {kind, name, view, index}
let returnFocusTo = null; // the element that regains focus when the detail panel closes
let search = '';

/** Creates a list and the history view for the resources that it shows. */
function createListView(noun, kind, createTable, accessors) {
  const historyView = createHistoryView(kind, createTable(byID(`${kind}-rows`), nodeProblem), accessors);
  return [createResourceList(noun, accessors, historyView.setItems), historyView];
}

/** Describes what is wrong with the named node, or returns '' if it is healthy. Holders on that node may be dead. */
function nodeProblem(name) {
  const matches = (cluster.current?.members ?? []).filter((m) => m.name === name);
  if (!name || matches.some((m) => m.healthy)) return '';
  if (matches.length) return 'is unreachable';
  return cluster.current?.raft_leader ? 'has left the cluster' : ''; // without a Raft leader, the list may omit proxies
}

/** Returns the read consistency. Local reads work without a quorum, but a proxy has no replica to serve them. */
const consistency = () => (cluster.current?.node.role === 'proxy' ? '' : 'local');

/** Fetches a list and then the history of its resources, including those that are currently free. */
async function refreshList([list, historyView]) {
  await list.refresh({ consistency: consistency(), all: isHistoryVisible() || '' });
  await historyView.refresh({ consistency: consistency() });
}

async function refreshClients() {
  const { body } = await getJSON('v1/clients', { page_size: 100 });
  renderClients(numberDuplicates(body.clients, (h) => [h.kind, h.name, h.owner, h.state, h.token].join('\n')));
  const omitted = body.total - body.clients.length;
  setText(byID('clients-count'), [
    body.total ? String(body.total) : '',
    body.in_jeopardy ? `${body.in_jeopardy} in jeopardy` : '',
    omitted ? `the first ${body.clients.length} shown` : '',
  ].filter(Boolean).join(', '));
  byID('clients-count').classList.toggle('bad', body.in_jeopardy > 0);
  setVisible(byID('clients-none'), body.clients.length === 0);
  byID('clients-none').previousElementSibling.hidden = body.clients.length === 0;
  renderLosses(numberDuplicates(body.lost, (l) => [l.kind, l.name, l.token].join('\n')));
  setVisible(byID('clients-losses'), body.lost.length > 0);
}

async function refreshCluster() {
  const { body } = await getJSON('v1/cluster');
  // Reload after an upgrade, because this page was served by a different release.
  if (cluster.current && cluster.current.node.version !== body.node.version) location.reload();
  if (cluster.current) feed.addClusterChanges(diffCluster(cluster.current, body));
  cluster.current = body;
  renderMembers(false);
  setText(byID('node'), body.node.name);
  document.title = `${body.node.name}: sidelock`;
}

/** Renders the members. If the page's own sidecar is unreachable, the health of the others is unknown. */
function renderMembers(disconnected) {
  const { node, members, raft_leader: leader } = cluster.current;
  const health = (m) => {
    if (disconnected) return m.id === node.id ? 'unreachable' : 'unknown';
    return m.healthy ? 'healthy' : 'unreachable';
  };
  const rows = members.map((m) =>
    ({ ...m, isSelf: m.id === node.id, isLeader: m.id === leader?.id, health: health(m) }));
  rows.sort((a, b) => roleOrder.indexOf(a.role) - roleOrder.indexOf(b.role) || a.name.localeCompare(b.name));
  cluster.renderMembers(rows);
  renderMemberDots(rows);
  const unreachable = rows.filter((m) => m.health === 'unreachable').length;
  setText(byID('cluster-count'), pluralize(rows.length, 'node') + (unreachable ? `, ${unreachable} unreachable` : ''));
  byID('cluster-count').classList.toggle('bad', unreachable > 0);
}

/**
 * Renders a dot per member below the headline. There can be hundreds of proxies, so only unreachable ones get a dot.
 */
function renderMemberDots(rows) {
  renderDots(rows.filter((m) => m.role !== 'proxy' || m.health === 'unreachable').slice(0, maxDots));
}

function setNotice(message) {
  setText(byID('notice'), message);
  setVisible(byID('notice'), message !== '');
}

// The detail panel.

async function refreshDetail() {
  if (!selected) return;
  const resource = selected;
  const { body } = await getJSON(resourcePath(resource), { consistency: consistency() });
  if (resource !== selected) return;
  resource.view.update(body);
  if (resource.index !== body.index) {
    resource.history = (await getJSON(`${resourcePath(resource)}/history`, { consistency: consistency() })).body;
  }
  if (resource !== selected) return;
  resource.view.setHistory(resource.history, body);
  resource.index = body.index;
}

function applySelection() {
  const query = new URLSearchParams(location.search);
  const kind = ['lock', 'election'].find((k) => isValidName(query.get(k) ?? '')); // a browser would drop '.' from a path
  const name = kind && query.get(kind);
  if (kind === selected?.kind && name === selected?.name) return;
  const closing = selected && !kind;
  selected = kind ? { kind, name, view: null, sidecar: () => cluster.current?.node, nodeProblem } : null;
  setVisible(byID('detail'), selected !== null);
  if (selected) {
    selected.view = createDetailPanel(selected);
    scheduleRefresh();
  }
  if (closing) (returnFocusTo?.isConnected ? returnFocusTo : byID('locks')).focus();
}

/** Updates the URL, which encodes the current view so that it can be shared. */
function navigate(changes, method = 'pushState') {
  const query = new URLSearchParams(location.search);
  for (const [k, v] of Object.entries(changes)) {
    if (v) query.set(k, v);
    else query.delete(k);
  }
  history[method](null, '', query.size ? `?${query}` : location.pathname);
  applyURL();
}

/** Applies the search, the view and the selected resource from the URL. */
function applyURL() {
  const query = new URLSearchParams(location.search);
  applyHistoryQuery(query);
  if ((query.get('search') ?? '') !== search) {
    search = query.get('search') ?? '';
    byID('search').value = search;
    for (const [list] of lists) list.setSearch(search);
    feed.setSearch(search);
  }
  applySelection();
  scheduleRefresh();
}

function openDetail(anchor) {
  returnFocusTo = anchor;
  navigate({ lock: '', election: '', [anchor.dataset.open]: anchor.dataset.name });
  byID('detail-title').focus();
  byID('detail').scrollIntoView({ block: 'nearest' });
}

function closeDetail() {
  if (selected) navigate({ lock: '', election: '' });
}

// Refreshing.

let refreshing = false;
let refreshPending = false;
let refreshTimer = 0;
let lastRefreshAt = 0;
let lastRefreshDuration = 0;

/** Schedules a refresh of everything visible. Changes during a refresh are picked up by the next one. */
function scheduleRefresh() {
  refreshPending = true;
  if (refreshing || connection.needsKey || document.hidden) return;
  clearTimeout(refreshTimer);
  // Poll a slow sidecar less often.
  refreshTimer = setTimeout(refreshAll,
    Math.max(0, lastRefreshAt + Math.max(minRefreshInterval, 3 * lastRefreshDuration) - performance.now()));
}

async function refreshAll() {
  [refreshing, refreshPending, lastRefreshAt] = [true, false, performance.now()];
  // The node's role determines how to read the rest; errors are reported below.
  if (!cluster.current) await refreshCluster().catch(() => {});
  const results = await Promise.allSettled([
    refreshCluster(), ...lists.map(refreshList), refreshClients(), refreshDetail(),
  ]);
  [refreshing, lastRefreshDuration] = [false, performance.now() - lastRefreshAt];
  const problems = results.filter((r) => r.status === 'rejected').map((r) => r.reason);
  problems.filter((p) => !(p instanceof Problem)).forEach(reportError); // bugs in this page
  const unauthorized = problems.find((p) => p.status === 401);
  if (unauthorized) return promptForKey(unauthorized);
  connection.connected = results[0].reason?.status !== 0; // the sidecar serves the cluster request locally
  if (connection.connected) connection.lastResponseAt = performance.now();
  const firstProblem = connection.connected && problems[0];
  if (firstProblem) setNotice(`${capitalize(firstProblem.message)} (${firstProblem.code ?? 'internal UI error'}).`);
  else setNotice('');
  renderConnection();
  clearTimeout(refreshTimer);
  if (refreshPending) scheduleRefresh();
  else refreshTimer = setTimeout(scheduleRefresh, refreshInterval);
  return undefined;
}

// The event stream.

let streamAbort = new AbortController();
let streamPosition = '';

/** Clears the feed and starts following events. */
function startStream() {
  streamPosition = '';
  feed.clear();
  return resumeStream();
}

/**
 * Follows the event stream, resuming from the last position after each disconnect. Hidden tabs do not stream, because a
 * browser allows only six connections per sidecar across all tabs and each stream uses one.
 */
async function resumeStream() {
  streamAbort.abort();
  if (connection.needsKey || document.hidden) return undefined;
  streamAbort = new AbortController();
  const { signal } = streamAbort;
  let replay = replayEntries;
  for (let attempt = 0; !signal.aborted;) {
    try {
      streamPosition ||= await initialPosition(replay);
      await watchEvents({ after: streamPosition }, signal, (e) => {
        if (signal.aborted) return false;
        attempt = 0;
        feed.setError('');
        streamPosition = e.id ?? streamPosition;
        connection.lastResponseAt = performance.now();
        if (!connection.connected || e.event !== 'keepalive') scheduleRefresh();
        feed.add(e);
        if (e.event !== 'state') return true;
        feed.markGap();
        if (e.id || replay < 0) return true;
        // A multi-line state is large and the lists already cover it, so skip to the present.
        [streamPosition, replay] = ['', -1];
        return false;
      });
    } catch (p) {
      if (!(p instanceof Problem)) reportError(p);
      if (signal.aborted) return undefined;
      if (p.status === 401) return promptForKey(p);
      feed.setError(p.status === 0 ? ''
        : `${capitalize(p.message)} (${p.code ?? 'internal UI error'}). Events will resume once this is resolved.`);
    }
    if (signal.aborted) return undefined;
    scheduleRefresh(); // determines whether the sidecar is down or only the stream broke
    const delay = reconnectBackoff[Math.min(attempt++, reconnectBackoff.length - 1)];
    await new Promise((resolve) => { setTimeout(resolve, delay); });
  }
  return undefined;
}

/**
 * Returns the stream position `replay` log entries ago, so that the feed does not start empty. A value of -1 requests
 * only new events.
 */
async function initialPosition(replay) {
  if (!cluster.current) await refreshCluster();
  const { index } = await getJSON('v1/locks', { page_size: 1, consistency: consistency() });
  return `${Math.max(0, index - replay)}.0`;
}

// The API key prompt.

function promptForKey(problem) {
  if (connection.needsKey) return; // the stream and the reads are rejected at the same time
  if (problem.sentKey !== apiKey.get()) { // the request predates the current key
    scheduleRefresh();
    return;
  }
  connection.needsKey = true;
  streamAbort.abort();
  clearTimeout(refreshTimer);
  renderConnection();
  setText(byID('key-error'), apiKey.get() ? capitalize(problem.message) : '');
  setVisible(byID('key-error'), Boolean(apiKey.get()));
  apiKey.clear();
  setVisible(byID('forget-key'), false);
  setVisible(byID('enter-key'), true);
  if (!byID('key-dialog').open) byID('key-dialog').showModal();
}

function submitKey(event) {
  event.preventDefault();
  const entered = byID('key').value.trim();
  if (!/^[\x21-\x7e]+$/.test(entered)) {
    setText(byID('key-error'), 'An API key must be printable ASCII without spaces.');
    setVisible(byID('key-error'), true);
    return;
  }
  apiKey.set(entered);
  byID('key').value = '';
  byID('key-dialog').close();
  start();
}

// Cluster and connection status.

const connectionLabels = {
  locked: () => 'needs an API key',
  live: () => 'live',
  paused: (age, stale) => (stale > staleThreshold ? `connected, data is ${formatDuration(stale)} old`
    : 'connected, countdowns are paused'),
  slow: (age) => `no response for ${formatDuration(age)}`,
  lost: (age) => `disconnected for ${formatDuration(age)}`,
  waiting: () => 'connecting',
};

/** Returns the age of the displayed locks and elections, in ms. Without quorum, the replica becomes stale. */
const staleness = () => performance.now() - Math.min(...lists.map(([list]) => list.asOf ?? Infinity));

function connectionState(age) {
  if (connection.needsKey) return 'locked';
  if (!connection.connected) return connection.everConnected ? 'lost' : 'waiting';
  if (age >= staleThreshold) return 'slow';
  return cluster.current && (!hasQuorum(cluster.current) || staleness() > staleThreshold) ? 'paused' : 'live';
}

function renderConnection() {
  const age = performance.now() - connection.lastResponseAt;
  const state = connectionState(age);
  const previous = byID('connection').dataset.state;
  byID('connection').dataset.state = state;
  document.body.classList.toggle('stale', state === 'lost');
  setText(byID('connection'), connectionLabels[state](age, staleness()));
  connection.everConnected ||= connection.connected;
  if (state === 'lost' && previous !== 'lost') {
    announce('Lost the connection to the sidecar.');
    renderMembers(true);
  }
  if (connection.connected && previous === 'lost') announce('Reconnected to the sidecar.');
  renderHealth(state, age);
  setVisible(byID('empty-state'), lists.every(([list]) => list.empty) && state !== 'lost');
  updateTimers(state === 'lost' ? FreezeLevel.all
    : cluster.current && !hasQuorum(cluster.current) ? FreezeLevel.cluster : FreezeLevel.none);
}

function renderHealth(state, age) {
  if (!cluster.current) return;
  const health = summarizeHealth(cluster.current);
  if (state === 'lost') {
    health.details = `Everything below is ${formatDuration(age)} old. Last known state: ${health.headline}`;
    [health.severity, health.headline] = ['unknown', `${cluster.current.node.name} is not responding`];
  } else if (staleness() > staleThreshold) {
    const note = `Locks and elections below are ${formatDuration(staleness())} old, and their countdowns are paused`;
    health.details = [health.details, note].filter(Boolean).join('. ');
  }
  byID('health').dataset.severity = health.severity;
  if (byID('headline').textContent !== health.headline && state !== 'lost') {
    announce([health.headline, health.details].filter(Boolean).join('. '));
  }
  setText(byID('headline'), health.headline);
  setText(byID('health-details'), health.details ? `${health.details}.` : '');
}

/** Announces cluster and connection changes to screen readers. Individual locks are not announced. */
const announce = (message) => setText(byID('announce'), message);

// Event handlers and startup.

function setSearch(value) {
  search = value;
  for (const [list] of lists) list.setSearch(search);
  feed.setSearch(search);
  navigate({ search }, 'replaceState');
  scheduleRefresh();
}

let searchTimer = 0;
byID('search').addEventListener('input', () => {
  clearTimeout(searchTimer);
  searchTimer = setTimeout(() => setSearch(byID('search').value.trim()), 100);
});
document.addEventListener('keydown', (e) => {
  const editing = e.target.closest?.('input, dialog');
  if (e.key === '/' && !editing && !e.ctrlKey && !e.metaKey && !e.altKey) {
    e.preventDefault();
    byID('search').focus();
  } else if (e.key === 'Escape' && !editing) {
    closeDetail();
  }
});
document.addEventListener('click', (e) => {
  const a = e.target.closest('a[data-open]');
  if (!a || e.button !== 0 || e.ctrlKey || e.metaKey || e.shiftKey || e.altKey) return;
  e.preventDefault();
  openDetail(a);
});
byID('close').addEventListener('click', closeDetail);
byID('key-form').addEventListener('submit', submitKey);
byID('enter-key').addEventListener('click', () => byID('key-dialog').showModal());
byID('forget-key').addEventListener('click', () => {
  apiKey.clear();
  location.reload();
});
addEventListener('popstate', applyURL);
document.addEventListener('visibilitychange', () => {
  if (!document.hidden) scheduleRefresh();
  resumeStream();
});
setInterval(renderConnection, 1000);

function start() {
  connection.needsKey = false;
  const bearer = apiKey.get() ? " -H 'Authorization: Bearer KEY'" : '';
  setText(byID('example-curl'), `curl -d ttl=60s${bearer} ${location.origin}/v1/locks/my-lock`);
  setVisible(byID('forget-key'), Boolean(apiKey.get()));
  setVisible(byID('enter-key'), false);
  scheduleRefresh();
  startStream();
}

initHistoryControls(navigate);
applyURL();
start();
