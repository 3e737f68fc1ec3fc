// Human-readable formatting. Nothing here touches the DOM.

export const plural = (n, one, many = `${one}s`) => `${n} ${n === 1 ? one : many}`;

export const capital = (s) => s.charAt(0).toUpperCase() + s.slice(1);

/**
 * Formats a duration with its two largest units, such as 8m 12s. It rounds down so that remaining time is never
 * overstated.
 */
export function duration(ms) {
  const s = Math.floor(Math.max(0, ms) / 1000);
  if (s < 60) return `${s}s`;
  if (s < 3600) return `${Math.floor(s / 60)}m ${pad(s % 60)}s`;
  if (s < 86400) return `${Math.floor(s / 3600)}h ${pad(Math.floor(s / 60) % 60)}m`;
  return `${Math.floor(s / 86400)}d ${pad(Math.floor(s / 3600) % 24)}h`;
}

const pad = (n) => String(n).padStart(2, '0');

/** Like duration, but with subsecond precision for short durations. */
export const fine = (ms) => (ms < 1000 ? `${ms}ms` : ms < 10000 ? `${(Math.floor(ms / 100) / 10).toFixed(1)}s` : duration(ms));

/** Formats an RFC 3339 timestamp as a time of day, adding the date unless it is today. */
export function timeOfDay(at) {
  const t = new Date(at);
  const time = t.toLocaleTimeString('en-GB');
  return t.toDateString() === new Date().toDateString() ? time : `${t.toLocaleDateString('sv-SE')} ${time}`;
}

const places = { lock: 'v1/locks', election: 'v1/elections' };
export const pathOf = ({ kind, name }) => `${places[kind]}/${encodeURIComponent(name)}`;

/** Returns the holders of a lock or the leader of an election. */
export const holdersOf = (item) => item.holders ?? (item.leader ? [item.leader] : []);

/** Returns a predicate that matches texts containing any word of the search. */
export function finder(search) {
  const wanted = search.toLowerCase().split(/\s+/).filter(Boolean);
  return (...texts) => wanted.length === 0 || texts.some((t) => wanted.some((w) => t.toLowerCase().includes(w)));
}

/**
 * Returns an owner's host and a command that kills it, or null unless `sidelock run` or the Go client generated the
 * name.
 */
export function processOf(owner) {
  const [, host, pid] = /^([A-Za-z0-9][\w.-]*):([2-9]|[1-9]\d{1,6})$/.exec(owner) ?? [];
  return pid ? { host, command: `kill -9 ${pid}` } : null;
}

const ends = new Set(['released', 'expired', 'disconnected', 'forced']);

/** Reports whether an event ends a grant. */
export const isEnd = (event) => ends.has(event);

/** Describes the state of a job's latest round and when the next one is due. */
export function lastRound(r) {
  const how = r.state === 'failed' ? `failed with exit code ${r.exit}` : r.state === 'lost' ? 'started but did not finish' : r.state === 'done' ? 'is done' : 'is running';
  const due = r.next_at && Date.parse(r.next_at) < Date.now() ? 'is overdue' : r.next_at && `is due at ${timeOfDay(r.next_at)}`;
  return `Round ${r.name} ${how}: ${r.owner}, ${timeOfDay(r.began_at)}, ${fine(r.took_ms)}${due ? `. The next one ${due}` : ''}`;
}

const doubts = {
  no_leader: 'there is no Raft leader',
  no_quorum: 'there is no quorum',
  outcome_unknown: 'no response was received',
};

/** Describes why a renewal failed, falling back to the error code. */
export const doubt = (code) => doubts[code] ?? code;

/** Reports whether the cluster can grant and renew. If it cannot, cluster time is stopped. */
export const renews = (cluster) => cluster.raft_leader !== null && cluster.failure_tolerance >= 0;

const moods = { healthy: 'good', at_risk: 'warn', full: 'bad', stopped: 'bad' };

/** Returns the cluster's health as `sidelock status` prints it: {mood, headline, because}. */
export function verdict({ health }) {
  return { mood: moods[health.state], headline: capital(health.says), because: [...health.causes, ...health.notes].join('. ') };
}

/** Describes the changes between two /v1/cluster responses: [{words, bad}]. */
export function changes(before, now) {
  const called = (m) => m.name || m.id;
  const was = new Map(before.members.map((m) => [m.id, m]));
  const is = new Set(now.members.map((m) => m.id));
  const found = before.members.filter((m) => !is.has(m.id)).map((m) => ({ words: `${called(m)} left` }));
  for (const m of now.members) {
    const old = was.get(m.id);
    if (!old) found.push({ words: `${called(m)} joined as ${m.role}` });
    else if (old.role !== m.role) found.push({ words: `${called(m)} is now ${m.role}, was ${old.role}` });
    if (old && old.healthy !== m.healthy) found.push(m.healthy ? { words: `${called(m)} is reachable again` } : { words: `${called(m)} is unreachable`, bad: true });
  }
  const leader = now.raft_leader;
  if (!leader && before.raft_leader) found.push({ words: 'There is no Raft leader', bad: true });
  if (leader && leader.id !== before.raft_leader?.id) found.push({ words: `${called(leader)} is the Raft leader` });
  return found;
}

/** Splits a name after each separator, where a line may wrap. */
export const parts = (name) => name.split(/(?<=[._:@/,=-])(?=[^._:@/,=-])/);
