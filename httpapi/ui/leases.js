// Leases. The API lists them without their IDs, which are secret.

import { el, keyedList, setName, setText } from './dom.js';
import { formatDuration, formatNumber } from './format.js';
import { resourceLink } from './route.js';
import { cell, createTTLIndicator } from './tables.js';

const maxShownClaims = 5;

/** Adds the `claims`, `names` and `key` of a lease. Leases that look alike have the same key. */
export function toLeaseItem({ locks, elections, waiting, ...lease }) {
  const claims = [
    ...locks.map(({ name }) => ({ name, kind: 'lock', role: '' })),
    ...elections.map(({ name }) => ({ name, kind: 'election', role: 'leader' })),
    ...waiting.map(({ name, kind }) => ({ name, kind, role: kind === 'lock' ? 'waiting' : 'standby' })),
  ];
  const names = claims.map((claim) => claim.name);
  return { ...lease, claims, names, key: `${lease.owner}\n${names[0] ?? ''}` };
}

export function createLeaseRow() {
  const owner = el('th', { scope: 'row', class: 'owner' });
  const [claims, note] = [el('div'), el('span', { class: 'secondary' })];
  const [type, ttl] = [cell('Type'), cell('TTL', { class: 'number' })];
  const timeLeft = createTTLIndicator();
  const renderClaims = keyedList(claims, (claim) => `${claim.name}\n${claim.kind}`, ({ kind, name }) => {
    const role = el('span', { class: 'secondary' });
    return [el('div', {}, resourceLink(kind, name), ' ', role), (claim) => setText(role, claim.role)];
  });
  const row = el('tr', {}, owner, cell('Locks and elections', { class: 'primary' }, claims, note), type, ttl,
    cell('Time left', { class: 'number time-left' }, ...timeLeft.nodes));
  return [row, (lease) => {
    const omitted = lease.claims.length - maxShownClaims;
    setName(owner, lease.owner);
    renderClaims(lease.claims.slice(0, maxShownClaims));
    setText(note, omitted > 0 ? `and ${formatNumber(omitted)} more` : lease.claims.length ? '' : 'none');
    setText(type, lease.explicit ? 'explicit' : 'implicit');
    setText(ttl, formatDuration(lease.ttl_ms));
    // The TTL of a request that waits for a lock starts only when it is granted.
    const queued = !lease.explicit && lease.claims[0]?.role === 'waiting';
    timeLeft.update(queued ? null : { ...lease, last_renewed_ago_ms: lease.ttl_ms - lease.expires_in_ms },
      lease.receivedAt);
  }];
}
