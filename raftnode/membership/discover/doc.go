// Package discover resolves the entries of --join to the addresses of potential peers. Every call repeats the
// lookups.
//
// The package does not know which nodes listen at those addresses; the bootstrap protocol (raftnode/membership/bootstrap) and
// the peer handshake verify that. It must never hide that a result is incomplete, however, because two halves of a
// set of nodes could then bootstrap separate clusters. It therefore follows these rules:
//
//   - A failed lookup is reported as an error, whatever else was found. Examples are a name that does not exist, a
//     missing or empty file, more addresses than the limit, and a partial result (IPv4 addresses, but a timeout for
//     IPv6). A result without errors is complete as far as the sources know.
//   - Each source has its own timeout, so a source that hangs does not delay the others.
//   - Results are sorted and deduplicated, so that equivalent results compare equal.
//
// Use [Parse] to create a [Finder].
package discover
