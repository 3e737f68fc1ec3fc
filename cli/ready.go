package cli

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"

	"github.com/sidelock/sidelock/cli/internal/flags"
	"github.com/sidelock/sidelock/client/admin"
	"github.com/sidelock/sidelock/server/config"
)

// checkReadiness implements `sidelock status --ready`, which is the health check of the container image. It requests
// nothing but /readyz, because the operations port would count a request for the API as failed.
func (s *statusCommand) checkReadiness(ctx context.Context, inv *invocation) error {
	connect := s.newOneShotClient
	if checksOwnNode(inv.env, inv.flags.OnCommandLine) {
		connect = connectToOwnNode
	} else if err := s.requireOneServer(inv, "--ready"); err != nil {
		return err
	}
	cl, err := connect(inv)
	if err != nil {
		return err
	}
	if err := inv.checkEndpoint(ctx, cl, "/readyz", nil); err != nil {
		return err
	}
	inv.out.printLine("ready")
	return nil
}

// ignoresEnv keeps even an invalid client variable from failing the health check.
func (s *statusCommand) ignoresEnv(env environment, onCommandLine func(flag string) bool) bool {
	return s.ReadinessOnly && checksOwnNode(env, onCommandLine)
}

// checksOwnNode reports whether --ready is about the node that the environment configures, as it always does in the
// image. The client variables do not count then, because they may name any node.
func checksOwnNode(env environment, onCommandLine func(flag string) bool) bool {
	return !onCommandLine("server") &&
		(env[flags.EnvName("data-dir")] != "" || env[flags.EnvName("config")] != "" || env[flags.ImageDefaultEnvName("data-dir")] != "")
}

// connectToOwnNode returns a client for the admin socket of the node that the environment configures. If there is no
// such socket, the client uses that node's operations port.
func connectToOwnNode(inv *invocation) (*admin.Admin, error) {
	dir, err := inv.findDataDir("")
	if err != nil {
		return nil, err
	}
	socket := filepath.Join(dir, config.AdminSocketName)
	if _, err := os.Stat(socket); errors.Is(err, fs.ErrNotExist) {
		addr, err := flags.LookupServeSetting(inv.env, "ops-addr")
		if err != nil {
			return nil, err
		}
		if addr != "" {
			return inv.clientWithoutCredentials("http://" + loopbackIfUnspecified(addr))
		}
	}
	if err := checkSocketInThisContainer(socket); err != nil {
		return nil, fmt.Errorf("failed to find the node: %w; if it is running, set %s to its data directory", err,
			flags.EnvName("data-dir"))
	}
	return inv.adminSocketClient(dir)
}

// loopbackIfUnspecified returns the address to dial for a listen address.
func loopbackIfUnspecified(addr string) string {
	host, port, err := net.SplitHostPort(addr)
	switch {
	case err == nil && (host == "" || host == "0.0.0.0"):
		return net.JoinHostPort("127.0.0.1", port)
	case host == "::":
		return net.JoinHostPort("::1", port)
	}
	return addr
}
