package cli

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"time"

	"github.com/sidelock/sidelock/cli/candidate"
	"github.com/sidelock/sidelock/httpapi"
	"github.com/sidelock/sidelock/httpapi/admission"
	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode"
)

// electorCommand is `sidelock kubernetes-elector`. It takes the flags of the leader-elector image.
type electorCommand struct {
	Election          string        `flag:"election" required:"" placeholder:"NAME" help:"Name of the election."`
	ElectionNamespace string        `flag:"election-namespace" placeholder:"NAME" default:"default" help:"First part of the name in sidelock, which is NAMESPACE.NAME."`
	ID                string        `flag:"id" placeholder:"TEXT" help:"Name of this candidate, unique in the election. Default: the host name."`
	HTTP              string        `flag:"http" placeholder:"HOST:PORT" help:"Address at which applications ask for the leader, such as 0.0.0.0:4040. Default: none."`
	TTL               time.Duration `flag:"ttl" placeholder:"TIME" default:"10s" help:"Time until others can take over if this machine fails."`
	Poll              time.Duration `flag:"poll" placeholder:"TIME" help:"Longest time between two requests of an application. Default and maximum: half of the TTL."`
	connection

	// Flags for the API of Kubernetes. They are ignored, but accepted, because manifests still have
	// them.
	Kubectl  []string `flag:"v,kubeconfig,api-version,certificate-authority,client-certificate,client-key,cluster,context,namespace,password,token,user,username,stderrthreshold,vmodule" hidden:"" help:"Ignored."`
	Kubectls bool     `flag:"use-cluster-credentials,alsologtostderr,insecure-skip-tls-verify,logtostderr,match-server-version" hidden:"" help:"Ignored."`
}

const electorHelp = `Stand for an election, and answer GET / with {"name":"ID"} of the leader, as the
retired leader-elector sidecar of Kubernetes does. The name is "" if there is no
leader, or if another one is possible before the next request.`

// Run stands for the election until a signal.
func (e *electorCommand) Run(ctx context.Context, c *call) error {
	if err := e.check(c); err != nil {
		return err
	}
	m := newMessages(c, nil)
	defer m.out.flush()
	cl, err := e.waitingClient(m)
	if err != nil {
		return err
	}
	listener, err := e.listen(c)
	if err != nil {
		return err
	}
	x := candidate.Stand(cl, candidate.Options{Election: e.name(), Value: e.ID, Owner: e.ID, TTL: e.TTL,
		Clock: raftnode.SystemClock{}.Boot, Report: m.failedAttempt})
	return e.answer(ctx, x, listener, m)
}

// name returns the election's name in sidelock.
func (e *electorCommand) name() string { return e.ElectionNamespace + "." + e.Election }

// answer answers applications until ctx ends, and then gives up the lead.
func (e *electorCommand) answer(ctx context.Context, x *candidate.Candidate, l net.Listener, m *messages) error {
	answerWithin := min(maxElectorAnswer, e.TTL/20)
	a := &leaderAnswers{leader: x.Leader, within: answerWithin, lasting: e.Poll + answerWithin}
	log := newLogger(m.out, slog.LevelWarn.String(), LogText)
	server := httpapi.NewServer(a, log, admission.NewConnLimit(httpapi.MaxOpsConnections, log))
	server.WriteTimeout = electorWriteWithin // an answer is small, so only a client that does not read needs longer
	defer server.Close()
	if l != nil {
		m.print("answering at %s; applications must ask at least every %s", l.Addr(), e.Poll)
		go func() { _ = server.Serve(l) }() // ends with Close
	}
	<-ctx.Done()
	return release(x, a.lasting)
}

// check returns an error if a flag is out of range. It sets ID and Poll if they were not given.
func (e *electorCommand) check(c *call) error {
	if err := c.checkName("election", e.name()); err != nil {
		return err
	}
	if err := checkRange(c, "ttl", e.TTL, lease.MinTTL, lease.MaxTTL); err != nil {
		return err
	}
	if !c.isSet("poll") {
		e.Poll = e.TTL / 2
	}
	if e.Poll < 0 || e.Poll > e.TTL/2 {
		return c.fault("poll", "%s is not within 0s and half of the TTL, %s: raise --ttl", e.Poll, e.TTL/2)
	}
	if e.ID == "" {
		host, err := c.host.hostname()
		if err != nil {
			return c.fault("id", "is missing, and this machine has no host name: %v", err)
		}
		e.ID = host
	}
	if len(e.ID) > lease.MaxOwnerLen || e.ID != safe(e.ID) {
		return c.fault("id", "is more than %d bytes, or not all printable", lease.MaxOwnerLen)
	}
	return nil
}

// listen opens the address of --http; nil if there is none.
func (e *electorCommand) listen(c *call) (net.Listener, error) {
	if e.HTTP == "" {
		return nil, nil
	}
	addr, err := bindAddr(e.HTTP)
	if err != nil {
		return nil, c.fault("http", "%v", err)
	}
	l, err := httpapi.Listen(context.Background(), "tcp", listenWord(addr))
	if err != nil {
		return nil, fmt.Errorf("%w; choose another address with --http", err)
	}
	return l, nil
}

// release ends the candidacy and returns after notice. Until then each application can ask once
// more, and learns that there is no leader.
func release(x *candidate.Candidate, notice time.Duration) error {
	ctx, cancel := context.WithTimeout(context.Background(), notice+releaseWithin)
	defer cancel()
	told := time.NewTimer(notice)
	defer told.Stop()
	err := x.Release(ctx, notice)
	<-told.C
	if err != nil {
		return errors.New(plainError(err) + "; others can lead when the TTL is over")
	}
	return nil
}

// leaderAnswers answers applications as the leader-elector image does, to the byte. No header may
// contain the host name, because readiness probes search all that curl prints for it.
type leaderAnswers struct {
	leader  func(ctx context.Context, lasting time.Duration) string
	within  time.Duration // maximum time to answer a request
	lasting time.Duration // how long an answer must stay true
}

func (a *leaderAnswers) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	ctx, cancel := context.WithTimeout(r.Context(), a.within)
	defer cancel()
	leader := a.leader(ctx, a.lasting)
	if r.URL.Path == "/health" {
		if leader == "" {
			w.WriteHeader(http.StatusInternalServerError)
		}
		return
	}
	body, err := json.Marshal(struct {
		Name string `json:"name"`
	}{leader})
	if err == nil { // marshalling a string never fails
		_, _ = w.Write(body)
	}
}
