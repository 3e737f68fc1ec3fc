// The Cluster view: the members, and the clients of this sidecar.

import { getJSON } from './api.js';
import { cluster } from './cluster.js';
import {
  byID, countDown, countUp, el, keyedList, numberDuplicates, ownerElement, setBadge, setName, setStaticText, setText,
  setVisible,
} from './dom.js';
import { capitalize, describeRenewError, formatNumber, formatPreciseDuration, pluralize } from './format.js';
import { resourceLink } from './route.js';
import { cell } from './tables.js';

const maxDots = 24;
const maxClients = 100;
const roleOrder = ['voter', 'non-voter', 'proxy'];
const healthSeverities = { healthy: 'good', unreachable: 'bad' };

let clientsInJeopardy = 0;

/**
 * Renders the members. While the cluster status cannot be loaded, `ownHealth` is the health to show for the page's own
 * sidecar, and the health of the others is unknown.
 */
export function renderMembers(ownHealth = '') {
  const { node, members, raft_leader: leader } = cluster;
  const health = (m) => {
    if (ownHealth) return m.id === node.id ? ownHealth : 'unknown';
    if (m.healthy === null) return 'unknown';
    return m.healthy ? 'healthy' : 'unreachable';
  };
  const rows = members.map((m) =>
    ({ ...m, isSelf: m.id === node.id, isLeader: m.id === leader?.id, health: health(m) }));
  rows.sort((a, b) => roleOrder.indexOf(a.role) - roleOrder.indexOf(b.role) || a.name.localeCompare(b.name));
  renderMemberRows(rows);
  setText(byID('cluster-name'), cluster.name ?? 'not set');
  setText(byID('cluster-term'), cluster.term);
  setText(byID('cluster-log'), node.role === 'proxy' ? 'none on a proxy'
    : `committed ${cluster.commit_index}, applied here ${cluster.applied_index}`);
  // There can be hundreds of proxies, so only unreachable ones get a dot.
  renderDots(rows.filter((m) => m.role !== 'proxy' || m.health === 'unreachable').slice(0, maxDots));
  const unreachable = rows.filter((m) => m.health === 'unreachable').length;
  setText(byID('cluster-count'), (listsAllMembers() ? '' : 'at least ') + pluralize(rows.length, 'node')
    + (unreachable ? `, ${unreachable} unreachable` : ''));
  byID('cluster-count').classList.toggle('bad', unreachable > 0);
}

/** Reports whether the member list is complete. Without a Raft leader, it may omit proxies. */
const listsAllMembers = () => cluster.raft_leader !== null;

/** Summarizes the cluster for the navigation. */
export const summarizeCluster = () => ({
  count: cluster.members.length,
  complete: listsAllMembers(),
  alerts: [
    { count: cluster.members.filter((m) => m.healthy === false).length, label: 'unreachable', severity: 'bad' },
    { count: clientsInJeopardy, label: 'in jeopardy', severity: 'bad' },
  ],
});

export async function refreshClients() {
  const { body } = await getJSON('v1/clients', { page_size: maxClients });
  clientsInJeopardy = body.in_jeopardy;
  renderClients(numberDuplicates(body.clients, clientIdentity));
  setText(byID('clients-count'), [
    formatNumber(body.total),
    body.in_jeopardy && `${formatNumber(body.in_jeopardy)} in jeopardy`,
    body.total > body.clients.length && `the first ${body.clients.length} shown`,
  ].filter(Boolean).join(', '));
  byID('clients-count').classList.toggle('bad', body.in_jeopardy > 0);
  setVisible(byID('clients-none'), body.clients.length === 0);
  setVisible(byID('client-rows').parentElement, body.clients.length > 0);
  const losses = body.lost.filter((loss) => loss.reason !== 'transferred'); // a planned transfer is not a loss
  renderLosses(numberDuplicates(losses, lossIdentity));
  setVisible(byID('clients-losses'), losses.length > 0);
}

const renderDots = keyedList(byID('dots'), (m) => m.id, () => {
  const [name, note] = [el('span'), el('span', { class: 'secondary' })];
  const dot = el('li', {}, name, ' ', note);
  return [dot, (m) => {
    dot.dataset.health = m.health;
    setText(name, m.name || m.id);
    setText(note, m.health !== 'healthy' ? m.health : m.isLeader ? 'Raft leader' : m.role === 'voter' ? '' : m.role);
  }];
});

// A resource can have several holds, so these identify the individual claim.
const clientIdentity = (h) => [h.kind, h.name, h.owner, h.state, h.token].join('\n');
const lossIdentity = (loss) => [loss.kind, loss.name, loss.token].join('\n');

/** Renders this sidecar's holds. */
const renderClients = keyedList(byID('client-rows'), (h) => `${clientIdentity(h)}\n${h.ordinal}`, (initial) => {
  const state = cell('State');
  const validFor = cell('Valid for', { class: 'number' });
  const kind = el('span', { class: 'secondary' }, initial.kind === 'election' ? 'election' : '');
  const row = el('tr', {}, el('th', { scope: 'row' }, resourceLink(initial.kind, initial.name), ' ', kind),
    cell('Owner', { class: 'primary' }, ownerElement(initial)), state, validFor);
  return [row, (h) => {
    row.classList.toggle('jeopardy', h.jeopardy);
    setText(state, h.jeopardy ? `in jeopardy: ${describeRenewError(h.reason)}`
      : h.position ? `queued at position ${h.position}` : h.silent ? `${h.state}, but silent` : h.state);
    if (h.valid_for_ms === null) setStaticText(validFor, '');
    else countDown(validFor, h.valid_for_ms, { doneLabel: 'expired', localTime: true });
  }];
});

/** Renders the holds lost on this sidecar, most recent first. */
const renderLosses = keyedList(byID('clients-lost'), (loss) => `${lossIdentity(loss)}\n${loss.ordinal}`, (loss) => {
  const ago = el('span');
  const item = el('li', { class: loss.reason }, el('span', { class: 'event' }, loss.reason), ' ',
    resourceLink(loss.kind, loss.name), ' ', ownerElement(loss),
    loss.message ? el('span', { class: 'message' }, `“${loss.message}”`) : null,
    el('span', { class: 'secondary details' }, ago, [
      ' ago',
      loss.renew_error && `could not be renewed: ${describeRenewError(loss.renew_error)}`,
    ].filter(Boolean).join(' · ')));
  return [item, (current) => countUp(ago, current.lost_ago_ms, { localTime: true })];
});

const renderMemberRows = keyedList(byID('member-rows'), (m) => m.id, (initial) => {
  const name = el('span');
  const selfLabel = el('span', { class: 'secondary' });
  const [role, health, contact] = [cell('Role'), el('span'), cell('Last contact')];
  const [version, address] = [cell('Version'), cell('Address', { class: 'address' })];
  const row = el('tr', {}, el('th', { scope: 'row' }, name, ' ', selfLabel), role, cell('Health', {}, health),
    contact, version, address);
  return [row, (m) => {
    row.classList.toggle('unhealthy', m.health !== 'healthy');
    setName(name, m.name || initial.id);
    setText(selfLabel, m.isSelf ? 'this sidecar' : '');
    setText(role, m.isLeader ? `${capitalize(m.role)}, Raft leader` : capitalize(m.role));
    setBadge(health, m.health, healthSeverities[m.health]);
    const lastContact = m.last_contact_ms === null ? 'unknown' : `${formatPreciseDuration(m.last_contact_ms)} ago`;
    setText(contact, m.isSelf ? '' : lastContact);
    setText(version, m.version ?? '');
    setName(address, [m.address, m.zone && `zone ${m.zone}`].filter(Boolean).join(', '));
  }];
});
