// Package admin has the calls for administrators, and for tools that show locks and elections:
//
//	a := admin.New(c)
//	for lock, err := range a.Locks(ctx, admin.ListOptions{Prefix: "shop."}) {
//
// Its types follow the HTTP API and grow with it. All methods retry and return errors like those of
// package client.
package admin

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"iter"
	"net/http"
	"net/url"
	"slices"
	"strconv"

	"github.com/sidelock/sidelock/api"
	"github.com/sidelock/sidelock/client"
)

// Admin makes calls with a [client.Client]. It is safe for concurrent use.
type Admin struct {
	c     *client.Client
	local bool
}

// New returns an Admin that makes its calls with c.
func New(c *client.Client) *Admin { return &Admin{c: c} }

// Local returns an Admin that reads from the sidecar's own replica, without asking a majority.
// Such reads work during an outage. Their answers may be old: Staleness of a lock is their greatest age.
func (a *Admin) Local() *Admin { return &Admin{a.c, true} }

// parameters returns parameters of a call from pairs of names and values, without empty values.
func parameters(pairs ...string) url.Values {
	v := url.Values{}
	for i := 0; i < len(pairs); i += 2 {
		if pairs[i+1] != "" {
			v.Set(pairs[i], pairs[i+1])
		}
	}
	return v
}

func place(kind client.Kind, name, below string) string {
	return "/v1/" + string(kind) + "s/" + url.PathEscape(name) + below
}

func get[T any](ctx context.Context, a *Admin, path string, query url.Values) (*T, error) {
	if a.local {
		query.Set("consistency", "local")
	}
	return call[T](ctx, a, http.MethodGet, path, query)
}

func call[T any](ctx context.Context, a *Admin, method, path string, parameters url.Values) (*T, error) {
	answer := new(T)
	if err := a.c.Call(ctx, method, path, parameters, answer); err != nil {
		return nil, err
	}
	return answer, nil
}

// GetLock returns the state of a lock. For a name that is not in use it returns a free lock.
func (a *Admin) GetLock(ctx context.Context, name string) (*api.Lock, error) {
	return get[api.Lock](ctx, a, place(client.KindLock, name, ""), url.Values{})
}

// GetElection returns the state of an election. For a name that is not in use it returns an
// election without a leader.
func (a *Admin) GetElection(ctx context.Context, name string) (*api.Election, error) {
	return get[api.Election](ctx, a, place(client.KindElection, name, ""), url.Values{})
}

// holder returns the path of a holder below that of its lock or election.
func holder(token uint64) string { return "/holders/" + strconv.FormatUint(token, 10) }

// History returns the remembered events of a lock or an election.
func (a *Admin) History(ctx context.Context, kind client.Kind, name string) (*api.History, error) {
	return get[api.History](ctx, a, place(kind, name, "/history"), url.Values{})
}

// Cluster returns the group as the sidecar last knew it. It works without a majority.
func (a *Admin) Cluster(ctx context.Context) (*api.Cluster, error) {
	return call[api.Cluster](ctx, a, http.MethodGet, "/v1/cluster", nil)
}

// GetJSON reads any path, such as "/v1/clients", and returns the JSON of the answer unchanged.
func (a *Admin) GetJSON(ctx context.Context, path string, query url.Values) (json.RawMessage, error) {
	answer, err := call[json.RawMessage](ctx, a, http.MethodGet, path, query)
	if err != nil {
		return nil, err
	}
	return *answer, nil
}

// ListOptions select the entries of a list.
type ListOptions struct {
	Prefix string // only names with this prefix
	After  string // only names greater than this one
	All    bool   // also names that are not in use but have a remembered history
}

// Locks returns the locks that are held or waited for, sorted by name. It fetches them page by
// page. An error ends the sequence.
func (a *Admin) Locks(ctx context.Context, o ListOptions) iter.Seq2[api.Lock, error] {
	return list(ctx, a, "/v1/locks", o, func(p *api.LockList) ([]api.Lock, *string) { return p.Locks, p.Next })
}

// Elections is like [Admin.Locks], but for elections.
func (a *Admin) Elections(ctx context.Context, o ListOptions) iter.Seq2[api.Election, error] {
	return list(ctx, a, "/v1/elections", o,
		func(p *api.ElectionList) ([]api.Election, *string) { return p.Elections, p.Next })
}

func list[P, T any](ctx context.Context, a *Admin, path string, o ListOptions,
	content func(*P) ([]T, *string)) iter.Seq2[T, error] {
	return func(yield func(T, error) bool) {
		query := parameters("prefix", o.Prefix, "after", o.After, "page_size", "200")
		if o.All {
			query.Set("all", "true")
		}
		for {
			page, err := get[P](ctx, a, path, query)
			if err != nil {
				yield(*new(T), err)
				return
			}
			entries, next := content(page)
			for _, entry := range entries {
				if !yield(entry, nil) {
					return
				}
			}
			// Stop at the last page. An answer that does not advance would cause an endless loop.
			if next == nil || *next <= query.Get("after") {
				return
			}
			query.Set("after", *next)
		}
	}
}

// ForceRelease ends the grant with this token, which belongs to another holder. reason is shown to
// that holder. [client.ErrStaleToken] means that the token is not current. If the error also matches
// [client.ErrOutcomeUnknown], an earlier attempt of this call may have ended the grant.
//
// The call is for administrators. Without API keys it works only on the admin socket in the
// sidecar's data directory (unix:///…/admin.sock), and returns [client.ErrForbidden] elsewhere.
//
// The lock becomes free when its holder releases it or its deadline passes. With immediate it is
// free at once, which is unsafe: the holder may still be working.
func (a *Admin) ForceRelease(ctx context.Context, kind client.Kind, name string, token uint64, reason string,
	immediate bool) (*api.Forced, error) {
	p := parameters("reason", reason)
	if immediate {
		p.Set("immediate", "true")
	}
	return call[api.Forced](ctx, a, http.MethodDelete, place(kind, name, holder(token)), p)
}

// ChangeLimits changes the limits of the group that are not 0 in change, and returns those in
// effect. Lower limits end nothing, they only refuse new work. It is for administrators, like
// [Admin.ForceRelease].
func (a *Admin) ChangeLimits(ctx context.Context, change api.Limits) (*api.Limits, error) {
	p := url.Values{}
	for name, value := range map[string]uint64{"max_leases": change.MaxLeases, "max_state_mib": change.MaxStateMiB} {
		if value > 0 {
			p.Set(name, strconv.FormatUint(value, 10))
		}
	}
	if change.MinTTL > 0 {
		p.Set("min_ttl", change.MinTTL.Duration().String())
	}
	return call[api.Limits](ctx, a, http.MethodPut, "/v1/cluster/limits", p)
}

// RemoveMember removes a member with the given ID from the group, because it has failed
// permanently. It is for administrators, like [Admin.ForceRelease].
//
// If the group refuses, nothing has changed, and the code of the [client.Error] gives the reason:
// no_such_member, not_a_member, last_voter or no_majority_left. After [client.ErrOutcomeUnknown]
// the member may have been removed: check [Admin.Cluster], and repeat the call.
func (a *Admin) RemoveMember(ctx context.Context, id string) (*api.Removed, error) {
	before, _ := a.Cluster(ctx)
	removed, err := call[api.Removed](ctx, a, http.MethodDelete, "/v1/cluster/members/"+url.PathEscape(id), nil)
	refused, ok := errors.AsType[*client.Error](err)
	if ok && refused.Code == api.NoSuchMember && before != nil &&
		slices.ContainsFunc(before.Members, func(m api.Member) bool { return m.ID == id }) {
		// An earlier attempt without an answer has removed the member.
		return &api.Removed{MemberRef: api.MemberRef{ID: id}}, nil
	}
	return removed, err
}

// Condition says when a write of a value counts. The zero value is: always. A holder of the lock needs
// none of this: it calls Save of its [client.Lock].
type Condition struct {
	// Token is that of the grant which must hold the lock, or lead the election of the same name.
	// Otherwise the error is [client.ErrStaleToken].
	Token uint64
	// Version is that of the value that is replaced; 0: there must be none. Otherwise the code of the
	// [client.Error] is value_changed.
	Version *uint64
}

func (c *Condition) parameters() url.Values {
	v := url.Values{}
	if c.Token != 0 {
		v.Set("token", strconv.FormatUint(c.Token, 10))
	}
	if c.Version != nil {
		v.Set("version", strconv.FormatUint(*c.Version, 10))
	}
	return v
}

func valuePath(name string) string { return "/v1/values/" + url.PathEscape(name) }

// GetValue returns the value of a lock, and nil if it has none.
func (a *Admin) GetValue(ctx context.Context, name string) (*api.Value, error) {
	v, err := get[api.Value](ctx, a, valuePath(name), url.Values{})
	if refused, ok := errors.AsType[*client.Error](err); ok && refused.Code == api.NoValue {
		return nil, nil
	}
	return v, err
}

// PutValue writes the value of a lock, and returns its new version.
//
// An error that matches [client.ErrOutcomeUnknown] means that the value may have been written, even if
// it also reports a failed condition. See [client.Client.Call] for the conditions that allow a retry.
func (a *Admin) PutValue(ctx context.Context, name string, data []byte, only Condition) (uint64, error) {
	return a.putValue(ctx, name, data, only.parameters())
}

// RestoreValue is like [Admin.PutValue] for a value that was read earlier, possibly from another cluster. It also
// writes the value's Consul flags.
func (a *Admin) RestoreValue(ctx context.Context, v *api.Value, only Condition) (uint64, error) {
	p := only.parameters()
	if v.Flags != "" {
		p.Set("flags", v.Flags)
	}
	return a.putValue(ctx, v.Name, v.Data(), p)
}

func (a *Admin) putValue(ctx context.Context, name string, data []byte, p url.Values) (uint64, error) {
	p.Set("value_base64", base64.StdEncoding.EncodeToString(data))
	stored, err := changeValue[api.ValueStored](ctx, a, http.MethodPut, name, p)
	if err != nil {
		return 0, err
	}
	return stored.Version, nil
}

// DeleteValue deletes the value of a lock. It succeeds if there is none. Errors are as for [Admin.PutValue].
func (a *Admin) DeleteValue(ctx context.Context, name string, only Condition) error {
	_, err := changeValue[api.ValueDeleted](ctx, a, http.MethodDelete, name, only.parameters())
	return err
}

// changeValue writes or deletes a value. Version 0 stands for any missing value, so if the value was deleted
// during the caller's grant, it repeats the request with the version of that deletion.
func changeValue[T any](ctx context.Context, a *Admin, method, name string, p url.Values) (*T, error) {
	resp, err := call[T](ctx, a, method, valuePath(name), p)
	rejected, ok := errors.AsType[*client.Error](err)
	if !ok || !rejected.Deleted || p.Get("version") != "0" || errors.Is(err, client.ErrOutcomeUnknown) {
		return resp, err
	}
	p.Set("version", strconv.FormatUint(rejected.Version, 10))
	return call[T](ctx, a, method, valuePath(name), p)
}

// Values returns the values of all locks that have one, like [Admin.Locks]. It ignores o.All.
func (a *Admin) Values(ctx context.Context, o ListOptions) iter.Seq2[api.Value, error] {
	o.All = false
	return list(ctx, a, "/v1/values", o, func(p *api.ValueList) ([]api.Value, *string) { return p.Values, p.Next })
}
