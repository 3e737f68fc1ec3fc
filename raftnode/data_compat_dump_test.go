// This file formats the state of a cluster for TestDataCompat_EarlierReleases_CanBeOpened. Released recordings contain
// the result, so its format is fixed: print a new field only if it is set.

package raftnode

import (
	"fmt"
	"strings"

	"github.com/sidelock/sidelock/lease"
)

// stateDump is a text with one fact per line. Its times are absolute, so they do not depend on when it is made.
type stateDump struct {
	*testCluster
	strings.Builder
}

func (d *stateDump) add(subject, format string, args ...any) {
	fmt.Fprintf(d, "%s: %s\n", subject, fmt.Sprintf(format, args...))
}

func (d *stateDump) query(q lease.Query) lease.QueryResult {
	q.PageSize = lease.MaxListLimit
	return d.mustQuery(d.hosts[0], q)
}

// dumpState formats the nodes' identities and everything that clients can read.
func (tc *testCluster) dumpState() string {
	d := &stateDump{testCluster: tc}
	d.addCluster()
	for _, kind := range []lease.ResourceKind{lease.KindLock, lease.KindElection} {
		for _, r := range d.query(lease.Query{Type: lease.QueryList, Kind: kind}).Resources {
			d.addResource(kind, r.Name)
		}
	}
	d.addLeases()
	d.addValuesAndRounds()
	return d.String()
}

func (d *stateDump) addCluster() {
	for _, h := range d.hosts {
		n := h.runningNode()
		d.add("node "+h.name, "ID %s, cluster %s, has a replica %t", n.self.ID, n.Status().ClusterID, n.replica.Instance() != nil)
	}
	d.query(lease.Query{Type: lease.QueryBarrier})
	d.leader().runningNode().replica.ReadState(func(s *lease.State) {
		limits, _ := s.Settings()
		d.add("cluster", "feature level %d", s.FeatureLevel())
		d.add("cluster", "TTL from %v; at most %d leases, %d bytes, %d waiters, %d idle resources, %d tombstones", limits.MinTTL,
			limits.MaxLeases, limits.MaxStateBytes, limits.MaxWaiters, limits.MaxIdleResources, limits.MaxTombstones)
	})
}

func (d *stateDump) addResource(kind lease.ResourceKind, name string) {
	subject := fmt.Sprint(kind, " ", name)
	a := d.query(lease.Query{Type: lease.QueryHistory, Kind: kind, Name: name})
	for _, h := range a.Resource.Holders {
		d.add(subject, "%s, holds token %d from %d (wall clock %d) until %d, released on close %t, ended %q", formatClaim(h), h.Token,
			a.Now.Add(-h.HeldFor), h.GrantedAtMicros, a.Now.Add(h.ExpiresIn), h.ReleaseOnClose, h.EndReason)
	}
	for i, h := range a.Resource.Queue {
		d.add(subject, "%s, waits at position %d since %d", formatClaim(h), i+1, a.Now.Add(-h.WaitedFor))
	}
	if r := a.Resource.Round; r != nil {
		d.add(subject, "%s", formatRound(r))
	}
	for _, e := range a.History {
		d.add(subject, "event %v at %d: owner %q, token %d, reason %q, message %q", e.Type, e.WallMicros, e.Owner, e.Token,
			e.EndReason, e.Message)
	}
	for _, e := range a.AbnormalEvents {
		d.add(subject, "abnormal event %v: token %d", e.Type, e.Token)
	}
}

func formatClaim(h lease.Holder) string {
	return fmt.Sprintf("%s via %s, limit %d, value %q, priority %d, transfer %d, metadata %v", h.Owner, h.ViaNode, h.HolderLimit,
		h.ClaimValue, h.Priority, h.Transfer, h.Metadata)
}

func formatRound(r *lease.Round) string {
	return fmt.Sprintf("round %s of job %q, schedule %q, due at %d + %v, next at %d; attempt %d of %d by %s after %q "+
		"from %d to %d is %v, exit code %d; last success %d, failing since %d",
		r.Name, r.Job, r.Schedule, r.ScheduledAtMicros, r.StartDelay, r.NextRunAtMicros, r.Attempt, r.MaxAttempts, r.Owner,
		r.PreviousOwner, r.StartedAt, r.EndedAt, r.State, r.ExitCode, r.LastSuccessAt, r.FailingSince)
}

func (d *stateDump) addLeases() {
	a := d.query(lease.Query{Type: lease.QueryLeaseList})
	for _, l := range a.Leases {
		subject := "lease of " + l.Owner
		d.add(subject, "explicit %t, TTL %v, until %d", l.Explicit, l.TTL, a.Now.Add(l.ExpiresIn))
		for _, c := range l.Claims {
			d.add(subject, "claims %v %s, token %d", c.Kind, c.Name, c.Token)
		}
	}
	for _, prefix := range []string{inSnapshot, inLog} {
		l := d.query(lease.Query{Type: lease.QueryLease, Lease: stateScript{prefix: prefix}.explicitLease()}).Lease
		d.add("lease of "+l.Owner, "metadata %v", l.Metadata)
	}
}

func (d *stateDump) addValuesAndRounds() {
	for _, r := range d.query(lease.Query{Type: lease.QueryList, Kind: lease.KindLock, ForBackup: true}).Resources {
		if v := r.Backup.Value; v != nil {
			d.add("value "+r.Name, "%q, version %d, written at %d", v.Data, v.Version, v.WrittenAtMicros)
		}
		if rounds := r.Backup.Rounds; rounds != nil {
			d.add("job "+r.Name, "%s", formatRound(&rounds.Latest))
			for _, e := range rounds.Earlier {
				d.add("job "+r.Name, "earlier round %x of job %x is %v", e.NameHash, e.JobHash, e.State)
			}
		}
	}
}
