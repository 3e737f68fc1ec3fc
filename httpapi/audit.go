package httpapi

import (
	"cmp"
	"errors"
	"log/slog"
	"net/http"
	"net/netip"

	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode"
	"github.com/sidelock/sidelock/raftnode/locks"
)

// auditEventByOp maps each audited operation to its event name in the audit log. The other operations are not audited,
// because they have no effect on other clients.
var auditEventByOp = map[lease.Op]string{
	lease.OpAcquire:        "granted",
	lease.OpRenew:          "granted", // a standby learns from a renewal that it has become the leader
	lease.OpRelease:        "released",
	lease.OpRevokeLease:    "released",
	lease.OpForceRelease:   "force_released",
	lease.OpTransfer:       "transferred",
	lease.OpStoreLockValue: "value_stored",
	lease.OpConfigure:      "limits_changed",
	lease.OpForgetRounds:   "rounds_forgotten",
	lease.OpRestore:        "restored",
}

// callerLogAttrs returns log attributes that identify the caller: its API key, and its address or user ID.
func (req *request) callerLogAttrs() (attrs []any) {
	if req.key.Name != "" {
		attrs = append(attrs, "key", req.key.Name)
	}
	if from, err := netip.ParseAddrPort(req.httpReq.RemoteAddr); err == nil {
		return append(attrs, "from", from.Addr().Unmap().String())
	}
	if c := connFromContext(req.httpReq.Context()); c != nil {
		if uid, known := unixSocketCallerUID(c.Conn); known {
			attrs = append(attrs, "uid", uid)
		}
	}
	return attrs
}

// auditDenial records p in the audit log if it is an authentication or authorization failure. name is the requested
// resource, or "" if there is none.
func (req *request) auditDenial(op, name string, p *problem) {
	info := errorCodeTable[p.code]
	if req.api.config.AuditLogger != nil && (info.status == http.StatusUnauthorized || info.status == http.StatusForbidden) {
		if lease.ValidateName(name) != nil {
			name = ""
		}
		req.api.config.AuditLogger.With(req.callerLogAttrs()...).Warn("rejected", "op", op, "name", name, "code", string(p.code),
			"message", p.message(info))
	}
}

// auditEntry holds what the audit log needs to know about a command until its result arrives. A nil entry records
// nothing.
//
// The entry is created by [request.authorizeCommand], which precedes every command, so that a handler cannot forget to
// create it.
type auditEntry struct {
	log     *slog.Logger // carries the caller's attributes
	command lease.Command
	claims  []lease.Claim // claims that the command affects
	// tokenBeforeRenewal is set only for renewals. It is the fencing token that the leader on this sidecar
	// had before the renewal. If the renewal returns the same token, the leader has not changed and no grant is logged.
	tokenBeforeRenewal lease.Token
}

// newAuditEntry returns the entry for a command, or nil if the command is not audited.
func (req *request) newAuditEntry(c *lease.Command) *auditEntry {
	if req.auditLog == nil || auditEventByOp[c.Op] == "" || c.Op == lease.OpRenew && c.Kind != lease.KindElection ||
		c.Op == lease.OpConfigure && *c.Settings == (lease.Settings{}) { // the caller only reads the limits
		return nil
	}
	e := &auditEntry{log: req.auditLog, command: *c,
		claims: []lease.Claim{{Kind: c.Kind, Name: c.Name, Token: c.Token}}}
	switch c.Op {
	case lease.OpRenew:
		e.tokenBeforeRenewal, _, _ = req.api.node.IsLeader(c.Name)
	case lease.OpRevokeLease:
		ctx, cancel := req.newTimeoutContext()
		defer cancel()
		held, _, err := req.api.node.Query(ctx, lease.Query{Type: lease.QueryLease, Lease: c.Lease}, locks.Linearizable)
		if err == nil { // on error, the record omits the resource names
			e.claims = cmp.Or(held.Lease, &lease.Result{}).Claims
		}
	}
	return e
}

// logResult writes the audit records for the command's result. Rejected commands are not recorded, because they change
// nothing.
func (e *auditEntry) logResult(out *locks.TimedResult, err error) {
	if e == nil {
		return
	}
	c := &e.command
	failure, failed := errors.AsType[*raftnode.Error](err)
	if out.Code != lease.OK || out.State == lease.ClaimWaiting || failed && failure.Code != raftnode.CodeOutcomeUnknown ||
		c.Op == lease.OpRenew && (err != nil || out.Token == e.tokenBeforeRenewal) {
		return
	}
	write := func(event string, space lease.ResourceKind, name, owner string, token lease.Token, attrs ...any) {
		log := e.log
		if err != nil {
			log, event = log.With("possible_event", event), string(raftnode.CodeOutcomeUnknown)
		}
		log.With(e.resourceAttr(space, name), "owner", owner, "token", uint64(token)).Info(event, attrs...)
	}
	if c.Op == lease.OpRestore {
		write(auditEventByOp[c.Op], lease.KindLock, c.Name, "", c.Restore.LastToken,
			"value", restoreOutcomeNames[out.ValueOutcome], "rounds", restoreOutcomeNames[out.RoundsOutcome])
		return
	}
	owner := cmp.Or(out.Owner, c.Owner)
	if c.Op == lease.OpTransfer {
		write(auditEventByOp[c.Op], c.Kind, c.Name, owner, c.Token, "successor", cmp.Or(out.Successor, c.Successor))
		return
	}
	for i := range e.claims {
		if p := &e.claims[i]; p.State != lease.ClaimWaiting && c.Op != lease.OpStoreLockValue {
			write(auditEventByOp[c.Op], p.Kind, p.Name, owner, cmp.Or(out.Token, p.Token), "message", c.Message)
		}
	}
	switch {
	case c.NewLockValue != nil:
		write(auditEventByOp[lease.OpStoreLockValue], c.Kind, c.Name, owner, cmp.Or(out.Token, c.Token),
			"version", uint64(out.ValueVersion))
	case err == nil && !out.ValueDeleted:
	case c.Op == lease.OpStoreLockValue:
		write("value_deleted", c.Kind, c.Name, "", c.Token)
	case c.DeleteLockValue: // the caller is not the holder
		write("value_deleted", c.Kind, c.Name, "", 0)
	}
}

// loggerForHold returns the audit logger for a hold that the command created, or nil if e is nil. The hold uses the
// logger to record when its lock is granted and released.
func (e *auditEntry) loggerForHold(out *locks.TimedResult) *slog.Logger {
	if e == nil {
		return nil
	}
	return e.log.With(e.resourceAttr(e.command.Kind, e.command.Name), "owner", out.Owner)
}

// resourceAttr returns the attribute that identifies the subject of a record. A list of locks and a prefix have
// attributes of their own, because any notation for them could also be the name of a single lock.
func (e *auditEntry) resourceAttr(kind lease.ResourceKind, name string) slog.Attr {
	switch c := &e.command; {
	case len(c.ExtraNames) > 0:
		return slog.Any("locks", c.Names())
	case c.Prefix != "":
		return slog.String("prefix", c.Prefix)
	}
	return slog.String(resourceKindOf(kind).name, name)
}
