// Package chaos runs real sidelock processes and injects faults while clients work: it kills,
// pauses, restarts and disconnects them. It is for tests only.
//
// Begin with [Start], which starts a [Group] of processes on loopback. Each [Node] of the group can
// be killed, paused, resumed and restarted, and takes requests over HTTP. [StartLinked] puts a
// proxy on every link between the nodes, so that a test can cut, delay and reset each link
// ([Links]). [StartWire] does the same for the connection from clients to an API. [Node.Hold] and
// [Node.Events] open a [Stream]. [Node.Admin] sends requests as an administrator. Every answer, and
// every frame of a stream, is checked against openapi.yaml. A test's TestMain calls [Main], which
// builds the program once.
//
// The tests that start processes have the build tag e2e. The test files, by subject:
//
//   - One fault, and its effect on locks and queues: killed, paused, restart, drain, minority,
//     refused, links.
//   - One fault, and its effect on streams: application, holds, cut_off, retried, slow, blackhole,
//     forced, long_poll.
//   - Many faults: line (the order of the queue), events (what subscribers get).
//   - Members that come, go, move and are replaced: membership_*.
//   - The transcripts of docs/api.md: docs, transcript.
//   - What clients of each release send: conversation, conversation_repeat.
//   - A random run of everything at once: random, worker, history. The flag -chaos makes it longer.
//   - Locks and values under random faults, checked with Porcupine: linearizability. It also follows -chaos.
//   - Times in docs/decide.md and docs/comparison.md: tables.
//   - Disks that fail, fill up or hang: disk. Programs that are killed at each of their writes:
//     crash_points. Both need strace.
package chaos
