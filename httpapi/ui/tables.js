// The tables: one row for each lock, election, hold and member.

import {
  countDown, countUp, el, keyedList, ownerElement, setName, setStaticText, setText, withBreakPoints,
} from './dom.js';
import { capitalize, describeRenewError, formatPreciseDuration } from './format.js';

/** Returns a link that opens a resource's detail panel. app.js handles the click. */
export function resourceLink(kind, name) {
  const href = `?${new URLSearchParams({ [kind]: name })}`;
  return el('a', { href, 'data-open': kind, 'data-name': name }, ...withBreakPoints(name));
}

const cell = (label, attributes = {}, ...children) => el('td', { 'data-label': label, ...attributes }, ...children);
const numberCell = (label) => cell(label, { class: 'number' });

/**
 * Shows the remaining TTL as a number and a bar. A renewal is due after a third of the TTL, so the bar changes color at
 * half, when a renewal has been missed.
 */
export function createTTLIndicator() {
  const label = el('span');
  const bar = el('progress', { max: 1, 'aria-hidden': 'true' });
  const update = (holder) => {
    bar.hidden = !holder || Boolean(holder.end_reason);
    if (!holder) return setStaticText(label, '');
    if (holder.end_reason) return countDown(label, holder.expires_in_ms);
    const ttl = holder.expires_in_ms + holder.last_renewed_ago_ms;
    bar.value = ttl ? holder.expires_in_ms / ttl : 0;
    bar.classList.toggle('low', bar.value < 0.5);
    return countDown(label, holder.expires_in_ms);
  };
  return { nodes: [label, bar], update };
}

/** Returns the end reason of a revoked grant that still blocks other requests, or '' for a valid grant. */
export const holderTag = (holder) => holder?.end_reason ?? '';

/** Renders lock or election rows, which differ in where the holder and the extra details come from. */
function createResourceTable(body, nodeProblem, kind, labels, holderOf, describe, queueLength) {
  return keyedList(body, (resource) => resource.name, (initial) => {
    const owner = el('span', { class: 'owner' });
    const note = el('span', { class: 'secondary' });
    const tag = el('span', { class: 'tag' });
    const token = numberCell('Token');
    const held = numberCell(labels.held);
    const ttl = createTTLIndicator();
    const queue = numberCell(labels.queue);
    const row = el('tr', {}, el('th', { scope: 'row' }, resourceLink(kind, initial.name)),
      cell(labels.holder, { class: 'owner-cell' }, owner, ' ', note, ' ', tag),
      token, held, cell('Time left', { class: 'number time-left' }, ...ttl.nodes), queue);
    return [row, (resource) => {
      const holder = holderOf(resource);
      row.classList.toggle('free', !holder);
      setName(owner, holder ? holder.owner : labels.vacant);
      setName(note, holder ? describe(resource, holder) : '');
      setText(tag, holderTag(holder)
        || (holder && nodeProblem(holder.via_node) ? `${holder.via_node} ${nodeProblem(holder.via_node)}` : ''));
      setText(token, holder ? String(holder.token) : '');
      if (holder) countUp(held, holder.held_ms, true);
      else setStaticText(held, '');
      ttl.update(holder);
      setText(queue, queueLength(resource) ? String(queueLength(resource)) : '');
      queue.classList.toggle('contended', queueLength(resource) > 0);
    }];
  });
}

const describeLock = (lock) => [
  lock.holder_count > 1 ? `and ${lock.holder_count - 1} more` : '',
  lock.limit === null ? 'shared' : lock.limit > 1 ? `limit ${lock.limit}` : '',
].filter(Boolean).join(', ');

export const createLockTable = (body, nodeProblem) => createResourceTable(body, nodeProblem, 'lock',
  { holder: 'Holder', held: 'Held for', queue: 'Waiting', vacant: 'free' },
  (l) => l.holders[0], describeLock, (l) => l.queue_length);

export const createElectionTable = (body, nodeProblem) => createResourceTable(body, nodeProblem, 'election',
  { holder: 'Leader', held: 'Leading for', queue: 'Standing by', vacant: 'no leader' },
  (e) => e.leader, (_, leader) => leader.value, (e) => e.candidate_count);

// A resource can have several holds, so the key identifies the individual claim.
const clientKey = (h) => [h.kind, h.name, h.owner, h.state, h.token, h.ordinal].join('\n');
const lossKey = (loss) => [loss.kind, loss.name, loss.token, loss.ordinal].join('\n');

/** Renders this sidecar's holds. */
export const createClientTable = (body) => keyedList(body, clientKey, (initial) => {
  const state = cell('State');
  const validFor = numberCell('Valid for');
  const kind = el('span', { class: 'secondary' }, initial.kind === 'election' ? 'election' : '');
  const row = el('tr', {}, el('th', { scope: 'row' }, resourceLink(initial.kind, initial.name), ' ', kind),
    cell('Owner', { class: 'owner-cell' }, ownerElement(initial)),
    cell('Token', { class: 'number' }, initial.token === null ? '' : String(initial.token)), state, validFor);
  return [row, (h) => {
    row.classList.toggle('jeopardy', h.jeopardy);
    setText(state, h.jeopardy ? `in jeopardy: ${describeRenewError(h.reason)}`
      : h.position ? `queued at position ${h.position}` : h.state);
    if (h.valid_for_ms === null) setStaticText(validFor, '');
    else countDown(validFor, h.valid_for_ms, 'expired', true);
  }];
});

/** Renders the holds lost on this sidecar, most recent first. */
export const createLossList = (list) => keyedList(list, lossKey, (loss) => {
  const ago = el('span');
  const item = el('li', { class: loss.reason }, el('span', { class: 'event' }, loss.reason), ' ',
    resourceLink(loss.kind, loss.name), ' ', ownerElement(loss),
    loss.message ? el('span', { class: 'message' }, `“${loss.message}”`) : null,
    el('span', { class: 'secondary details' }, ago, [
      ' ago',
      `token ${loss.token}`,
      loss.renew_error && `could not be renewed: ${describeRenewError(loss.renew_error)}`,
    ].filter(Boolean).join(' · ')));
  return [item, (current) => countUp(ago, current.lost_ago_ms, true)];
});

export const createMemberTable = (body) => keyedList(body, (m) => m.id, (initial) => {
  const name = el('span');
  const selfLabel = el('span', { class: 'secondary' });
  const [role, health, contact] = [cell('Role'), cell('Health'), numberCell('Last contact')];
  const [version, address] = [cell('Version'), cell('Address', { class: 'address' })];
  const row = el('tr', {}, el('th', { scope: 'row' }, name, ' ', selfLabel), role, health, contact, version, address);
  return [row, (m) => {
    row.classList.toggle('unhealthy', m.health !== 'healthy');
    setName(name, m.name || initial.id);
    setText(selfLabel, m.isSelf ? 'this sidecar' : '');
    setText(role, m.isLeader ? `${capitalize(m.role)}, Raft leader` : capitalize(m.role));
    setText(health, m.health);
    const lastContact = m.last_contact_ms === null ? 'unknown' : `${formatPreciseDuration(m.last_contact_ms)} ago`;
    setText(contact, m.isSelf ? '' : lastContact);
    setText(version, m.version ?? '');
    setName(address, [m.address, m.zone && `zone ${m.zone}`].filter(Boolean).join(', '));
  }];
});
