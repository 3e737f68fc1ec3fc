package bootstrap

import (
	"maps"
	"slices"
	"time"
)

// This file implements the permission to create a cluster. See "Permission" in the package documentation.

// InitTTL is how long a node gives the permission after a call of [Bootstrapper.Init], and how long another node keeps
// it after their last contact. It exceeds maxFollowDuration, so that the permission does not lapse between two rounds.
const InitTTL = 15 * time.Second

// initAdvice is the reason for waiting of a node that has found no cluster, and may not create one.
const initAdvice = "no cluster found. If the cluster has run before, mount the old disks; " +
	"to create a new, empty cluster, run `sidelock init`"

// permission records until when a node may bootstrap. It is guarded by Bootstrapper.mu, and never persisted.
type permission struct {
	givenUntil time.Time // the node passes the permission on to others
	heldUntil  time.Time // the node may bootstrap, even with Config.NeedsInit
}

// Init permits this node, and the nodes that are in contact with it, to create a cluster. The caller must repeat it more
// often than every InitTTL until the node has a cluster. It does nothing with Config.RefusesInit, or if the node has
// found a cluster.
func (b *Bootstrapper) Init() {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.cfg.RefusesInit || b.status.ClusterID != "" {
		return
	}
	if !isUnexpired(b.permission.givenUntil) {
		b.cfg.Logger.Info("permitting the nodes to create a cluster")
	}
	until := time.Now().Add(InitTTL)
	b.permission = permission{givenUntil: until, heldUntil: until}
}

// SetPermitExpiry passes on the time in --init-permit-file, which is zero if there is none. Before that time, it is like
// [Bootstrapper.Init]. Afterward, the wait reason names it.
func (b *Bootstrapper) SetPermitExpiry(at time.Time) {
	if isUnexpired(at) {
		b.Init()
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.permitExpiresAt = at
}

// PermitExpiry returns the last argument of SetPermitExpiry.
func (b *Bootstrapper) PermitExpiry() time.Time {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.permitExpiresAt
}

// describeExpiredPermit returns the end of the wait reason of a node whose permit has expired, or else "".
func (o *observations) describeExpiredPermit() string {
	if !o.self.AwaitsInit || o.permitExpiresAt.IsZero() || o.permitExpiresAt.After(o.now) {
		return ""
	}
	return "; the permit in --init-permit-file expired at " + o.permitExpiresAt.Format(time.RFC3339)
}

// recordPermission takes the permission from another node, if that node gives it. The caller must hold b.mu.
func (b *Bootstrapper) recordPermission(from Status) {
	if from.GivesInit && from.ID != b.cfg.ID && b.status.ClusterID == "" {
		b.permission.heldUntil = time.Now().Add(InitTTL)
	}
}

// describePermission sets the fields of this node's status that depend on the permission. The caller must hold b.mu.
func (b *Bootstrapper) describePermission(s *Status) {
	s.GivesInit = isUnexpired(b.permission.givenUntil)
	s.AwaitsInit = b.cfg.NeedsInit && !b.cfg.JoinOnly && s.Phase == PhaseFresh && !isUnexpired(b.permission.heldUntil)
	s.JoinOnly = b.cfg.JoinOnly || s.AwaitsInit
}

// anyNodeAwaitsInit reports whether this node or one that has responded lacks the permission.
func (o *observations) anyNodeAwaitsInit() bool {
	return slices.ContainsFunc(slices.Collect(maps.Values(o.respondedNodes)), func(n Status) bool { return n.AwaitsInit })
}
