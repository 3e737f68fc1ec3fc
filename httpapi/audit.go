package httpapi

import (
	"cmp"
	"errors"
	"log/slog"
	"net/http"
	"net/netip"
	"strings"

	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode"
	"github.com/sidelock/sidelock/raftnode/locks"
)

// auditEventByOp maps each audited operation to its event name in the audit log. Operations that are not listed have
// no effect on other clients.
var auditEventByOp = map[lease.Op]string{
	lease.OpAcquire:      "granted",
	lease.OpRenew:        "granted", // to a candidate that was waiting
	lease.OpRelease:      "released",
	lease.OpRevokeLease:  "released",
	lease.OpForceRelease: "force_released",
	lease.OpStore:        "value_stored",
	lease.OpConfigure:    "limits_changed",
}

// callerAttrs returns log attributes that identify the caller: its API key, and its address or user ID.
func (req *request) callerAttrs() (attrs []any) {
	if req.key.Name != "" {
		attrs = append(attrs, "key", req.key.Name)
	}
	if from, err := netip.ParseAddrPort(req.httpReq.RemoteAddr); err == nil {
		return append(attrs, "from", from.Addr().Unmap().String())
	}
	if c := connFromContext(req.httpReq.Context()); c != nil {
		if uid, known := peerUID(c.Conn); known {
			attrs = append(attrs, "uid", uid)
		}
	}
	return attrs
}

// auditDenial records p in the audit log if it is an authentication or authorization failure. name is the requested
// resource, or "" if there is none.
func (req *request) auditDenial(op, name string, p *problem) {
	info := codeInfos[p.code]
	if req.api.config.Audit != nil && (info.status == http.StatusUnauthorized || info.status == http.StatusForbidden) {
		if lease.ValidateName(name) != nil {
			name = ""
		}
		req.api.config.Audit.With(req.callerAttrs()...).Warn("rejected", "op", op, "name", name, "code", string(p.code),
			"message", p.message(info))
	}
}

// auditEntry is the audit record of a command whose result is pending. [request.authorizeCommand] creates it, so no
// handler can pass a command to the node without one. A nil entry records nothing.
type auditEntry struct {
	log          *slog.Logger // carries the caller's attributes
	command      lease.Command
	claims       []lease.Claim // claims that the command affects
	currentToken lease.Token   // for OpRenew, the token under which the candidate already leads
}

// newAuditEntry returns the entry for a command, or nil if the command is not audited.
func (req *request) newAuditEntry(c *lease.Command) *auditEntry {
	if req.auditLog == nil || auditEventByOp[c.Op] == "" || c.Op == lease.OpRenew && c.Space != lease.Elections ||
		c.Op == lease.OpConfigure && *c.Settings == (lease.Settings{}) { // the caller only reads the limits
		return nil
	}
	e := &auditEntry{log: req.auditLog, command: *c,
		claims: []lease.Claim{{Space: c.Space, Name: strings.Join(c.Names(), ","), Token: c.Token}}}
	switch c.Op {
	case lease.OpRenew:
		e.currentToken, _, _ = req.api.node.IsLeader(c.Name)
	case lease.OpRevokeLease:
		ctx, cancel := req.context()
		defer cancel()
		held, _, err := req.api.node.Query(ctx, lease.Query{Kind: lease.QueryLease, Lease: c.Lease}, locks.Linearizable)
		if err == nil { // on error, the record omits the resource names
			e.claims = cmp.Or(held.Lease, &lease.Result{}).Claims
		}
	}
	return e
}

// record writes the audit records for the command's result. Rejected commands are not recorded, because they change
// nothing.
func (e *auditEntry) record(out *locks.TimedResult, err error) {
	if e == nil {
		return
	}
	c := &e.command
	failure, failed := errors.AsType[*raftnode.Error](err)
	if out.Code != lease.OK || out.State == lease.Waiting || failed && failure.Code != raftnode.OutcomeUnknown ||
		c.Op == lease.OpRenew && (err != nil || out.Token == e.currentToken) {
		return
	}
	write := func(event string, space lease.Space, name, owner string, token lease.Token, attrs ...any) {
		log := e.log
		if err != nil {
			log, event = log.With("perhaps", event), string(raftnode.OutcomeUnknown)
		}
		log.With(kindOf(space).name, name, "owner", owner, "token", uint64(token)).Info(event, attrs...)
	}
	owner := cmp.Or(out.Owner, c.Owner)
	for i := range e.claims {
		if p := &e.claims[i]; p.State != lease.Waiting && c.Op != lease.OpStore {
			write(auditEventByOp[c.Op], p.Space, p.Name, owner, cmp.Or(out.Token, p.Token), "message", c.Message)
		}
	}
	switch {
	case c.Write != nil:
		write(auditEventByOp[lease.OpStore], c.Space, c.Name, owner, cmp.Or(out.Token, c.Token), "version", uint64(out.Version))
	case err == nil && !out.Deleted:
	case c.Op == lease.OpStore:
		write("value_deleted", c.Space, c.Name, "", c.Token)
	case c.DeleteValue: // the caller is not the holder
		write("value_deleted", c.Space, c.Name, "", 0)
	}
}

// holdLogger returns the logger that records the grant and release of the hold that the command created.
func (e *auditEntry) holdLogger(out *locks.TimedResult) *slog.Logger {
	if e == nil {
		return nil
	}
	return e.log.With(kindOf(e.command.Space).name, e.claims[0].Name, "owner", out.Owner)
}
