package cli

import (
	"errors"
	"path/filepath"
	"strings"

	"github.com/sidelock/sidelock/internal/discover"
	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/metrics"
	"github.com/sidelock/sidelock/server/config"
)

// check derives the fields that the flags leave open, and checks the configuration. Its error has
// one line for each mistake. `serve` refuses to start with an error, `doctor` reports it.
func (s *serveCommand) check(c *call) error {
	s.Warnings = c.warnings
	if !c.isSet("cluster-size") {
		s.ClusterSize = 1
	}
	s.DrainAlone = c.isSet("drain-timeout")
	peer, listeners := s.checkListeners(c)
	return errors.Join(
		s.checkNode(c),
		s.checkDataDir(c),
		s.checkNumbers(c),
		s.checkNames(c),
		listeners,
		s.checkAPIFiles(c),
		s.checkTrust(c),
		s.checkClosed(c, peer),
		s.checkAdvertise(c, peer),
		s.checkJoin(c),
		s.checkGroup(c, peer),
	)
}

func (s *serveCommand) checkNode(c *call) error {
	if s.Node == "" {
		var err error
		if s.Node, err = c.host.hostname(); err != nil {
			return c.fault("node", "this machine's host name is not known (%v): give the node a name", err)
		}
	}
	return c.checkName("node", s.Node)
}

func (s *serveCommand) checkDataDir(c *call) (err error) {
	if s.DataDir, err = c.dataDir(s.DataDir); err != nil {
		return err
	}
	if socket, err := filepath.Abs(filepath.Join(s.DataDir, config.AdminSocket)); err == nil && len(socket) > maxSocketPath {
		s.Warnings = append(s.Warnings, "administrators' calls are not available here, because the path "+socket+
			" is too long for a socket: choose a shorter --data-dir, or use an API key with admin")
	}
	return nil
}

func (s *serveCommand) checkNumbers(c *call) error {
	voters := checkRange(c, "voters", s.Voters, 1, maxVoters)
	if voters == nil && s.Voters%2 == 0 {
		voters = c.fault("voters",
			"%d voters survive no more failures than %d, and every commit waits for one more: use an odd number", s.Voters,
			s.Voters-1)
	}
	return errors.Join(
		voters,
		checkRange(c, "cluster-size", s.ClusterSize, 1, maxClusterSize),
		checkRange(c, "spares", s.Spares, 0, maxSpares),
		checkRange(c, "max-leases", s.MaxLeases, lease.FewestLeases, lease.MostLeases),
		checkRange(c, "max-state-mib", s.MaxStateMiB, 1, lease.MostStateMiB),
		checkRange(c, "drain-timeout", s.DrainTimeout, 0, maxDrainTimeout),
	)
}

func (s *serveCommand) checkNames(c *call) error {
	var errs []error
	if s.Zone != "" {
		errs = append(errs, c.checkName("zone", s.Zone))
	}
	if s.ClusterName != "" {
		errs = append(errs, c.checkName("cluster-name", s.ClusterName))
	}
	for _, host := range s.AllowHost {
		if strings.HasSuffix(host, ".") || discover.CheckHost(host) != nil {
			errs = append(errs, c.fault("allow-host", "%q is not a host name: no port, no pattern, no dot at the end", host))
		}
	}
	for _, name := range s.MetricsNames {
		errs = append(errs, c.checkName("metrics-names", name))
	}
	if n := len(s.MetricsNames); n > metrics.MaxNames {
		errs = append(errs, c.fault("metrics-names", "has %d items, at most %d are allowed", n, metrics.MaxNames))
	}
	return errors.Join(errs...)
}
