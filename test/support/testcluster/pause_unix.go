//go:build unix

package testcluster

import "syscall"

// Pause suspends the process with SIGSTOP. The kernel still accepts connections for it.
func (n *Node) Pause() {
	n.t.Helper()
	n.mu.Lock()
	n.paused = true
	n.mu.Unlock()
	n.Signal(syscall.SIGSTOP)
	if err := WaitUntilSuspended(n.lastProcess().cmd.Process.Pid); err != nil {
		n.t.Fatalf("pause %s: %v", n.Name, err)
	}
}

// Resume resumes a paused process with SIGCONT.
func (n *Node) Resume() {
	n.t.Helper()
	n.Signal(syscall.SIGCONT)
	n.mu.Lock()
	n.paused = false
	n.mu.Unlock()
}
