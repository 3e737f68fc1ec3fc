// Package bootstrap lets N fresh nodes become one group, once. No node is in charge. Nodes start in
// any order, crash, come back, and find each other late. They must never form two groups,
// because both would grant the same lock.
//
// # Addresses
//
//   - The candidates of a node are the addresses that it knows first-hand: the answers of its
//     discovery, its own address, and the addresses of nodes that contacted it.
//   - Its union is its candidates and the candidates of every node that it has heard from. A
//     node does not pass on the candidates of others. Otherwise an address could circulate
//     after its node is gone.
//   - Discovery repeats. An address that is missing in an answer is kept for ForgetAfter. So
//     unions hardly ever shrink while a group forms.
//   - A node need not reach itself. Each probe names the address that it has dialed, so a node knows which
//     addresses lead others to it.
//   - A node whose discovery has a fault, or no answer yet, reports that its candidates may be
//     incomplete. A node that hears this draws up no list. It may still follow a list or join a
//     group.
//
// # Promises
//
//   - A node draws up a list only if every address of its union is reachable, and reports the
//     same union, cluster size and number of voters. Each node there must be fresh, or have
//     promised this very list. All of this must stay unchanged for StableFor, and a lookup must
//     begin and end in that time.
//   - The list is the N lowest node IDs found there, and the lowest of them vote. Only nodes on
//     the list promise it. A node that waits for an existing group is on no list, and delays
//     none.
//   - A promise is stored before any other node hears of it, and it never changes. While a node
//     stores its promise, it counts as neither fresh nor promised.
//   - A node drops its promise only if another node on the list belongs to another group, without the
//     same promise. The other node never promises the list, so the list never becomes a group.
//     Likewise, a node without a promise joins a group although a list names it.
//   - After the first promise, the other nodes on the list follow it. They need not agree on
//     the union any more. They follow only if they see no other promise and no other group, and
//     if every node on the list is present, and fresh or bound to this list. Otherwise a node
//     that arrives or leaves between two promises would block the first one forever.
//   - The group is formed when every node on the list has reported the same promise. All nodes
//     derive the same cluster ID from the list.
//   - A node without a promise that finds exactly one formed group, after it has asked all its
//     addresses, joins that group. Until the group has taken it in, it is no founder, and it
//     leads other nodes to the group. A node that finds two groups waits, and reports that.
//
// # Why there is one group
//
// A node draws up a list only if its union is closed (every node in it reports the same union)
// and complete, and every node in it is fresh. Assume that there are two lists.
//
// If one node is in both unions, it reported one of them before the other. Unions grow, so the
// later union contains the nodes of the earlier list. The node that drew up the later list
// found them promised, storing a promise, or unreachable, and waited. Both lists cannot arise
// at the same time either: a node records what a probe says before it answers "fresh", and it
// decides under the same lock.
//
// So the unions have no node in common. For StableFor there were two sets of at least N nodes,
// and discovery, without a fault, led from neither set to any other node. This cannot happen in
// two cases:
//
//   - For any N: there is one node, running or not, to which discovery leads from every other
//     node, in one or more steps, wherever it has no fault. Each closed and complete union then
//     contains that node. One address that all nodes find is enough, and so is the whole list
//     in each configuration. Sets of N nodes that stay apart for longer than StableFor are two
//     groups by configuration. And a group that is completely down is found only by its
//     addresses: if discovery does not return them, N fresh nodes do not know of it.
//   - For N greater than half of all identities that ever start (a wiped node is a new one):
//     two lists then have a node in common. It promises only one of them, and a group needs the
//     promise of every node on its list. This holds whatever discovery returns and whatever
//     nodes forget in a crash. If no group can form, *ConflictError says why.
//
// The tests in schedule_test.go and ten_test.go check both cases with random histories.
//
// # Beside a running group
//
// Discovery may forget a running group, and lead all nodes only to N new ones. These find each other,
// and no address of the group. So the members of the group, and for a minute all nodes that it has taken
// in, look for new nodes, at least once in each half of StableFor. This also protects a group that has
// just formed: a node that all others find may restart at that moment, and then knows nobody.
//
// A probe makes the group's address a candidate of the probed node. The candidates must agree for
// StableFor before the first promise, so the group has probed one of them by then. If some have
// promised nevertheless, one that has not joins the group, and the others drop their promises. The test
// in running_test.go checks this with random histories. It cannot help if the group and the new nodes
// do not reach each other, or if the group's lookups are older than StableFor.
//
// A Founder needs a [Prober], to ask other nodes, and a [Keeper], to store its decisions.
package bootstrap
