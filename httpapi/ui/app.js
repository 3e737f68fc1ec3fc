// The page controller: navigation, refresh scheduling and connection status.

import { Problem, follow, key, read } from './api.js';
import { counted, detail } from './detail.js';
import { byID, el, keyed, show, standing, text, tick } from './dom.js';
import { feed } from './feed.js';
import { list } from './lists.js';
import { choose, controls, pastOf, showsPast } from './past.js';
import { electionTable, keptTable, lockTable, lostList, memberTable } from './tables.js';
import { capital, changes, duration, holdersOf, pathOf, plural, renews, verdict } from './words.js';

const refreshEvery = 2000; // ms; renewals produce no events, so remaining TTLs must be polled
const refreshAtLeast = 250; // minimum ms between refreshes, regardless of the event rate
const lively = 4000; // ms; older data is not labeled live
const retryAfter = [500, 1000, 2000, 4000]; // stream reconnect backoff, in ms
const mostDots = 24;
const roles = ['voter', 'spare', 'agent'];
const remembered = 2000; // log entries that the feed replays, if the sidecar still has them

const cluster = { now: null, members: memberTable(byID('member-rows')) };
const happened = feed();
const lists = [
  listOf('locks', 'lock', lockTable, { holders: holdersOf, waiting: (l) => l.queue_length, queue: 'waiters' }),
  listOf('elections', 'election', electionTable, { holders: holdersOf, waiting: (e) => e.candidate_count, queue: 'standbys' }),
];
const dots = keyed(byID('dots'), (m) => m.id, () => {
  const [name, also] = [el('span'), el('span', { class: 'also' })];
  const dot = el('li', {}, name, ' ', also);
  return [dot, (m) => {
    dot.dataset.health = m.health;
    text(name, m.name || m.id);
    text(also, m.health !== 'healthy' ? m.health : m.leads ? 'Raft leader' : m.role === 'voter' ? '' : m.role);
  }];
});
const kept = keptTable(byID('kept-rows'));
const lost = lostList(byID('kept-lost'));
const link = { heard: 0, up: false, ever: false, locked: false };
let opened = null; // {kind, name, view, index}
let opener = null; // the element that regains focus on close
let search = '';

/** Creates a list and the history view for the resources that it shows. */
function listOf(noun, kind, table, has) {
  const past = pastOf(kind, table(byID(`${kind}-rows`), missing), has);
  return [list(noun, has, past.draw), past];
}

/** Explains why the named sidecar is missing, or returns '' if it is healthy. Its holders may be dead too. */
function missing(name) {
  const known = (cluster.now?.members ?? []).filter((m) => m.name === name);
  if (!name || known.some((m) => m.healthy)) return '';
  if (known.length) return 'is unreachable';
  return cluster.now?.raft_leader ? 'has left the cluster' : ''; // without a Raft leader, the list may omit proxies
}

/** Reads use the local replica, which works without quorum. A proxy has no replica. */
const consistency = () => (cluster.now?.node.role === 'agent' ? '' : 'local');

/** Fetches a list and then the history of its resources, including those that are currently free. */
async function readList([l, past]) {
  await l.read({ consistency: consistency(), all: showsPast() || '' });
  await past.read({ consistency: consistency() });
}

async function readKept() {
  const { body } = await read('v1/clients', { page_size: 100 });
  kept(counted(body.clients, (h) => [h.kind, h.name, h.owner, h.state, h.token].join('\n')));
  const hidden = body.total - body.clients.length;
  text(byID('kept-count'), [body.total ? String(body.total) : '', body.in_jeopardy ? `${body.in_jeopardy} in jeopardy` : '', hidden ? `the first ${body.clients.length} shown` : ''].filter(Boolean).join(', '));
  byID('kept-count').classList.toggle('bad', body.in_jeopardy > 0);
  show(byID('kept-none'), body.clients.length === 0);
  byID('kept-none').previousElementSibling.hidden = body.clients.length === 0;
  lost(counted(body.lost, (l) => [l.kind, l.name, l.token].join('\n')));
  show(byID('kept-losses'), body.lost.length > 0);
}

async function readCluster() {
  const { body } = await read('v1/cluster');
  if (cluster.now && cluster.now.node.version !== body.node.version) location.reload(); // the page was served by a different release
  if (cluster.now) happened.group(changes(cluster.now, body));
  cluster.now = body;
  showMembers(false);
  text(byID('node'), body.node.name);
  document.title = `${body.node.name}: sidelock`;
}

/** Renders the members. If the page's own sidecar is unreachable, the health of the others is unknown. */
function showMembers(lost) {
  const { node, members, raft_leader: leader } = cluster.now;
  const health = (m) => (!lost ? (m.healthy ? 'healthy' : 'unreachable') : m.id === node.id ? 'unreachable' : 'unknown');
  const rows = members.map((m) => ({ ...m, here: m.id === node.id, leads: m.id === leader?.id, health: health(m) }));
  cluster.members(rows.sort((a, b) => roles.indexOf(a.role) - roles.indexOf(b.role) || a.name.localeCompare(b.name)));
  showDots(rows);
  const away = rows.filter((m) => m.health === 'unreachable').length;
  text(byID('group-count'), plural(rows.length, 'sidecar') + (away ? `, ${away} unreachable` : ''));
  byID('group-count').classList.toggle('bad', away > 0);
}

/**
 * Renders a dot per member below the headline. There can be hundreds of proxies, so only unreachable ones get a dot.
 */
function showDots(rows) {
  dots(rows.filter((m) => m.role !== 'agent' || m.health === 'unreachable').slice(0, mostDots));
}

function notice(words) {
  text(byID('notice'), words);
  show(byID('notice'), words !== '');
}

// The detail panel.

async function readDetail() {
  if (!opened) return;
  const what = opened;
  const { body } = await read(pathOf(what), { consistency: consistency() });
  if (what !== opened) return;
  what.view.update(body);
  if (what.index !== body.index) what.history = (await read(`${pathOf(what)}/history`, { consistency: consistency() })).body;
  if (what !== opened) return;
  what.view.remember(what.history, body);
  what.index = body.index;
}

function openFromAddress() {
  const query = new URLSearchParams(location.search);
  const kind = ['lock', 'election'].find((k) => query.get(k));
  const name = kind && query.get(kind);
  if (kind === opened?.kind && name === opened?.name) return;
  const closes = opened && !kind;
  opened = kind ? { kind, name, view: null, sidecar: () => cluster.now?.node, missing } : null;
  show(byID('detail'), opened !== null);
  if (opened) {
    opened.view = detail(opened);
    refresh();
  }
  if (closes) (opener?.isConnected ? opener : byID('locks')).focus();
}

/** Updates the URL, which encodes the current view so that it can be shared. */
function go(changes, how = 'pushState') {
  const query = new URLSearchParams(location.search);
  for (const [k, v] of Object.entries(changes)) {
    if (v) query.set(k, v);
    else query.delete(k);
  }
  history[how](null, '', query.size ? `?${query}` : location.pathname);
  followAddress();
}

/** Applies the search, the view and the selected resource from the URL. */
function followAddress() {
  const query = new URLSearchParams(location.search);
  choose(query);
  if ((query.get('search') ?? '') !== search) {
    search = query.get('search') ?? '';
    byID('search').value = search;
    for (const [l] of lists) l.find(search);
    happened.find(search);
  }
  openFromAddress();
  refresh();
}

function openName(a) {
  opener = a;
  go({ lock: '', election: '', [a.dataset.open]: a.dataset.name });
  byID('detail-title').focus();
  byID('detail').scrollIntoView({ block: 'nearest' });
}

function closeName() {
  if (opened) go({ lock: '', election: '' });
}

// Refreshing.

let running = false;
let again = false;
let timer = 0;
let last = 0;
let took = 0;

/** Schedules a refresh of everything visible. Changes during a refresh are picked up by the next one. */
function refresh() {
  again = true;
  if (running || link.locked || document.hidden) return;
  clearTimeout(timer);
  timer = setTimeout(round, Math.max(0, last + Math.max(refreshAtLeast, 3 * took) - performance.now())); // poll a slow sidecar less often
}

async function round() {
  [running, again, last] = [true, false, performance.now()];
  if (!cluster.now) await readCluster().catch(() => {}); // the node's role determines how to read the rest; errors are reported below
  const results = await Promise.allSettled([readCluster(), ...lists.map(readList), readKept(), readDetail()]);
  [running, took] = [false, performance.now() - last];
  const problems = results.filter((r) => r.status === 'rejected').map((r) => r.reason);
  problems.filter((p) => !(p instanceof Problem)).forEach(reportError); // bugs in this page
  const refused = problems.find((p) => p.status === 401);
  if (refused) return askKey(refused);
  link.up = results[0].reason?.status !== 0; // the sidecar serves the cluster request locally
  if (link.up) link.heard = performance.now();
  const worst = link.up && problems[0];
  if (worst) notice(`${capital(worst.message)} (${worst.code ?? 'internal UI error'}).`);
  else notice('');
  sayLink();
  clearTimeout(timer);
  if (again) refresh();
  else timer = setTimeout(refresh, refreshEvery);
  return undefined;
}

// The event stream.

let stream = new AbortController();
let position = '';

/** Clears the feed and starts following events. */
function listen() {
  position = '';
  happened.clear();
  return resume();
}

/**
 * Follows the event stream, resuming from the last position after each disconnect. Hidden tabs do not stream, because a
 * browser allows only six connections per sidecar across all tabs and each stream uses one.
 */
async function resume() {
  stream.abort();
  if (link.locked || document.hidden) return undefined;
  stream = new AbortController();
  const { signal } = stream;
  let back = remembered;
  for (let tries = 0; !signal.aborted;) {
    try {
      position ||= await start(back);
      await follow({ after: position }, signal, (e) => {
        if (signal.aborted) return false;
        tries = 0;
        happened.trouble('');
        position = e.id ?? position;
        link.heard = performance.now();
        if (!link.up || e.event !== 'alive') refresh();
        happened.add(e);
        if (e.event !== 'state') return true;
        happened.gap();
        if (e.id || back < 0) return true;
        [position, back] = ['', -1]; // a multi-line state is large and the lists already cover it, so skip to the present
        return false;
      });
    } catch (p) {
      if (!(p instanceof Problem)) reportError(p);
      if (signal.aborted) return undefined;
      if (p.status === 401) return askKey(p);
      happened.trouble(p.status === 0 ? '' : `${capital(p.message)} (${p.code ?? 'internal UI error'}). Events will resume once this is resolved.`);
    }
    if (signal.aborted) return undefined;
    refresh(); // determines whether the sidecar is down or only the stream broke
    await new Promise((wake) => { setTimeout(wake, retryAfter[Math.min(tries++, retryAfter.length - 1)]); });
  }
  return undefined;
}

/** Returns the stream position `back` entries ago, so that the feed does not start empty. -1 means new events only. */
async function start(back) {
  if (!cluster.now) await readCluster();
  const { index } = await read('v1/locks', { page_size: 1, consistency: consistency() });
  return `${Math.max(0, index - back)}.0`;
}

// The API key prompt.

function askKey(problem) {
  if (link.locked) return; // the stream and the reads are rejected at the same time
  if (problem.given !== key.get()) { // the request predates the current key
    refresh();
    return;
  }
  link.locked = true;
  stream.abort();
  clearTimeout(timer);
  sayLink();
  text(byID('key-wrong'), key.get() ? capital(problem.message) : '');
  show(byID('key-wrong'), Boolean(key.get()));
  key.forget();
  show(byID('forget'), false);
  show(byID('enter'), true);
  if (!byID('ask-key').open) byID('ask-key').showModal();
}

function useKey(event) {
  event.preventDefault();
  const given = byID('key').value.trim();
  if (!/^[\x21-\x7e]+$/.test(given)) {
    text(byID('key-wrong'), 'An API key must be printable ASCII without spaces.');
    show(byID('key-wrong'), true);
    return;
  }
  key.set(given);
  byID('key').value = '';
  byID('ask-key').close();
  begin();
}

// Cluster and connection status.

const linkWords = {
  locked: () => 'needs an API key',
  live: () => 'live',
  paused: (age, stale) => (stale > lively ? `connected, data is ${duration(stale)} old` : 'connected, countdowns are paused'),
  slow: (age) => `no response for ${duration(age)}`,
  lost: (age) => `disconnected for ${duration(age)}`,
  waiting: () => 'connecting',
};

/** Returns the age of the displayed locks and elections, in ms. Without quorum, the replica becomes stale. */
const staleness = () => performance.now() - Math.min(...lists.map(([l]) => l.asOf ?? Infinity));

function linkState(age) {
  if (link.locked) return 'locked';
  if (!link.up) return link.ever ? 'lost' : 'waiting';
  if (age >= lively) return 'slow';
  return cluster.now && (!renews(cluster.now) || staleness() > lively) ? 'paused' : 'live';
}

function sayLink() {
  const age = performance.now() - link.heard;
  const state = linkState(age);
  const before = byID('link').dataset.state;
  byID('link').dataset.state = state;
  document.body.classList.toggle('old', state === 'lost');
  text(byID('link'), linkWords[state](age, staleness()));
  link.ever ||= link.up;
  if (state === 'lost' && before !== 'lost') {
    announce('Lost the connection to the sidecar.');
    showMembers(true);
  }
  if (link.up && before === 'lost') announce('Reconnected to the sidecar.');
  sayVerdict(state, age);
  show(byID('first'), lists.every(([l]) => l.empty) && state !== 'lost');
  tick(state === 'lost' ? standing.all : cluster.now && !renews(cluster.now) ? standing.cluster : standing.none);
}

function sayVerdict(state, age) {
  if (!cluster.now) return;
  const v = verdict(cluster.now);
  if (state === 'lost') {
    v.because = `Everything below is ${duration(age)} old. Last known state: ${v.headline}`;
    [v.mood, v.headline] = ['unknown', `${cluster.now.node.name} is not responding`];
  } else if (staleness() > lively) {
    v.because = [v.because, `Locks and elections below are ${duration(staleness())} old, and their countdowns are paused`].filter(Boolean).join('. ');
  }
  byID('verdict').dataset.mood = v.mood;
  if (byID('headline').textContent !== v.headline && state !== 'lost') announce([v.headline, v.because].filter(Boolean).join('. '));
  text(byID('headline'), v.headline);
  text(byID('because'), v.because ? `${v.because}.` : '');
}

/** Announces cluster and connection changes to screen readers. Individual locks are not announced. */
const announce = (words) => text(byID('announce'), words);

// Wiring.

function find(wanted) {
  search = wanted;
  for (const [l] of lists) l.find(search);
  happened.find(search);
  go({ search }, 'replaceState');
  refresh();
}

let typing = 0;
byID('search').addEventListener('input', () => {
  clearTimeout(typing);
  typing = setTimeout(() => find(byID('search').value.trim()), 100);
});
document.addEventListener('keydown', (e) => {
  const writing = e.target.closest?.('input, dialog');
  if (e.key === '/' && !writing && !e.ctrlKey && !e.metaKey && !e.altKey) {
    e.preventDefault();
    byID('search').focus();
  } else if (e.key === 'Escape' && !writing) {
    closeName();
  }
});
document.addEventListener('click', (e) => {
  const a = e.target.closest('a[data-open]');
  if (!a || e.button !== 0 || e.ctrlKey || e.metaKey || e.shiftKey || e.altKey) return;
  e.preventDefault();
  openName(a);
});
byID('close').addEventListener('click', closeName);
byID('key-form').addEventListener('submit', useKey);
byID('enter').addEventListener('click', () => byID('ask-key').showModal());
byID('forget').addEventListener('click', () => {
  key.forget();
  location.reload();
});
addEventListener('popstate', followAddress);
document.addEventListener('visibilitychange', () => {
  if (!document.hidden) refresh();
  resume();
});
setInterval(sayLink, 1000);

function begin() {
  link.locked = false;
  const bearer = key.get() ? " -H 'Authorization: Bearer KEY'" : '';
  text(byID('first-curl'), `curl -d ttl=60s${bearer} ${location.origin}/v1/locks/my-lock`);
  show(byID('forget'), Boolean(key.get()));
  show(byID('enter'), false);
  refresh();
  listen();
}

controls(go);
followAddress();
begin();
