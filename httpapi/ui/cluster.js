// The cluster as this sidecar sees it.

import { getJSON } from './api.js';

/** The latest response of /v1/cluster, or null before the first one. */
export let cluster = null;

let pending = null;

/** Updates `cluster`. Concurrent calls share one request. */
export function refreshCluster() {
  pending ??= getJSON('v1/cluster').then(({ body }) => {
    // Reload after an upgrade, because this page was served by a different release.
    if (cluster && cluster.node.version !== body.node.version) location.reload();
    cluster = body;
  }).finally(() => { pending = null; });
  return pending;
}

/** Returns the parameters for a read. Local reads work without a quorum, but a proxy has no replica to serve them. */
export async function readOptions() {
  if (!cluster) await refreshCluster();
  return { consistency: cluster.node.role === 'proxy' ? '' : 'local' };
}

/** Describes what is wrong with the named node, or returns '' if it may be healthy. Holders on that node may be dead. */
export function nodeProblem(name) {
  const matches = (cluster?.members ?? []).filter((m) => m.name === name);
  if (!name || matches.some((m) => m.healthy !== false)) return '';
  if (matches.length) return 'is unreachable';
  return cluster?.raft_leader ? 'has left the cluster' : ''; // without a Raft leader, the list may omit proxies
}
