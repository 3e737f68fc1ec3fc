// Package bootstrap turns N fresh nodes into exactly one cluster, without a coordinator. Nodes may start in any
// order, crash, restart, and discover each other late. They must never bootstrap two clusters, because both would
// grant the same locks (split brain).
//
// # Addresses
//
//   - A node's candidates are the addresses that it knows first-hand: its discovery results, its own address, and the
//     addresses of nodes that have contacted it.
//   - A fresh node that may only join (Config.JoinOnly) and whose discovery has succeeded does not become a candidate
//     by contacting a node, so any number of them can wait. Its other candidates still enter that node's union. The
//     safety argument needs a caller to be recorded only if it can propose a list.
//   - A node's union consists of its own candidates and those of every node that it has received a status from. It
//     does not forward the candidates of others; otherwise an address could keep circulating after its node is gone.
//   - Discovery runs repeatedly, and an address that drops out of the results is retained for AddressTTL. Unions
//     therefore rarely shrink during bootstrap.
//   - A node does not need to reach itself. Each probe includes the address that was dialed, so a node learns which
//     addresses route to it.
//   - A node whose discovery has failed or not yet completed reports that its candidates may be incomplete. A node
//     that receives such a report does not propose a member list, but may still follow another node's list or join a
//     cluster.
//
// # Permission
//
// Fresh nodes cannot tell a first start from the loss of all disks, so a node with Config.NeedsInit acts and presents
// itself as one that may only join, unless it holds an operator's permission. Nodes of any release therefore never list it.
//
//   - [Bootstrapper.Init] gives the permission to a node, which passes it on in its probes and responses. The receivers
//     do not pass it on, or it could circulate for ever. No other node gives it, whatever its settings.
//   - The permission is in memory only, lapses after InitTTL, and ends when the node finds or creates a cluster. It
//     therefore cannot create a second cluster later.
//   - A node with Config.DefersToInit needs no permission, but proposes no list while another node waits for it. That node
//     expects persistent data, and would join the empty cluster.
//   - The permission only decides who takes part. The rules below make sure that there is one cluster, however many
//     nodes give it. A node that gains or loses it restarts the StabilityWindow.
//
// # Promises
//
// A promise is a node's durable vote for a list of initial members.
//
//   - A node proposes a list only if every address in its union is reachable and reports the same union, cluster size
//     and number of voters. Each of those nodes must be fresh or have promised the same list. These conditions must
//     hold unchanged for StabilityWindow, and a discovery lookup must start and finish within that time.
//   - The list consists of the N lowest node IDs found, and the lowest of those become voters. Only nodes on the list
//     promise it. A node that may only join an existing cluster (Config.JoinOnly) is never listed.
//   - A promise is persisted before it is revealed to any other node, and it never changes. While a node is
//     persisting its promise, it counts as neither fresh nor promised.
//   - A node retracts its promise only if another node on the list has joined a different cluster without making
//     the same promise. That other node will never promise the list, so the list can never become a cluster. This
//     rule makes it safe for a node without a promise to join an existing cluster even if it appears on someone's
//     list.
//   - Once one node has promised a list, the other listed nodes may adopt that promise without agreeing on the
//     union. Otherwise a node that arrives or leaves at that moment could block the first promise forever. A node
//     adopts a promise only if it sees no other promise or cluster, and every listed node is present and is either
//     fresh or has promised the same list.
//   - Bootstrap is complete when every listed node has reported the same promise. All nodes derive the same cluster
//     ID from the list.
//   - A node without a promise that finds exactly one existing cluster after probing all of its addresses joins that
//     cluster. Until it is admitted, it takes no part in bootstrap and directs other nodes to the cluster. A node
//     that finds two clusters reports the conflict and waits.
//
// # Safety
//
// A node proposes a list only if its union is closed (every node in it reports the same union), is complete, and
// contains only fresh nodes. Suppose that there are two lists.
//
// If some node is in both unions, it reported one before the other. Unions grow, so the later union contains the
// nodes of the earlier list. The proposer of the later list would have found them promised, persisting a promise, or
// unreachable, and would have waited. Nor can both lists arise at the same time, because a node records the content
// of a probe before it responds "fresh", and makes its own decision under the same mutex.
//
// The two unions must therefore be disjoint: for StabilityWindow there were two sets of at least N nodes, and discovery
// succeeded on all of them without returning a node outside their own set. Each of the following conditions rules that
// out:
//
//   - For any N, there is one node, running or not, that every other node reaches through discovery, directly or
//     transitively, whenever discovery succeeds. Every closed and complete union then contains that node. A single
//     address that all nodes discover is sufficient, as is the full node list in every configuration. Sets of N nodes
//     that stay disjoint for longer than StabilityWindow are in effect configured as two clusters. A cluster that is
//     entirely down can be detected only by its addresses: if discovery does not return them, N fresh nodes cannot
//     know that it exists.
//   - N is greater than half of all node IDs that ever start, where a wiped node counts as a new one. Any two lists
//     then share a node. That node promises only one of them, and a cluster needs the promise of every listed node.
//     This holds regardless of what discovery returns and what nodes lose in a crash. If no cluster can be
//     bootstrapped, a *ConflictError explains why.
//
// The tests in schedule_test.go and ten_nodes_test.go check both conditions with randomized schedules.
//
// # Pacing
//
// In a union of more than SmallUnionSize addresses, only the node with the lowest ID, the pacer, keeps probing all of
// them. The others probe only the pacer, which thereby learns their candidates. They run a round of their own when the
// pacer fails, finds a cluster or promises a list that includes them, and at least every 10 s.
//
// The pacer has no authority, and nodes need not agree on it. A node still proposes, adopts or joins only after a
// complete round of its own, and time spent following does not count toward StabilityWindow. A node that has promised,
// or has heard from one that is not fresh, follows for no longer than MaxProbeInterval, as in a small union.
//
// # Existing clusters
//
// Discovery may drop a running cluster and return only N new nodes, which would then find each other but no address
// of the cluster. To prevent a second bootstrap, the cluster's members look for new nodes at least once per half
// StabilityWindow, and so does every node during the first minute after it is admitted. This also protects a newly
// bootstrapped cluster, in which the one node that all others discover might restart and forget its peers.
//
// When a member probes a new node, its address becomes one of that node's candidates. New nodes must agree for
// StabilityWindow before the first of them promises, so the cluster will have probed one of them by then. If some
// nodes have promised anyway, a listed node that has not yet promised joins the cluster, and the others then
// retract their promises. The test in running_cluster_test.go checks this with randomized schedules. The mechanism
// does not help if the cluster and the new nodes cannot reach each other, or if the cluster's lookups are older
// than StabilityWindow.
//
// A [Bootstrapper] needs a [Prober] to query other nodes and a [Store] to persist its decisions.
package bootstrap
