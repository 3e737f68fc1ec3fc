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
	"github.com/sidelock/sidelock/httpapi/clientconn"
	"github.com/sidelock/sidelock/httpapi/limits"
	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode"
	"github.com/sidelock/sidelock/server/logging"
)

const (
	// maxElectorResponseTimeout is the longest time that the elector may take to find out who the leader is.
	maxElectorResponseTimeout = 500 * time.Millisecond
	// electorWriteTimeout is how long an application may take to read the elector's response.
	electorWriteTimeout = 5 * time.Second
)

// electorCommand implements `sidelock kubernetes-elector`. It accepts the flags of the leader-elector image.
type electorCommand struct {
	Election          string        `flag:"election" required:"" placeholder:"NAME" help:"Name of the election."`
	ElectionNamespace string        `flag:"election-namespace" placeholder:"NAME" default:"default" help:"Prefix of the election's name in sidelock, which is NAMESPACE.NAME."`
	ID                string        `flag:"id" placeholder:"TEXT" help:"Name of this candidate, unique in the election. Default: the host name."`
	HTTPAddr          string        `flag:"http" placeholder:"HOST:PORT" help:"Address on which to serve the leader's name, such as 0.0.0.0:4040. Default: none."`
	TTL               time.Duration `flag:"ttl" placeholder:"TIME" default:"10s" help:"Time until others can take over if this machine fails."`
	PollInterval      time.Duration `flag:"poll" placeholder:"TIME" help:"Longest interval at which an application polls. Default and maximum: half of the TTL."`
	clientFlags

	// These flags configure the Kubernetes API client in the original image. They are accepted and ignored, because
	// existing manifests still pass them.
	IgnoredValueFlags []string `flag:"v,kubeconfig,api-version,certificate-authority,client-certificate,client-key,cluster,context,namespace,password,token,user,username,stderrthreshold,vmodule" hidden:"" help:"Ignored."`
	IgnoredBoolFlags  bool     `flag:"use-cluster-credentials,alsologtostderr,insecure-skip-tls-verify,logtostderr,match-server-version" hidden:"" help:"Ignored."`
}

const electorHelp = betaHelp + `Campaign in an election and respond to GET / with the leader's {"name":"ID"},
like the retired Kubernetes leader-elector sidecar. The name is "" if there is
no leader, or if the leader could change before the next poll.`

// Run campaigns until it receives a signal.
func (e *electorCommand) Run(ctx context.Context, inv *invocation) error {
	if err := e.validate(inv); err != nil {
		return err
	}
	progress := newProgressReporter(inv, nil)
	defer progress.out.Flush()
	cl, err := e.retryingClient(progress)
	if err != nil {
		return err
	}
	listener, err := e.listen(inv)
	if err != nil {
		return err
	}
	cand := candidate.Campaign(cl, candidate.Options{
		Election: e.electionName(),
		Value:    e.ID,
		Owner:    e.ID,
		TTL:      e.TTL,
		Clock:    raftnode.SystemClock{}.SinceBoot,
		OnError:  progress.reportFailure,
	})
	return e.serveLeaderName(ctx, cand, listener, progress)
}

// electionName returns the election's name in sidelock.
func (e *electorCommand) electionName() string { return e.ElectionNamespace + "." + e.Election }

// serveLeaderName serves the leader's name to applications until ctx is done, and then resigns.
func (e *electorCommand) serveLeaderName(
	ctx context.Context, cand *candidate.Candidate, l net.Listener, progress *progressReporter,
) error {
	responseTimeout := min(maxElectorResponseTimeout, e.TTL/20)
	a := &leaderNameHandler{
		lookupLeader:           cand.Leader,
		timeout:                responseTimeout,
		minRemainingLeadership: e.PollInterval + responseTimeout,
	}
	log := logging.New(progress.out, slog.LevelWarn.String(), logging.FormatText)
	server := httpapi.NewServer(a, log, limits.NewConnLimiter(httpapi.MaxOpsConnections, log))
	server.WriteTimeout = electorWriteTimeout // responses are small; only a client that is not reading takes longer
	defer server.Close()
	if l != nil {
		progress.print("listening on %s; applications must poll at least every %s", l.Addr(), e.PollInterval)
		go func() { _ = server.Serve(l) }() // returns on Close
	}
	<-ctx.Done()
	return resignAndAwaitNotice(cand, a.minRemainingLeadership)
}

// validate returns an error if a flag is out of range. It fills in the defaults of --id and --poll.
func (e *electorCommand) validate(inv *invocation) error {
	if err := inv.validateNameFlag("election", e.electionName()); err != nil {
		return err
	}
	if err := validateRange(inv, "ttl", e.TTL, lease.MinTTL, lease.MaxTTL); err != nil {
		return err
	}
	if !inv.isFlagSet("poll") {
		e.PollInterval = e.TTL / 2
	}
	if e.PollInterval < 0 || e.PollInterval > e.TTL/2 {
		return inv.flagError("poll", "%s is not between 0s and %s (half of the TTL): lower --poll or raise --ttl",
			e.PollInterval, e.TTL/2)
	}
	if e.ID == "" {
		host, err := inv.host.hostname()
		if err != nil {
			return inv.flagError("id", "is missing, and this machine has no host name: %v", err)
		}
		e.ID = host
	}
	if e.ID != "" && lease.ValidateOwner(e.ID) != nil {
		return inv.flagError("id", "must be at most %d bytes of printable characters", lease.MaxOwnerLen)
	}
	return nil
}

// listen listens on the --http address. It returns nil if the flag is not set.
func (e *electorCommand) listen(inv *invocation) (net.Listener, error) {
	if e.HTTPAddr == "" {
		return nil, nil
	}
	addr, err := parseListenAddr(e.HTTPAddr)
	if err != nil {
		return nil, inv.flagError("http", "%v", err)
	}
	l, err := clientconn.Listen(context.Background(), "tcp", formatListenAddr(addr))
	if err != nil {
		return nil, fmt.Errorf("%w; choose another address with --http", err)
	}
	return l, nil
}

// resignAndAwaitNotice withdraws the candidate from the election and blocks until the notice period has passed. The
// elector keeps serving during that period, so every application polls once more and learns that there is no leader.
func resignAndAwaitNotice(cand *candidate.Candidate, notice time.Duration) error {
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

// leaderNameHandler is the HTTP handler that applications poll for the name of the leader. Its responses are
// identical to those of the Kubernetes leader-elector image, which it replaces: {"name":"ID"}, or just a status
// code for /health.
//
// Existing readiness probes decide whether their pod is the leader by searching curl's whole output for the pod's host
// name. No response header may therefore contain the host name, or every pod would look like the leader.
type leaderNameHandler struct {
	// lookupLeader returns the name of the leader. It returns "" if the leadership might end within the duration
	// validity.
	lookupLeader           func(ctx context.Context, validity time.Duration) string
	timeout                time.Duration // maximum time to serve a request
	minRemainingLeadership time.Duration // how long the reported leader must remain the leader
}

func (h *leaderNameHandler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	ctx, cancel := context.WithTimeout(r.Context(), h.timeout)
	defer cancel()
	leader := h.lookupLeader(ctx, h.minRemainingLeadership)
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
