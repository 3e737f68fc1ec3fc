//go:build e2e

package chaos_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sidelock/sidelock/test/chaos"
	"github.com/sidelock/sidelock/test/support/testca"
)

// Established connections outlive the certificates, so the cluster keeps working until one of them breaks.
func TestStatus_PeerCertificatesExpired_ReportsUnhealthy(t *testing.T) {
	t.Parallel()
	f := credentialFiles{t, t.TempDir()}
	own := f.certificate(testca.New(t), "own", "prod", testca.ExpiresAt(time.Now().Add(15*time.Second)))
	g := chaos.NewUnstarted(t, 3, own...)
	for _, n := range g.Nodes {
		n.Start()
	}
	g.AwaitReady()
	status := func() chaos.CommandResult { return g.Nodes[0].Run("status", "--server", g.Nodes[0].API) }
	soon := "note: n1: the certificate in " + f.dir + "/own.crt expires on"
	if ran := status(); ran.ExitCode != 0 || !strings.Contains(ran.Stdout, soon) {
		t.Errorf("before the end: %+v", ran)
	}
	chaos.Eventually(t, 40*time.Second, "all three certificates to be reported", func() error {
		ran := status()
		named := func(n *chaos.Node) bool {
			return strings.Contains(ran.Stdout, n.Name+": the certificate in "+f.dir+"/own.crt expired on")
		}
		if ran.ExitCode != 3 || slices.ContainsFunc(g.Nodes, func(n *chaos.Node) bool { return !named(n) }) {
			return fmt.Errorf("exit code %d: %s", ran.ExitCode, ran.Stdout)
		}
		return nil
	})
}
