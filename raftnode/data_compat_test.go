// This test opens the data directories that earlier releases have written.

package raftnode

import (
	"archive/zip"
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/test/support/recording"
)

// The same state is created twice, under these prefixes: before the snapshot, and in the log that follows it.
const (
	inSnapshot = "snap-"
	inLog      = "log-"
)

// TestDataCompat_EarlierReleases_CanBeOpened opens data directories written by earlier builds and continues to use
// their clusters. Each cluster is stored as a zip file, with a text file that holds the state that its build reported.
func TestDataCompat_EarlierReleases_CanBeOpened(t *testing.T) {
	const root = "testdata/data"
	recording.Update(t, root, func(t *testing.T, dir string) {
		for layout, size := range map[string]int{"single": 1, "voters-and-proxy": 4} {
			for how, end := range map[string]func(*testHost){"stopped": (*testHost).stop, "killed": (*testHost).kill} {
				name := layout + "-" + how
				t.Run(name, func(t *testing.T) { writeArchivedData(t, filepath.Join(dir, name), size, end) })
			}
		}
	})
	recording.ForEach(t, root, "[^0-9]*.zip", checkArchivedData) // the others are of the prerelease
}

// withArchivedLayout makes any node after the third a proxy, and lets a snapshot replace nearly all of the log.
func withArchivedLayout(size int) func(*testCluster) {
	return func(tc *testCluster) {
		tc.tune = func(c *raft.Config) { c.TrailingLogs = 4 }
		if size > 3 {
			withThreeVoters(0)(tc)
		}
	}
}

// checkArchivedData starts a cluster from archived data directories and checks its state.
func checkArchivedData(t *testing.T, file string) {
	want := string(recording.Read(t, strings.TrimSuffix(file, ".zip")+".txt"))
	archive := recording.Read(t, file)
	data, err := zip.NewReader(bytes.NewReader(archive), int64(len(archive)))
	if err != nil {
		t.Fatal(err)
	}
	nodes, err := fs.ReadDir(data, ".")
	if err != nil {
		t.Fatal(err)
	}
	runCluster(t, len(nodes), func(tc *testCluster) {
		if got := tc.dumpState(); got != want {
			tc.t.Fatalf("the state differs.\nMissing:\n%sUnexpected:\n%s", linesNotIn(want, got), linesNotIn(got, want))
		}
		tc.exercisePopulatedState(inSnapshot)
		tc.exercisePopulatedState(inLog)
	}, withArchivedLayout(len(nodes)), func(tc *testCluster) {
		if err := os.CopyFS(tc.root, data); err != nil {
			tc.t.Fatal(err)
		}
	})
}

// linesNotIn returns the lines of text that other does not have.
func linesNotIn(text, other string) string {
	known := slices.Collect(strings.Lines(other))
	isKnown := func(line string) bool { return slices.Contains(known, line) }
	return strings.Join(slices.DeleteFunc(slices.Collect(strings.Lines(text)), isKnown), "")
}

// writeArchivedData populates a cluster and archives its data directories.
func writeArchivedData(t *testing.T, file string, size int, end func(*testHost)) {
	runCluster(t, size, func(tc *testCluster) {
		voters := min(size, 3)
		tc.awaitRoles(time.Minute, voters, 0, size-voters)
		tc.mustDo(&lease.Configure{Settings: &lease.Settings{MaxLeases: 4711, MinTTL: 3 * time.Second}})
		tc.populateState(inSnapshot)
		tc.snapshotAllReplicas()
		tc.populateState(inLog)
		tc.sleep(time.Second) // the followers receive the last entry
		recording.Write(tc.t, file+".txt", []byte(tc.dumpState()))
		all := tc.t.TempDir()
		for _, h := range tc.hosts {
			end(h)
			if err := copyDir(h.dir, filepath.Join(all, h.name)); err != nil {
				tc.t.Fatal(err)
			}
		}
		var archive bytes.Buffer
		w := zip.NewWriter(&archive)
		if err := errors.Join(w.AddFS(os.DirFS(all)), w.Close()); err != nil {
			tc.t.Fatal(err)
		}
		recording.Write(tc.t, file+".zip", archive.Bytes())
	}, withArchivedLayout(size))
}

func (tc *testCluster) snapshotAllReplicas() {
	tc.sleep(500 * time.Millisecond) // the followers apply the last entry
	for _, h := range tc.hosts {
		if instance := h.runningNode().replica.Instance(); instance != nil {
			if err := instance.Raft.Snapshot().Error(); err != nil {
				tc.t.Fatalf("snapshot of %s: %v", h.name, err)
			}
		}
	}
}

// stateScript sends commands whose names and owners all start with a prefix.
type stateScript struct {
	*testCluster
	prefix string
}

type acquireOption = func(*lease.Acquire)

func (s stateScript) lockRequest(name, who string, options ...acquireOption) *lease.Acquire {
	c := lockCommand(s.prefix+name, s.prefix+who, time.Hour, 1)
	for _, change := range options {
		change(&c)
	}
	return &c
}

// acquire acquires a lock or joins its queue, and returns the claim.
func (s stateScript) acquire(name, who string, options ...acquireOption) lease.ClaimRef {
	s.t.Helper()
	s.sleep(time.Millisecond) // gives each claim its own times
	c := s.lockRequest(name, who, options...)
	s.mustDo(c)
	return c.ClaimRef
}

// firstToken returns the token of the first holder of a resource.
func (s stateScript) firstToken(kind lease.ResourceKind, name string) lease.Token {
	s.t.Helper()
	a := s.mustQuery(s.hosts[0], lease.Query{Type: lease.QueryResource, Kind: kind, Name: s.prefix + name})
	if len(a.Resource.Holders) == 0 {
		s.t.Fatalf("%s%s has no holder", s.prefix, name)
	}
	return a.Resource.Holders[0].Token
}

// try sends a command that some feature levels reject.
func (s stateScript) try(c lease.Command) { s.mustSubmit(s.hosts[0], c) }

func (s stateScript) wantRejection(want lease.Code, c lease.Command) {
	s.t.Helper()
	if out := s.mustSubmit(s.hosts[0], c); out.Code != want {
		s.t.Errorf("%+v: %+v, want %s", c, out, want)
	}
}

func (s stateScript) explicitLease() lease.ID {
	return leaseIDFor(lease.ExplicitIDPrefix + s.prefix + "batch")
}

func (s stateScript) ofTeam(c *lease.Acquire) {
	c.HolderLimit, c.APIKeyName, c.APIKeyQuota = 2, s.prefix+"team", 2
}

func asWaiter(c *lease.Acquire) { c.Wait = true }

func asCandidate(c *lease.Acquire) {
	c.Kind, c.Wait, c.ClaimValue = lease.KindElection, true, c.Owner+":80"
}

func forRound(r lease.RoundRequest) acquireOption { return func(c *lease.Acquire) { c.Round = &r } }

// populateState creates every kind of state.
func (tc *testCluster) populateState(prefix string) {
	s := stateScript{tc, prefix}
	s.populateLocks()
	s.populateValues()
	s.populateRounds()
	s.populateElections()
	s.acquire("deploy", "next", asWaiter) // last, because nothing renews a waiter here
	s.acquire("deploy", "last", asWaiter)
}

func (s stateScript) populateLocks() {
	metadata := []lease.MetadataPair{{Key: "build", Value: "17"}, {Key: "zone", Value: "süd"}}
	s.acquire("deploy", "web", func(c *lease.Acquire) { c.Metadata = metadata })
	s.acquire("stream", "piped", func(c *lease.Acquire) { c.IsHold, c.DirectConn = true, true })
	s.acquire("pair.a", "both", func(c *lease.Acquire) { c.ExtraNames = []string{s.prefix + "pair.b"} })
	s.mustDo(&lease.CreateLease{
		Lease:       s.explicitLease(),
		LeaseParams: lease.LeaseParams{Owner: s.prefix + "batch", TTL: time.Hour},
		Metadata:    metadata,
	})
	for _, n := range []string{"1", "2"} {
		s.acquire("pool", "worker"+n, s.ofTeam)
		s.acquire("shared", "reader"+n, func(c *lease.Acquire) { c.HolderLimit = 0 })
		s.acquire("table"+n, "batch", func(c *lease.Acquire) { c.Lease = s.explicitLease() })
	}
	stuck := s.acquire("stuck", "revoked")
	s.mustDo(&lease.ForceRelease{Kind: stuck.Kind, Name: stuck.Name, Token: s.firstToken(stuck.Kind, "stuck"), Message: "hangs"})
	s.mustDo(&lease.Release{ClaimRef: s.acquire("short", "gone")})
}

func (s stateScript) populateValues() {
	s.mustDo(&lease.StoreLockValue{Name: s.prefix + "config", NewLockValue: new("\x00\xffbinary")})
	s.mustDo(&lease.StoreLockValue{Name: s.prefix + "empty", NewLockValue: new("")})
	s.mustDo(&lease.StoreLockValue{Name: s.prefix + "deleted", NewLockValue: new("old")})
	s.mustDo(&lease.StoreLockValue{Name: s.prefix + "deleted"})
	token := s.firstToken(lease.KindLock, "deploy")
	s.mustDo(&lease.StoreLockValue{Name: s.prefix + "deploy", NewLockValue: new("step 1"), Token: token})

	// Level 1 accepts a write and a deletion without a token while the name is held.
	for name, value := range map[string]*string{"overwritten": new("without a token"), "erased": nil} {
		s.mustDo(&lease.StoreLockValue{Name: s.prefix + name, NewLockValue: new("while free")})
		s.acquire(name, name+"-holder")
		s.try(&lease.StoreLockValue{Name: s.prefix + name, NewLockValue: value})
	}
}

func (s stateScript) populateRounds() {
	run := func(name, who string, r lease.RoundRequest, exitCode *uint8) {
		s.mustDo(&lease.Release{ClaimRef: s.acquire(name, who, forRound(r)), ExitCode: exitCode})
	}
	run("nightly", "sunday", lease.RoundRequest{Name: "sunday"}, nil)
	run("nightly", "monday", lease.RoundRequest{Name: "monday", Job: "mail"}, new(uint8(0)))
	tuesday := lease.RoundRequest{Name: "tuesday", Job: "mail", MaxAttempts: 3}
	run("nightly", "tuesday1", tuesday, new(uint8(3)))
	s.acquire("nightly", "tuesday2", forRound(tuesday))

	// Level 1 runs a scheduled round again once it is older than all retained ones.
	start := time.Now().Truncate(time.Hour).Add(-24 * time.Hour)
	hourly := func(n int) lease.RoundRequest {
		due := start.Add(time.Duration(n) * time.Hour)
		return lease.RoundRequest{
			Name:              due.UTC().Format("2006-01-02T15:04Z"),
			Schedule:          "0 * * * *",
			ScheduledAtMicros: due.UnixMicro(),
			NextRunAtMicros:   due.Add(time.Hour).UnixMicro(),
			StartDelay:        2 * time.Second,
		}
	}
	for n := range lease.MaxRetainedRounds + 1 {
		run("hourly", fmt.Sprint("hour", n), hourly(n), new(uint8(0)))
	}
	s.try(s.lockRequest("hourly", "forgotten", forRound(hourly(0))))
}

func (s stateScript) populateElections() {
	s.acquire("leader", "chief", asCandidate)
	s.acquire("leader", "standby", asCandidate)
	s.acquire("leader", "preferred", asCandidate, func(c *lease.Acquire) { c.Priority = 7 })
	s.try(&lease.StoreLockValue{Name: s.prefix + "leader", NewLockValue: new("without a token")})

	s.acquire("moving", "outgoing", asCandidate)
	s.acquire("moving", "incoming", asCandidate)
	s.mustDo(&lease.Transfer{Name: s.prefix + "moving", Token: s.firstToken(lease.KindElection, "moving"), Message: "maintenance"})

	// Level 1 gives a waiting campaign its whole TTL, although no response has told its client of a deadline.
	resigning := s.acquire("orphaned", "resigning", asCandidate)
	s.acquire("orphaned", "unanswered", asCandidate)
	s.mustDo(&lease.Release{ClaimRef: resigning})

	// Level 1 removes a standby on a late disconnect, although it has renewed since.
	renewed := s.acquire("leader", "renewed", asCandidate)
	s.mustDo(&lease.Renew{ClaimRef: renewed})
	n := s.hosts[0].runningNode()
	attempt := lease.NewAcquireAttemptID(n.self.ID, n.dataDir.BootCount(), 1)
	s.mustDo(&lease.Disconnect{AttemptRef: lease.AttemptRef{ClaimRef: renewed, AcquireAttemptID: attempt}})
}

// exercisePopulatedState continues from populateState as the cluster's clients would. It covers what no query shows.
func (tc *testCluster) exercisePopulatedState(prefix string) {
	s, h := stateScript{tc, prefix}, tc.hosts[len(tc.hosts)-1]
	old := s.firstToken(lease.KindLock, "deploy")
	newest := stateScript{tc, inLog}.firstToken(lease.KindElection, "orphaned")
	tc.mustRenew(h, prefix+"deploy", prefix+"web")
	tc.mustRelease(h, prefix+"deploy", prefix+"web")
	if next := tc.mustAcquire(h, *s.lockRequest("deploy", "next")); next.Token <= newest {
		tc.t.Errorf("the token %d follows %d", next.Token, newest)
	}
	s.wantRejection(lease.StaleToken, &lease.StoreLockValue{Name: prefix + "deploy", NewLockValue: new("late"), Token: old})
	s.wantRejection(lease.QuotaExceeded, s.lockRequest("other", "worker3", s.ofTeam))
	s.wantRejection(lease.RoundDone, s.lockRequest("nightly", "again", forRound(lease.RoundRequest{Name: "monday"})))
	s.wantRejection(lease.LockHeld, s.lockRequest("stuck", "early"))
	for who, want := range map[string]lease.EndReason{"gone": lease.ReasonReleased, "revoked": lease.ReasonForceReleased} {
		if a := tc.mustQuery(h, lease.Query{Type: lease.QueryLease, Lease: leaseIDFor(prefix + who)}); a.Lease.EndReason != want {
			tc.t.Errorf("the lease of %s%s: %+v, want %v", prefix, who, a.Lease, want)
		}
	}
	tc.mustDo(&lease.RenewLease{Lease: s.explicitLease()})
	tc.mustDo(&lease.Release{ClaimRef: electionClaim(prefix+"leader", prefix+"chief")})
	out := tc.mustSubmit(h, &lease.Renew{ClaimRef: electionClaim(prefix+"leader", prefix+"preferred")})
	if out.State != lease.ClaimHolding {
		tc.t.Errorf("the standby with the highest priority does not lead: %+v", out)
	}
}
