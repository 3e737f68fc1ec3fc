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

// audited has the operations that the audit log records, with the event that it names. An operation
// that is not here changes nothing for others.
var audited = map[lease.Op]string{
	lease.OpAcquire:      "granted",
	lease.OpRenew:        "granted", // to a candidate that has waited
	lease.OpRelease:      "released",
	lease.OpRevokeLease:  "released",
	lease.OpForceRelease: "forced",
	lease.OpStore:        "value_stored",
	lease.OpConfigure:    "limits_changed",
}

// describeCaller returns log attributes with the caller's API key, and its address or user ID.
func (q *call) describeCaller() (who []any) {
	if q.key.Name != "" {
		who = append(who, "key", q.key.Name)
	}
	if from, err := netip.ParseAddrPort(q.r.RemoteAddr); err == nil {
		return append(who, "from", from.Addr().Unmap().String())
	}
	if c := connectionOf(q.r.Context()); c != nil {
		if uid, known := peerUser(c.Conn); known {
			who = append(who, "uid", uid)
		}
	}
	return who
}

// auditRefusal records a problem if the caller lacks a right. name is that in the call; "" if there is none.
func (q *call) auditRefusal(op, name string, p *problem) {
	c := classes[p.code]
	if q.api.config.Audit != nil && (c.status == http.StatusUnauthorized || c.status == http.StatusForbidden) {
		if lease.ValidName(name) != nil {
			name = ""
		}
		q.api.config.Audit.With(q.describeCaller()...).Warn("refused", "call", op, "name", name, "code", string(p.code),
			"why", p.text(c))
	}
}

// auditEntry is the audit record of a command whose result is pending. [call.permit] creates it, so no handler can
// pass a command to the node without one. A nil entry records nothing.
type auditEntry struct {
	log     *slog.Logger // has the attributes of the caller
	command lease.Command
	places  []lease.Place // that the command affects
	known   lease.Token   // OpRenew: the token with which the candidate already leads
}

// newAuditEntry returns the entry for a command, or nil if the command is not audited.
func (q *call) newAuditEntry(c *lease.Command) *auditEntry {
	if q.auditLog == nil || audited[c.Op] == "" || c.Op == lease.OpRenew && c.Space != lease.Elections ||
		c.Op == lease.OpConfigure && *c.Settings == (lease.Settings{}) { // the caller only reads the limits
		return nil
	}
	e := &auditEntry{log: q.auditLog, command: *c,
		places: []lease.Place{{Space: c.Space, Name: strings.Join(c.Names(), ","), Token: c.Token}}}
	switch c.Op {
	case lease.OpRenew:
		e.known, _, _ = q.api.node.Leads(c.Name)
	case lease.OpRevokeLease:
		ctx, cancel := q.context()
		defer cancel()
		held, _, err := q.api.node.Query(ctx, lease.Query{Kind: lease.QueryLease, Lease: c.Lease}, locks.Linearizable)
		if err == nil { // otherwise the record has no names
			e.places = cmp.Or(held.Lease, &lease.Result{}).Places
		}
	}
	return e
}

// record writes the records for the result of the command. A rejection is not recorded, because nothing changed.
func (e *auditEntry) record(out *locks.Outcome, err error) {
	if e == nil {
		return
	}
	c := &e.command
	failure, failed := errors.AsType[*raftnode.Error](err)
	if out.Code != lease.OK || out.Standing == lease.Waiting || failed && failure.Code != raftnode.OutcomeUnknown ||
		c.Op == lease.OpRenew && (err != nil || out.Token == e.known) {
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
	for i := range e.places {
		if p := &e.places[i]; p.Standing != lease.Waiting && c.Op != lease.OpStore {
			write(audited[c.Op], p.Space, p.Name, owner, cmp.Or(out.Token, p.Token), "why", c.Why)
		}
	}
	switch {
	case c.Write != nil:
		write(audited[lease.OpStore], c.Space, c.Name, owner, cmp.Or(out.Token, c.Token), "version", uint64(out.Version))
	case err == nil && !out.Deleted:
	case c.Op == lease.OpStore:
		write("value_deleted", c.Space, c.Name, "", c.Token)
	case c.DeleteValue: // the caller is not the holder
		write("value_deleted", c.Space, c.Name, "", 0)
	}
}

// holdLog returns the logger for the grant and the release of a hold that the command has created.
func (e *auditEntry) holdLog(out *locks.Outcome) *slog.Logger {
	if e == nil {
		return nil
	}
	return e.log.With(kindOf(e.command.Space).name, e.places[0].Name, "owner", out.Owner)
}
