// Package discover finds the addresses of possible peers. It looks up the items of --join again at
// each call.
//
// It returns addresses and does not know which nodes answer there. The forming agreement
// (internal/bootstrap) and the hello of the peer port check that. But discover must never hide that an
// answer is incomplete: two halves of a set of nodes could then form two groups. So these rules
// apply:
//
//   - A failed lookup is a fault, whatever else was found. Examples are a name that does not exist,
//     a file that is missing or empty, more addresses than the limit, and half an answer (IPv4
//     addresses, but a timeout for IPv6). Without a fault, the answer is complete as far as the
//     sources know.
//   - Each source has its own time limit. A source that hangs does not delay the others.
//   - Answers are sorted and have no duplicates, so that equal answers compare equal.
//
// Begin with [Parse].
package discover
