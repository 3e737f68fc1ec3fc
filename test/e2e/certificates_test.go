//go:build e2e

package e2e_test

import (
	"testing"
	"time"

	"github.com/sidelock/sidelock/test/support/testca"
	"github.com/sidelock/sidelock/test/support/testcluster"
	"github.com/sidelock/sidelock/test/support/testenv"
)

// Established connections outlive the certificates, so the cluster keeps working until one of them breaks.
func TestStatus_PeerCertificatesExpired_ReportsUnhealthy(t *testing.T) {
	t.Parallel()
	runAttempts(t, func(t *testing.T, try *attempt) {
		f := credentialFiles{t, t.TempDir()}
		expiry := time.Now().Add(try.scale(25 * time.Second)) // bootstrap and the first election take about 14 s
		own := f.certificate(testca.New(t), "own", "prod", testca.ExpiresAt(expiry))
		g := testcluster.NewUnstarted(t, 3, append(own, testcluster.StableLeaderFlag)...)
		for _, n := range g.Nodes {
			n.Start()
		}
		first := g.Nodes[0]
		var expiring, expired []string
		for _, n := range g.Nodes {
			subject := n.Name + ": the certificate in " + f.dir + "/own.crt"
			expiring = append(expiring, "note: "+subject+" expires on")
			expired = append(expired, subject+" expired on")
		}
		// A node's warning shows that it has connected to the Raft leader, which is impossible after the expiry.
		testcluster.EventuallyWithSlowPoll(t, time.Until(expiry)+testenv.Timeout, "the warnings", func() error {
			err := checkStatus(first, 0, expiring...)
			if err != nil && time.Now().After(expiry) {
				try.Fatalf("before the certificate expired: %v", err)
			}
			return err
		})
		sleep(t.Context(), time.Until(expiry))
		wantStatus(t, first, 3, expired...)
	})
}
