// Package simnet provides an in-memory network with fault injection, for tests that run in fake time.
//
// A [Net] connects named hosts. [Net.Host] returns one host's view of it, with the Listen and Dial methods that the
// peer port needs. Faults apply to directed links, so partitions can be asymmetric. Connections react to faults as
// TCP does:
//   - Data sent over a cut link is retransmitted with exponential backoff.
//   - A close is delivered only over a working link.
//   - A dial over a cut link hangs until its context is done.
//   - A host that has lost power sends nothing, not even a reset.
//
// The package uses no sockets and blocks only on channels, timers and net.Pipe, as a testing/synctest bubble
// requires. Create and close the Net inside the bubble.
package simnet
