// The tables: one row for each lock, election, hold and member.

import { breakable, countDown, countUp, el, keyed, ownerOf, setName, still, text } from './dom.js';
import { capital, doubt, duration, fine } from './words.js';

/** Returns a link that opens a resource's detail panel. app.js handles the click. */
export const link = (kind, name) => el('a', { href: `?${new URLSearchParams({ [kind]: name })}`, 'data-open': kind, 'data-name': name }, ...breakable(name));

const cell = (label, attributes = {}, ...children) => el('td', { 'data-label': label, ...attributes }, ...children);
const number = (label) => cell(label, { class: 'number' });

/**
 * Shows the remaining TTL as a number and a bar. Renewal is due after a third of the TTL, so at half, one was
 * missed.
 */
export function timeLeft() {
  const words = el('span');
  const bar = el('progress', { max: 1, 'aria-hidden': 'true' });
  const update = (holder) => {
    bar.hidden = !holder || Boolean(holder.ended);
    if (!holder) return still(words, '');
    if (holder.ended) return countDown(words, holder.expires_in_ms);
    const whole = holder.expires_in_ms + holder.last_renewed_ago_ms;
    bar.value = whole ? holder.expires_in_ms / whole : 0;
    bar.classList.toggle('low', bar.value < 0.5);
    return countDown(words, holder.expires_in_ms);
  };
  return { nodes: [words, bar], update };
}

/** Returns a one-word note about an unusual holder, or ''. */
export const remark = (holder) => holder?.ended ?? '';

/** Renders lock or election rows, which differ in where the holder and the extra details come from. */
function names(body, missing, kind, labels, holderOf, more, waiting) {
  return keyed(body, (n) => n.name, (first) => {
    const owner = el('span', { class: 'owner' });
    const also = el('span', { class: 'also' });
    const tag = el('span', { class: 'tag' });
    const token = number('Token');
    const held = number(labels.held);
    const left = timeLeft();
    const queue = number(labels.queue);
    const row = el('tr', {}, el('th', { scope: 'row' }, link(kind, first.name)), cell(labels.holder, { class: 'who' }, owner, ' ', also, ' ', tag),
      token, held, cell('Time left', { class: 'number left' }, ...left.nodes), queue);
    return [row, (n) => {
      const holder = holderOf(n);
      row.classList.toggle('free', !holder);
      setName(owner, holder ? holder.owner : labels.nobody);
      setName(also, holder ? more(n, holder) : '');
      text(tag, remark(holder) || (holder && missing(holder.via_node) ? `${holder.via_node} ${missing(holder.via_node)}` : ''));
      text(token, holder ? String(holder.token) : '');
      if (holder) countUp(held, holder.held_ms, true);
      else still(held, '');
      left.update(holder);
      text(queue, waiting(n) ? String(waiting(n)) : '');
      queue.classList.toggle('some', waiting(n) > 0);
    }];
  });
}

export const lockTable = (body, missing) => names(body, missing, 'lock', { holder: 'Holder', held: 'Held for', queue: 'Waiting', nobody: 'free' },
  (l) => l.holders[0],
  (l) => [l.holder_count > 1 ? `and ${l.holder_count - 1} more` : '', l.limit === null ? 'shared' : l.limit > 1 ? `limit ${l.limit}` : ''].filter(Boolean).join(', '),
  (l) => l.queue_length);

export const electionTable = (body, missing) => names(body, missing, 'election', { holder: 'Leader', held: 'Leading for', queue: 'Standing by', nobody: 'no leader' },
  (e) => e.leader, (_, leader) => leader.value, (e) => e.candidate_count);

/** Renders this sidecar's holds. A resource can have several, so the key identifies the individual claim. */
export const keptTable = (body) => keyed(body, (h) => [h.kind, h.name, h.owner, h.state, h.token, h.nth].join('\n'), (first) => {
  const state = cell('State');
  const safe = number('Valid for');
  const row = el('tr', {}, el('th', { scope: 'row' }, link(first.kind, first.name), ' ', el('span', { class: 'also' }, first.kind === 'election' ? 'election' : '')),
    cell('Owner', { class: 'who' }, ownerOf(first)),
    cell('Token', { class: 'number' }, first.token === null ? '' : String(first.token)), state, safe);
  return [row, (h) => {
    row.classList.toggle('jeopardy', h.jeopardy);
    text(state, h.jeopardy ? `in jeopardy: ${doubt(h.reason)}` : h.position ? `queued at position ${h.position}` : h.state);
    if (h.valid_for_ms === null) still(safe, '');
    else countDown(safe, h.valid_for_ms, 'over', true);
  }];
});

/** Renders the holds lost on this sidecar, most recent first. */
export const lostList = (list) => keyed(list, (l) => [l.kind, l.name, l.token, l.nth].join('\n'), (l) => {
  const ago = el('span');
  const line = el('li', { class: l.reason }, el('span', { class: 'event' }, l.reason), ' ', link(l.kind, l.name), ' ', ownerOf(l),
    l.why ? el('span', { class: 'why' }, `“${l.why}”`) : null,
    el('span', { class: 'also more' }, ago, [' ago', `token ${l.token}`, l.not_renewed && `could not be renewed: ${doubt(l.not_renewed)}`].filter(Boolean).join(' · ')));
  return [line, (now) => countUp(ago, now.lost_ago_ms, true)];
});

export const memberTable = (body) => keyed(body, (m) => m.id, (first) => {
  const name = el('span');
  const here = el('span', { class: 'also' });
  const [role, health, contact] = [cell('Role'), cell('Health'), number('Last contact')];
  const [version, where] = [cell('Version'), cell('Address', { class: 'address' })];
  const row = el('tr', {}, el('th', { scope: 'row' }, name, ' ', here), role, health, contact, version, where);
  return [row, (m) => {
    row.classList.toggle('away', m.health !== 'healthy');
    setName(name, m.name || first.id);
    text(here, m.here ? 'this sidecar' : '');
    text(role, m.leads ? `${capital(m.role)}, Raft leader` : capital(m.role));
    text(health, m.health);
    text(contact, m.here ? '' : m.last_contact_ms === null ? 'unknown' : `${m.last_contact_ms < 10000 ? fine(m.last_contact_ms) : duration(m.last_contact_ms)} ago`);
    text(version, m.version ?? '');
    setName(where, [m.address, m.zone && `zone ${m.zone}`].filter(Boolean).join(', '));
  }];
});
