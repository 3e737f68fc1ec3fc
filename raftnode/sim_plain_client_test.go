package raftnode_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/sidelock/sidelock/api"
	"github.com/sidelock/sidelock/raftnode"
)

const plainTTL = time.Second

// plainLease is one lease of a program that uses no client library. It follows "Rules for every client" in
// docs/guides/http-api.md and nothing else, so it does not notice if a name is missing from the response to a renewal.
type plainLease struct {
	p        *simProgram
	id       string
	deadline time.Duration // by the program's clock; 0 before the first response
	grants   []plainGrant
}

type plainGrant struct {
	path  string
	token uint64
}

// plainWorkload works under locks or a leadership for a few TTLs, during which an administrator often revokes one of them.
func (p *simProgram) plainWorkload(prefix string) {
	defer time.Sleep(50 * time.Millisecond)
	l := &plainLease{p: p, id: fmt.Sprintf("sl_plain-%020d", p.rng.Uint64())}
	whole := "/v1/leases/" + l.id
	params := fmt.Sprintf("?lease=%s&owner=%s&ttl=%v", l.id, p.name, plainTTL)
	a, b, election := "/v1/locks/"+prefix+"-a", "/v1/locks/"+prefix+"-b", "/v1/elections/"+prefix
	switch p.rng.IntN(4) {
	case 0:
		l.acquire("/v1/locks"+params+"&names="+prefix+"-a&names="+prefix+"-b", a, b)
	case 1:
		l.acquire(election+params, election)
	default:
		if status, _ := l.retry("POST", "/v1/leases"+params); status/100 != 2 {
			return
		}
		for _, path := range []string{a, b, election} {
			l.acquire(path+params, path)
		}
	}
	if len(l.grants) > 0 {
		chosen := l.grants[p.rng.IntN(len(l.grants))]
		if p.rng.IntN(3) > 0 {
			p.revoke(chosen, chosen.path == election && p.rng.IntN(3) > 0)
		}
		l.work([]string{whole, whole, l.grants[0].path + "?lease=" + l.id}[p.rng.IntN(3)])
		l.retry("DELETE", fmt.Sprintf("%s?lease=%s&token=%d", chosen.path, l.id, chosen.token))
	}
	if p.rng.IntN(4) > 0 {
		l.retry("DELETE", whole)
	}
}

// acquire asks for the resources with the given paths. A standby repeats its campaign for a while.
func (l *plainLease) acquire(target string, paths ...string) {
	for range 3 {
		status, token := l.retry("POST", target)
		if status/100 != 2 {
			return
		}
		if token != 0 {
			for _, path := range paths {
				l.grants = append(l.grants, plainGrant{path, token})
			}
			return
		}
		time.Sleep(plainTTL / 5)
	}
}

// work uses all grants until the deadline passes, a renewal reports a loss, or the work is done.
func (l *plainLease) work(renewal string) {
	if l.isPastDeadline() {
		return
	}
	var intervals []func()
	for _, g := range l.grants {
		intervals = append(intervals, l.p.recorder.StartInterval(g.path, l.p.name, g.token))
	}
	for range 3 + l.p.rng.IntN(8) {
		time.Sleep(plainTTL / 3)
		if l.isPastDeadline() {
			return
		}
		for _, extend := range intervals {
			extend()
		}
		status, token := l.send("PUT", renewal)
		if status == http.StatusOK && strings.HasPrefix(renewal, l.grants[0].path) && token != l.grants[0].token {
			return
		}
		switch status {
		case http.StatusConflict, http.StatusGone, http.StatusPreconditionFailed:
			return
		}
	}
}

func (l *plainLease) isPastDeadline() bool { return l.deadline != 0 && l.p.clock() >= l.deadline }

// retry repeats a request a few times while its outcome is unknown.
func (l *plainLease) retry(method, target string) (status int, token uint64) {
	for range 3 {
		if status, token = l.send(method, target); status != 0 && status < 500 {
			break
		}
	}
	return status, token
}

// send makes one request, and takes the deadline from a successful response. The status is 0 if the response is lost.
func (l *plainLease) send(method, target string) (status int, token uint64) {
	sentAt := l.p.clock()
	if l.isPastDeadline() && method != "DELETE" {
		return 0, 0
	}
	status, grant := l.p.sendPlain(method, "localhost", target)
	if l.isPastDeadline() || l.p.rng.IntN(10) == 0 {
		return 0, 0
	}
	if status/100 == 2 {
		l.deadline = sentAt + grant.ValidFor.Duration()
	}
	return status, grant.Token
}

// revoke plays the administrator. The holder is not told.
func (p *simProgram) revoke(g plainGrant, transfer bool) {
	method, target, stat := "DELETE", "%s/holders/%d?message=test", raftnode.StatPlainForceReleased
	if transfer {
		method, target, stat = "POST", "%s/transfer?token=%d", raftnode.StatPlainTransferred
	}
	if status, _ := p.sendPlain(method, raftnode.AdminHost, fmt.Sprintf(target, g.path, g.token)); status/100 == 2 {
		p.nemesis.Count(stat, 1)
	}
}

// sendPlain returns the status 0 if there is no response in time.
func (p *simProgram) sendPlain(method, host, target string) (status int, grant api.LockGrant) {
	ctx, cancel := requestContext(plainTTL / 3)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, method, "http://"+host+target, nil)
	if err != nil {
		panic(err)
	}
	resp, err := p.http.RoundTrip(req)
	if err != nil {
		return 0, grant
	}
	defer resp.Body.Close()
	if resp.StatusCode == http.StatusBadRequest || resp.StatusCode == http.StatusForbidden {
		p.nemesis.Errorf("%s %s: status %d", method, target, resp.StatusCode)
	}
	if json.NewDecoder(resp.Body).Decode(&grant) != nil {
		return 0, api.LockGrant{}
	}
	return resp.StatusCode, grant
}
