//go:build e2e

package e2e_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/sidelock/sidelock/api"
	"github.com/sidelock/sidelock/test/support/apitest"
	"github.com/sidelock/sidelock/test/support/openapicheck"
	"github.com/sidelock/sidelock/test/support/testcluster"
	"github.com/sidelock/sidelock/test/support/testenv"
)

func TestBootstrap_ThreeNodes_EveryNodeServesRequests(t *testing.T) {
	parallel(t)
	g := testcluster.Start(t, 3)
	id := ""
	for _, n := range g.Nodes {
		testcluster.Eventually(t, testenv.Timeout, n.Name+" to see three healthy voters", func() error {
			a := n.Get("/v1/cluster").Want(t, 200)
			if id == "" {
				id = a.Body.ID
			}
			if a.Body.ID == "" || a.Body.ID != id || len(a.Body.Members) != 3 || a.Body.FailureTolerance != 1 {
				return fmt.Errorf("want cluster %s with three members and a failure tolerance of 1: %s", id, a)
			}
			for _, m := range a.Body.Members {
				if m.Role != "voter" || !m.IsHealthy() {
					return fmt.Errorf("%s is no healthy voter: %s", m.Name, a)
				}
			}
			return nil
		})
	}
	var tokens []uint64
	for i, n := range g.Nodes {
		grant := n.Post("/v1/locks/through-each", "ttl", "1h").Want(t, 201).Body
		tokens = append(tokens, grant.Token)
		if grant.Owner != n.Name {
			t.Errorf("the default owner is %q, want %q", grant.Owner, n.Name)
		}
		for _, other := range g.NodesExcept(n) {
			wantHolder(t, other, "through-each", n.Name, grant.Token)
			other.Post("/v1/locks/through-each", "ttl", "1h").Want(t, 423, "lock_held")
		}
		next := g.Nodes[(i+1)%3]
		next.Put("/v1/locks/through-each", "lease", grant.Lease).Want(t, 200)
		next.Delete("/v1/locks/through-each", "lease", grant.Lease).Want(t, 200)
		n.Delete("/v1/locks/through-each", "lease", grant.Lease).Want(t, 200)
		n.Put("/v1/locks/through-each", "lease", grant.Lease).Want(t, 410, "lease_ended")
	}
	wantIncreasing(t, tokens...)
}

func TestBadInput_RealProcess_ReturnsExpectedErrors(t *testing.T) {
	parallel(t)
	g := testcluster.Start(t, 1)
	check, err := openapicheck.New(api.OpenAPI())
	if err != nil {
		t.Fatal(err)
	}
	began := time.Now()
	before := g.Nodes[0].Get("/v1/cluster").Want(t, 200).Body.AppliedIndex
	apitest.RunInvalidInputCases(t, g.Nodes[0].API, check)
	accepted := uint64(0)
	for _, c := range apitest.InvalidInputCases() {
		if c.WantStatus == 201 {
			accepted++
		}
	}
	entries := g.Nodes[0].Get("/v1/cluster").Want(t, 200).Body.AppliedIndex - before
	if ticks := uint64(time.Since(began)/(100*time.Millisecond)) + 10; entries > accepted+ticks {
		t.Errorf("%d log entries for %d accepted requests: rejected requests must not add entries", entries, accepted)
	}
}
