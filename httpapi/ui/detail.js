// The detail panel for a lock or election: holders, waiters, history, reasons for losses, and the force-release
// command.

import { byID, countUp, el, keyed, ownerOf, setName, show, still, text } from './dom.js';
import { remark, timeLeft } from './tables.js';
import { chart, fitting, grantsOf } from './timeline.js';
import { fine, isEnd, lastRound, plural, processOf, timeOfDay } from './words.js';

/** Quotes a word for the shell if necessary. */
const quoted = (word) => (/^[\w/.:@%+=,-]+$/.test(word) ? word : `'${word.replaceAll("'", "'\\''")}'`);

/** Returns the command that force-releases a grant. The page itself is read-only. */
const command = ({ kind, name, sidecar }, token) => [
  'sidelock release --force', name, kind === 'election' && '--kind election', `--token ${token}`,
  sidecar()?.data_dir && `--data-dir ${quoted(sidecar().data_dir)}`, "--reason 'WHY'",
].filter(Boolean).join(' ');

/**
 * Creates the detail panel for a resource. It is built once when opened and then updated in place.
 * @param {{kind: string, name: string, sidecar: () => ?{name: string, data_dir: ?string}, missing: (sidecar: string) => string}} what
 */
export function detail(what) {
  const state = el('p', { class: 'state' });
  const round = el('p', { class: 'state', hidden: true });
  const value = el('p', { class: 'state', hidden: true });
  const holders = el('ul', { class: 'holders' });
  const queueTitle = el('h3', { hidden: true });
  const queue = el('ol', { class: 'queue', tabindex: 0, 'aria-label': 'Waiting requests' }); // focusable because it scrolls
  const lost = el('ol', { class: 'past' });
  const past = el('ol', { class: 'past' });
  const line = chart(what.kind, { named: false });
  const lineTitle = el('h3', { hidden: true }, 'Timeline');
  const lostTitle = el('h3', { hidden: true }, 'Recent losses');
  const pastTitle = el('h3', { hidden: true }, 'Recent events');
  byID('detail-body').replaceChildren(state, round, value, holders, queueTitle, queue, lineTitle, line.node, lostTitle, lost, pastTitle, past);
  setName(byID('detail-title'), what.name);

  const holderList = keyed(holders, (h) => String(h.token), (h) => holder(what, h));
  const queueList = keyed(queue, (w) => [w.owner, w.nth].join('\n'), (w) => {
    const since = el('span', { class: 'also' });
    return [el('li', {}, ownerOf(w), ' ', since), (now) => countUp(since, now.waited_ms)];
  });
  const lists = [keyed(lost, eventKey, event), keyed(past, eventKey, event)];
  const update = (body) => {
    const holding = what.kind === 'lock' ? body.holders : body.leader ? [body.leader] : [];
    const waiting = what.kind === 'lock' ? body.queue : body.candidates;
    text(state, summary(what, body, holding, waiting));
    text(round, body.round ? lastRound(body.round) : '');
    show(round, Boolean(body.round));
    text(value, body.value_version ? `Stored value: ${plural(body.value_size, 'byte')}, version ${body.value_version}` : '');
    show(value, Boolean(body.value_version));
    holderList(holding.slice(0, mostShown));
    queueList(counted(waiting.slice(0, mostShown), (w) => w.owner));
    text(queueTitle, what.kind === 'lock' ? 'Waiting, in queue order' : 'Standing by, in queue order');
    show(queueTitle, waiting.length > 0);
    show(queue, waiting.length > 0);
  };
  const remember = (history, state) => {
    const grants = grantsOf(history, state);
    line.draw(grants.list.length ? [{ name: what.name, past: grants }] : [], Date.now() - fitting([grants]), Date.now());
    show(lineTitle, grants.list.length > 0);
    const worth = history.notable.filter((e) => isEnd(e.event) || e.why);
    const begun = new Map([...history.notable, ...history.events].filter((e) => e.event === 'granted').map((e) => [e.token, Date.parse(e.at)]));
    // Cluster time excludes periods without a Raft leader.
    const whole = (e) => (e.held_ms && begun.has(e.token) ? { ...e, held_ms: Math.max(e.held_ms, Date.parse(e.at) - begun.get(e.token)) } : e);
    lists[0](counted(worth.toReversed().map(whole), eventOf));
    lists[1](counted(history.events.toReversed().map(whole), eventOf));
    show(lostTitle, worth.length > 0);
    show(pastTitle, history.events.length > 0);
  };
  return { update, remember };
}

const mostShown = 100; // applies to holders and to waiters; there may be thousands

function summary(what, body, holding, waiting) {
  const noun = what.kind === 'lock' ? 'Lock' : 'Election';
  const has = holding.length === 0 ? (what.kind === 'lock' ? 'free' : 'no leader')
    : what.kind === 'election' ? 'has a leader' : body.limit === null ? 'shared' : body.limit > 1 ? `held by ${holding.length} of ${body.limit}` : 'held';
  const more = (n, whose) => (n > mostShown ? `; the first ${mostShown} of ${n} ${whose} are shown` : '');
  return `${noun}, ${has}${more(holding.length, 'holders')}${more(waiting.length, 'waiting')}`;
}

/** Numbers identical items so that each has a unique key. */
export function counted(items, key) {
  const seen = new Map();
  return items.map((item) => {
    const nth = seen.get(key(item)) ?? 0;
    seen.set(key(item), nth + 1);
    return { ...item, nth };
  });
}

function holder(what, first) {
  const held = el('dd');
  const left = timeLeft();
  const renewed = el('dd');
  const value = el('dd');
  const through = el('dd'); // changes when a hold is resumed through another node
  const tag = el('span', { class: 'tag' });
  const facts = el('dl', {},
    ...fact('Token', el('dd', { class: 'figures' }, String(first.token))),
    ...(what.kind === 'election' ? fact('Value', value) : []),
    ...fact(what.kind === 'lock' ? 'Held for' : 'Leading for', held),
    ...fact('Time left', el('dd', { class: 'left' }, ...left.nodes)),
    ...fact('Last renewed', renewed),
    ...fact('Through', through),
    ...fact('Granted', el('dd', {}, el('time', { datetime: first.granted_at }, timeOfDay(first.granted_at)))),
    ...Object.entries(first.metadata).flatMap(([k, v]) => fact(k, el('dd', { class: 'data' }, v))));
  const node = el('li', {}, el('p', { class: 'holder' }, el('strong', {}, ownerOf(first)), ' ', tag), facts, force(what, first));
  return [node, (h) => {
    text(tag, remark(h));
    setName(value, h.value ?? '');
    const missing = what.missing(h.via_node);
    text(through, missing ? `${h.via_node}, which ${missing}: the holder may be dead` : h.via_node);
    through.classList.toggle('wrong', missing !== '');
    countUp(held, h.held_ms, true);
    left.update(h);
    if (h.ended) still(renewed, '');
    else text(renewed, `${fine(h.last_renewed_ago_ms)} ago`);
  }];
}

const fact = (name, dd) => [el('dt', {}, name), dd];

/** Renders force-release instructions, which depend on whether the holder is still running. */
function force(what, holder) {
  const { token } = holder;
  const sidecar = what.sidecar();
  const noun = what.kind;
  return el('details', { class: 'force' }, el('summary', {}, 'Force release'),
    el('p', {}, `Run one of these on the machine of ${sidecar?.name ?? 'this sidecar'} (inside its container, if any), as the sidecar's user or root. The reason is sent to the holder.`),
    el('h4', {}, 'The holder may still be running'),
    el('p', {}, `The ${noun} becomes free when its holder releases it, or at the latest when its TTL expires.`),
    copied(command(what, token)),
    ...stopping(holder),
    el('h4', {}, 'The holder is certainly dead'),
    el('p', {}, `The ${noun} is freed immediately. If the holder is in fact still running, it will overlap with the next one.`),
    copied(`${command(what, token)} --immediate`));
}

/**
 * Renders instructions for stopping a holder. `sidelock run` stops its own command, which would keep running if
 * sidelock were killed.
 */
function stopping({ owner, metadata }) {
  const job = processOf(owner);
  if (metadata.command) {
    return [el('p', {}, `sidelock will terminate ${metadata.command}${job ? ` on ${job.host}` : ''} itself. Do not kill sidelock, or the job will overlap with the next one.`)];
  }
  return job ? [el('p', {}, `If it hangs, kill it and its child processes on ${job.host}:`), copied(job.command)]
    : [el('p', {}, 'If it hangs, stop it.')];
}

/** Renders a command with a copy button. */
function copied(line) {
  const code = el('code', {}, ...line.split(' ').flatMap((word, i) => [i ? ' ' : '', el('span', {}, word)])); // avoid line breaks inside --token
  const copy = el('button', { type: 'button', class: 'quiet' }, 'Copy');
  copy.addEventListener('click', async () => {
    getSelection().selectAllChildren(code);
    const done = await navigator.clipboard?.writeText(line).then(() => true, () => false);
    copy.textContent = done ? 'Copied' : 'Selected'; // the clipboard API requires TLS or localhost
  });
  return el('div', { class: 'command' }, code, copy);
}

const eventOf = (e) => [e.event, e.owner, e.token, e.at].join('\n');
const eventKey = (e) => `${eventOf(e)}\n${e.nth}`;

function event(e) {
  const end = isEnd(e.event);
  const line = el('li', { class: e.event },
    el('time', { datetime: e.at, title: e.at }, timeOfDay(e.at)), ' ',
    el('span', { class: 'event' }, e.event.replace('_', ' ')), ' ', ownerOf(e),
    e.why ? el('span', { class: 'why' }, `“${e.why}”`) : null,
    el('span', { class: 'also more' }, [
      e.token && `token ${e.token}`,
      e.event.startsWith('value_') && e.value_version && `version ${e.value_version}, ${plural(e.value_size, 'byte')}`,
      end && e.held_ms !== undefined ? `held ${fine(e.held_ms)}, last renewed ${fine(e.last_renewed_ago_ms)} earlier` : '',
      e.via_node && `via ${e.via_node}`,
    ].filter(Boolean).join(' · ')));
  return [line, () => {}];
}
