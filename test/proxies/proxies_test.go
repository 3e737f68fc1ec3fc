//go:build e2e && linux

package proxies

import (
	"syscall"
	"testing"
	"time"

	"github.com/sidelock/sidelock/httpapi"
	"github.com/sidelock/sidelock/test/support/testenv"
)

const (
	// longTTL never passes during a test. A lock that is freed was therefore released, however slow the machine is.
	longTTL = 10 * time.Minute
	// shortTTL is for a lock that is meant to expire.
	shortTTL = 10 * time.Second
	// handoverTime is how long the successor may take to get a lock that is free.
	handoverTime = 2 * time.Second
)

// outcome is what a fault must do to each holder's lock. Whatever the outcome, the successor must not get the lock
// while the holder is working.
type outcome struct {
	event      string // the event that terminates the grant in the lock's history
	ttl        time.Duration
	maxSilence time.Duration // 0 selects the client's default
	within     time.Duration // from the end of the fault until the successor has the lock; checked with -timing
}

var (
	// kept means that the holder keeps its lock, finishes its work, and releases the lock itself.
	kept = outcome{event: "released", ttl: longTTL}
	// keptWithShortTTL is for a fault that clients notice only when a renewal is overdue.
	keptWithShortTTL = outcome{event: "released", ttl: 15 * time.Second}
	// freedAtOnce means that the node releases the lock when the connection closes.
	freedAtOnce = outcome{event: "disconnected", ttl: longTTL, within: time.Second}
	// expires means that the node stops renewing the lock, but does not release it.
	expires = outcome{event: "expired", ttl: shortTTL, within: shortTTL + handoverTime}
	// expiresAfterTimeout means that the node keeps renewing the lock until TCP gives up on the connection.
	expiresAfterTimeout = outcome{event: "expired", ttl: shortTTL,
		within: httpapi.DeadClientTimeout + shortTTL + handoverTime}
	// freedBySilence means that only max_silence frees the lock.
	freedBySilence = outcome{event: "client_silent", ttl: shortTTL, maxSilence: shortTTL, within: shortTTL + handoverTime}
)

// testCase injects a fault while each of the clients holds a lock, for which a successor is waiting.
type testCase struct {
	name    string
	path    path
	fault   fault
	want    outcome
	clients []clientKind
}

// quickCases use longTTL, so they also pass on a busy machine. .ci/install installs the programs that they need.
var quickCases = []testCase{
	{"local haproxy restarts", localHAProxy, restartProxy, kept, allClients},
	{"transparent proxy with same port restarts", transparentHAProxy("client"), restartProxy, kept, allClients},
	{"mesh restarts", mesh, restartProxy, kept, allClients},
	{"socat on Unix socket restarts", socatUnix, restartProxy, kept, unixClients},
	{"firewall on loopback resets briefly", loopback, resetBriefly, kept, allClients},
	{"holder on Unix socket crashes", unixSocket, killHolders, freedAtOnce, only(python, javaScript)},
}

// longCases run only with -long.
var longCases = []testCase{
	// A proxy closes its connections, and the clients can reconnect.
	{"local haproxy reloads", localHAProxy, reloadProxy(syscall.SIGUSR2), kept, allClients},
	{"remote haproxy reloads", remoteHAProxy(""), reloadProxy(syscall.SIGUSR2), kept, allClients},
	{"remote haproxy times out", remoteHAProxy("timeout client 2s"), pauseHoldersUntilDetached, kept, only(run)},
	{"nginx stream reloads", nginxStream, reloadProxy(syscall.SIGHUP), kept, allClients},

	// A proxy stays down, so the holders have to stop at their deadlines.
	{"local haproxy stops", localHAProxy, stopProxy, expires, allClients},
	{"haproxy http stops", remoteHAProxy("mode http"), stopProxy, expires, allClients},
	{"haproxy http with forwardfor stops", remoteHAProxy("mode http\noption forwardfor"), stopProxy, expires, allClients},
	{"transparent proxy stops", transparentHAProxy("clientip"), stopProxy, expires, allClients},
	{"transparent proxy with same port stops", transparentHAProxy("client"), stopProxy, expires, allClients},
	{"redirect on loopback stops", loopbackRedirect, stopProxy, expires, allClients},
	{"nginx stream stops", nginxStream, stopProxy, expires, allClients},
	// This configuration cannot carry a pipeline, and only the Go client falls back to plain requests.
	{"nginx http stops", nginxHTTP(""), stopProxy, expires, only(run, curl)},
	{"unbuffered nginx http stops", nginxHTTP(nginxUnbuffered), stopProxy, expires, allClients},
	{"socat stops", socatTCP, stopProxy, expires, allClients},
	{"socat on Unix socket stops", socatUnix, stopProxy, expires, unixClients},
	{"docker-proxy stops", dockerProxy, stopProxy, expires, allClients},
	{"ssh tunnel stops", sshTunnel, stopProxy, expires, allClients},
	{"ssh tunnel with equal ports stops", sshTunnelWithEqualPorts, stopProxy, expires, only(run)},

	// Connections are reset.
	{"firewall with DNAT resets", dnat, resetAtRouter, expires, allClients},
	{"firewall on loopback resets", loopback, resetAtNode, expires, allClients},
	{"client socket is destroyed", loopback, destroySockets("dport"), kept, allClients},
	{"node socket is destroyed", loopback, destroySockets("sport"), kept, allClients},

	// A direct connection releases a lock when it is closed, so nothing else may close it.
	{"node is killed and restarts", loopback, restartNode(syscall.SIGKILL), kept, allClients},
	{"node shuts down and restarts", loopback, restartNode(syscall.SIGTERM), kept, allClients},
	{"node is paused", loopback, pauseNode, keptWithShortTTL, allClients},
	{"holder is paused", loopback, pauseHolders, keptWithShortTTL, pipelineClients},
	{"holder starts a child", loopback, startChildren, kept, libraries},

	// The holder crashes.
	{"holder on loopback crashes", loopback, killIdleHolders, freedAtOnce, libraries},
	{"holder on IPv6 loopback crashes", loopbackIPv6, killIdleHolders, freedAtOnce, libraries},
	{"holder crashes after node restart", loopback, restartNodeAndKillHolders, freedAtOnce, libraries},
	{"supervisor on Unix socket crashes", unixSocket, killHolders, expires, supervisors},
	{"supervisor on loopback crashes", loopback, killIdleHolders, expires, supervisors},
	{"supervisor crashes after node restart", loopback, restartNodeAndKillHolders, expires, supervisors},
	{"remote holder crashes", remote, killHolders, expires, allClients},
	{"holder behind DNAT crashes", dnat, killHolders, expires, allClients},
	{"holder behind haproxy crashes", localHAProxy, killHolders, expires, allClients},

	// The holder's host fails, so nothing closes the connection. A hold stream and elect cannot use max_silence.
	{"remote host fails", remote, failHost, expiresAfterTimeout, allClients},
	{"host behind socat fails", socatTCP, failHost, freedBySilence, only(run, python, javaScript, java)},
}

func TestHold_AnyIntermediary_NeverHasTwoHolders(t *testing.T) {
	cases := quickCases
	if *long {
		cases = append(cases, longCases...)
	}
	for _, c := range cases {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			c.run(t)
		})
	}
}

func (c testCase) run(t *testing.T) {
	l := newLab(t)
	l.startHolders(c.clients, c.path(l), c.want)
	c.fault(l)
	faultEnded := time.Now()
	if c.want.event == kept.event {
		for _, h := range l.holders {
			h.send("finish")
		}
	}
	for _, h := range l.holders {
		l.awaitEvent(h, successorGranted)
	}
	if c.want.within > 0 {
		testenv.CheckDuration(t, "freeing the locks", time.Since(faultEnded), c.want.within)
	}
	for _, h := range l.holders {
		if got := l.terminatingEvent(h); got != c.want.event {
			t.Errorf("%s: the grant was terminated by the event %q, want %q", h.name, got, c.want.event)
		}
	}
}
