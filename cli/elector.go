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

// electorCommand implements `sidelock kubernetes-elector`. It accepts the flags of the leader-elector image.
type electorCommand struct {
	Election          string        `flag:"election" required:"" placeholder:"NAME" help:"Name of the election."`
	ElectionNamespace string        `flag:"election-namespace" placeholder:"NAME" default:"default" help:"Prefix of the election's name in sidelock, which is NAMESPACE.NAME."`
	ID                string        `flag:"id" placeholder:"TEXT" help:"Name of this candidate, unique in the election. Default: the host name."`
	HTTP              string        `flag:"http" placeholder:"HOST:PORT" help:"Address on which to serve the leader's name, such as 0.0.0.0:4040. Default: none."`
	TTL               time.Duration `flag:"ttl" placeholder:"TIME" default:"10s" help:"Time until others can take over if this machine fails."`
	Poll              time.Duration `flag:"poll" placeholder:"TIME" help:"Longest interval at which an application polls. Default and maximum: half of the TTL."`
	clientFlags

	// These flags configure the Kubernetes API client in the original image. They are accepted and ignored, because
	// existing manifests still pass them.
	Kubectl  []string `flag:"v,kubeconfig,api-version,certificate-authority,client-certificate,client-key,cluster,context,namespace,password,token,user,username,stderrthreshold,vmodule" hidden:"" help:"Ignored."`
	Kubectls bool     `flag:"use-cluster-credentials,alsologtostderr,insecure-skip-tls-verify,logtostderr,match-server-version" hidden:"" help:"Ignored."`
}

const electorHelp = `Campaign in an election and respond to GET / with the leader's {"name":"ID"},
like the retired Kubernetes leader-elector sidecar. The name is "" if there is
no leader, or if the leader could change before the next poll.`

// Run campaigns until it receives a signal.
func (e *electorCommand) Run(ctx context.Context, c *invocation) error {
	if err := e.check(c); err != nil {
		return err
	}
	m := newProgressReporter(c, nil)
	defer m.out.flush()
	cl, err := e.retryingClient(m)
	if err != nil {
		return err
	}
	listener, err := e.listen(c)
	if err != nil {
		return err
	}
	cand := candidate.Campaign(cl, candidate.Options{Election: e.name(), Value: e.ID, Owner: e.ID, TTL: e.TTL,
		Clock: raftnode.SystemClock{}.Boot, Report: m.reportFailure})
	return e.serveLeader(ctx, cand, listener, m)
}

// name returns the election's name in sidelock.
func (e *electorCommand) name() string { return e.ElectionNamespace + "." + e.Election }

// serveLeader serves the leader's name to applications until ctx is done, and then resigns.
func (e *electorCommand) serveLeader(ctx context.Context, cand *candidate.Candidate, l net.Listener, m *progressReporter) error {
	responseTimeout := min(maxElectorResponseTimeout, e.TTL/20)
	a := &leaderHandler{leader: cand.Leader, timeout: responseTimeout, validity: e.Poll + responseTimeout}
	log := newLogger(m.out, slog.LevelWarn.String(), LogText)
	server := httpapi.NewServer(a, log, admission.NewConnLimit(httpapi.MaxOpsConnections, log))
	server.WriteTimeout = electorWriteTimeout // responses are small; only a client that is not reading takes longer
	defer server.Close()
	if l != nil {
		m.print("listening on %s; applications must poll at least every %s", l.Addr(), e.Poll)
		go func() { _ = server.Serve(l) }() // returns on Close
	}
	<-ctx.Done()
	return resignWithNotice(cand, a.validity)
}

// check returns an error if a flag is out of range. It sets ID and Poll if they were not given.
func (e *electorCommand) check(c *invocation) error {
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
		return c.flagError("poll", "%s is not between 0s and half of the TTL, %s: raise --ttl", e.Poll, e.TTL/2)
	}
	if e.ID == "" {
		host, err := c.host.hostname()
		if err != nil {
			return c.flagError("id", "is missing, and this machine has no host name: %v", err)
		}
		e.ID = host
	}
	if len(e.ID) > lease.MaxOwnerLen || e.ID != sanitize(e.ID) {
		return c.flagError("id", "must be at most %d bytes of printable characters", lease.MaxOwnerLen)
	}
	return nil
}

// listen listens on the --http address. It returns nil if the flag is not set.
func (e *electorCommand) listen(c *invocation) (net.Listener, error) {
	if e.HTTP == "" {
		return nil, nil
	}
	addr, err := parseListenAddr(e.HTTP)
	if err != nil {
		return nil, c.flagError("http", "%v", err)
	}
	l, err := httpapi.Listen(context.Background(), "tcp", formatListenAddr(addr))
	if err != nil {
		return nil, fmt.Errorf("%w; choose another address with --http", err)
	}
	return l, nil
}

// resignWithNotice withdraws the candidate and returns once the notice period has passed. That gives every
// application time to poll once more and learn that there is no leader.
func resignWithNotice(cand *candidate.Candidate, notice time.Duration) error {
	ctx, cancel := context.WithTimeout(context.Background(), notice+releaseTimeout)
	defer cancel()
	noticeTimer := time.NewTimer(notice)
	defer noticeTimer.Stop()
	err := cand.Release(ctx, notice)
	<-noticeTimer.C
	if err != nil {
		return errors.New(errorText(err) + "; another candidate can take over when the TTL expires")
	}
	return nil
}

// leaderHandler responds to applications byte for byte as the leader-elector image does. No header may contain the
// host name, because readiness probes search all of curl's output for it.
type leaderHandler struct {
	leader   func(ctx context.Context, lasting time.Duration) string
	timeout  time.Duration // maximum time to serve a request
	validity time.Duration // how long a response must remain true
}

func (a *leaderHandler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	ctx, cancel := context.WithTimeout(r.Context(), a.timeout)
	defer cancel()
	leader := a.leader(ctx, a.validity)
	if r.URL.Path == "/health" {
		if leader == "" {
			w.WriteHeader(http.StatusInternalServerError)
		}
		return
	}
	body, err := json.Marshal(struct {
		Name string `json:"name"`
	}{leader})
	if err == nil { // marshaling a string never fails
		_, _ = w.Write(body)
	}
}
