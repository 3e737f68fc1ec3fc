// Package cli is sidelock's command line. [Main] runs it. It is not for other modules: any release
// may change it.
//
// Each command has a file with a struct of flags and a Run method, and a line in newRoot in app.go,
// which makes a command of cobra from them (flags.go). A flag that the command line does not set
// comes from the environment, else from the configuration file, else from its default.
// An error about a value names the flag and the origin of the value (errors.go). The caller of Main
// passes the functions that run or change a node in [App].
//
// A setting of `serve` is a field of [config.Serve], with its default and help, and a rule in
// serve_validate.go. `serve` and `doctor` apply the same rules. A test compares docs/configuration.md
// with the flags.
//
// Commands that ask a sidecar (list.go, show.go, watch.go, release.go, status.go) connect in connect.go
// and print through output.go. They show an election in the terms of a lock (entry.go). They return errors
// of the client unchanged: errors.go says what to do about them. A command whose Run method takes a
// context ends with the first SIGINT or SIGTERM.
//
// `run` and `elect` wait for a lock or a leadership in hold.go, and run the command under the guard
// in supervisor.go. The guard ends the command and its whole process group before anybody else can get
// the lock. The code that depends on the operating system is in child_*.go and job_*.go.
package cli
