package cli

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/sidelock/sidelock/api"
	"github.com/sidelock/sidelock/client"
	"github.com/sidelock/sidelock/client/admin"
	"github.com/sidelock/sidelock/server/config"
)

// defaultServer is the default of --server.
const defaultServer = "http://localhost:5625"

// connection has the flags of every command that asks a sidecar.
type connection struct {
	Server     string `flag:"server" env:"" placeholder:"URL" default:"http://localhost:5625" help:"Sidecar to ask: http://host:port, https://host:port or unix:///path/to/socket."`
	APIKeyFile string `flag:"api-key-file" env:"" placeholder:"FILE" help:"File with the API key. $SIDELOCK_API_KEY can hold the key itself instead."`
	APICA      string `flag:"api-ca" env:"" placeholder:"FILE" help:"CA certificates for https, in PEM. Default: those of this machine."`
}

// apiKeyVar holds the API key itself. There is no flag for that: all users of the machine can read
// a command line.
const apiKeyVar = envPrefix + "API_KEY"

// url returns the sidecar's address. --server may also be host:port, or a host alone.
func (s *connection) url() string {
	address := s.Server
	if strings.Contains(address, "://") {
		return address
	}
	if _, _, err := net.SplitHostPort(address); err != nil {
		address += ":5625"
	}
	if s.APICA != "" {
		return "https://" + address
	}
	return "http://" + address
}

// client returns a client for the sidecar.
func (s *connection) client(c *call, options ...client.Option) (*client.Client, error) {
	c.server = s.url()
	switch key := c.env[apiKeyVar]; {
	case s.APIKeyFile != "" && key != "" && c.origin["api-key-file"] != "":
		return nil, c.fault("api-key-file", "%s is set too: unset one of them", apiKeyVar)
	case s.APIKeyFile != "":
		options = append(options, client.WithAPIKeyFile(s.APIKeyFile))
	case key != "":
		options = append(options, client.WithAPIKey(key))
	}
	if s.APICA != "" {
		pem, err := os.ReadFile(s.APICA)
		if err != nil {
			return nil, c.fault("api-ca", "%v", err)
		}
		options = append(options, client.WithCA(pem))
	}
	if u, err := url.Parse(s.url()); err == nil && u.Scheme == "http" && !loopback(u.Hostname()) && s.hasKey(c) {
		c.warnings = append(c.warnings, fmt.Sprintf(
			"the API key goes to %s in plain text: use https://, or a sidecar on this machine", u.Host))
		c.warn()
	}
	cl, err := client.New(s.url(), append(options, c.host.options...)...)
	if err != nil {
		return nil, usageError(plainError(err))
	}
	return cl, nil
}

// hasKey reports whether an API key was given.
func (s *connection) hasKey(c *call) bool { return s.APIKeyFile != "" || c.env[apiKeyVar] != "" }

// waitingClient returns a client for a command that waits for its sidecar. m reports failed attempts.
func (s *connection) waitingClient(m *messages, options ...client.Option) (*client.Client, error) {
	return s.client(m.c, append(options, client.WithOnRetry(m.failedAttempt))...)
}

// admin returns a client for a command that asks once. The sidecar itself retries during a change of Raft
// leader, so an error usually means that no sidecar runs.
func (s *connection) admin(c *call) (*admin.Admin, error) {
	cl, err := s.client(c, client.WithRetryFor(askAgainFor))
	return admin.New(cl), err
}

// connect is like admin. It returns an error at once if the sidecar does not answer: the calls that
// follow may take longer.
func (s *connection) connect(ctx context.Context, c *call) (*admin.Admin, error) {
	cl, err := s.admin(c)
	if err != nil {
		return nil, err
	}
	return cl, c.checkAnswers(ctx, cl)
}

// reading has the flags of commands that show locks and elections.
type reading struct {
	connection
	outputFlag
}

// reader returns a client for reads, and the group as the sidecar sees it. Without a majority, the client
// reads what this sidecar knew last. JSON is for programs, which must ask for old data themselves.
func (r *reading) reader(ctx context.Context, c *call) (*admin.Admin, *api.Cluster, error) {
	cl, err := r.admin(c)
	if err != nil {
		return nil, nil, err
	}
	group, err := c.settledCluster(ctx, cl, func(g *api.Cluster) bool { return g.Health.State != stopped || r.json() })
	switch {
	case errors.As(err, new(*client.Error)): // the API key may read locks, and not the group
		return cl, &api.Cluster{}, nil
	case err == nil && group.Health.State == stopped && !r.json():
		cl = cl.Local()
	}
	return cl, group, err
}

// reportOutage prints why the data above may be old, if there is no majority.
func (c *call) reportOutage(group *api.Cluster) {
	if group.Health.State == stopped {
		c.out.line("\nthis is what the sidecar knew last, because the group does not answer: %s; "+
			"`sidelock status` says more", safe(group.Health.Says))
	}
}

// errSilent is the error of a sidecar that does not answer what it can answer from memory.
var errSilent = errors.New("does not answer: it is paused (`kill -CONT PID`) or hangs (restart it), " +
	"or a firewall is in the way")

// cluster returns the group as the sidecar knows it, or [errSilent] after answerWithin.
func (c *call) cluster(ctx context.Context, sidecar *admin.Admin) (*api.Cluster, error) {
	asked, end := context.WithTimeout(ctx, answerWithin)
	defer end()
	group, err := sidecar.Cluster(asked)
	if err != nil && asked.Err() != nil && ctx.Err() == nil && !dialFailed(err) {
		err = fmt.Errorf("%s %w", c.server, errSilent)
	}
	return group, err
}

// settledCluster asks for the group, and asks again for up to settleWithin until settled returns true.
func (c *call) settledCluster(ctx context.Context, sidecar *admin.Admin,
	settled func(*api.Cluster) bool) (group *api.Cluster, err error) {
	began := time.Now()
	repeat(ctx, settlePollEvery, func() bool {
		group, err = c.cluster(ctx, sidecar)
		return err != nil || time.Since(began) > settleWithin || settled(group)
	})
	return group, err
}

// checkAnswers returns an error if the sidecar does not answer. A refusal is an answer.
func (c *call) checkAnswers(ctx context.Context, sidecar *admin.Admin) error {
	_, err := c.cluster(ctx, sidecar)
	if errors.As(err, new(*client.Error)) {
		return nil
	}
	return err
}

// administration has the flags of commands that make administrators' calls.
type administration struct {
	DataDir string `flag:"data-dir" env:"" placeholder:"DIR" help:"Data directory of the sidecar on this machine. Default: that of the sidecar at --server, else as for serve."`

	connection
}

// adminClient returns a client for administrators' calls. It uses the API if the command line has
// --api-key-file, or if a key is given and no --data-dir. Otherwise it uses the admin socket.
func (a *administration) adminClient(ctx context.Context, c *call) (*admin.Admin, error) {
	if a.hasKey(c) && (c.onCommandLine("api-key-file") || !c.isSet("data-dir")) {
		return a.connect(ctx, c)
	}
	dir := a.DataDir
	if dir == "" {
		asked, err := a.admin(c)
		if err != nil {
			return nil, err
		}
		group, err := c.cluster(ctx, asked)
		if errors.Is(err, errSilent) { // it would not answer at its admin socket either
			return nil, err
		}
		dir = orZero(orZero(group).Node.DataDir)
	}
	dir, err := c.dataDir(dir)
	if err != nil {
		return nil, err
	}
	path, err := filepath.Abs(filepath.Join(dir, config.AdminSocket))
	if err != nil {
		return nil, err
	}
	c.server = "unix://" + path
	cl, err := client.New(c.server, append([]client.Option{client.WithRetryFor(askAgainFor)}, c.host.options...)...)
	if err != nil {
		return nil, err
	}
	if err := c.checkAnswers(ctx, admin.New(cl)); err != nil {
		return nil, errors.New(plainError(err) + ". Run this as the sidecar's user or root, on its machine (in a " +
			"container: inside it), with its --data-dir; or use an API key with admin")
	}
	return admin.New(cl), nil
}

// onCommandLine reports whether the command line itself sets the flag.
func (c *call) onCommandLine(flag string) bool { return c.isSet(flag) && c.origin[flag] == "" }
