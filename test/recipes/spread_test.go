//go:build e2e

package recipes_test

import (
	"context"
	"fmt"
	"maps"
	"sync"
	"testing"
	"time"

	"github.com/sidelock/sidelock/client"
	"github.com/sidelock/sidelock/test/support/testcluster"
	"github.com/sidelock/sidelock/test/support/testenv"
)

// runCandidate repeatedly campaigns in an election through node n until ctx is done.
func runCandidate(ctx context.Context, t *testing.T, n *testcluster.Node, election string) {
	c, err := client.New("http://"+n.API, client.WithOwner(n.Name))
	if err != nil {
		t.Error(err)
		return
	}
	defer c.Close()
	for ctx.Err() == nil {
		l, err := c.Campaign(ctx, election, "", client.HoldOptions{TTL: time.Hour})
		if err != nil {
			continue
		}
		select {
		case <-ctx.Done():
		case <-l.Context().Done():
		}
		_ = l.Release(context.WithoutCancel(ctx))
	}
}

// After a rolling restart, the pod that was restarted first leads every election.
func TestSpreadScript_OneLeadsAll_BalancesLeaders(t *testing.T) {
	t.Parallel()
	cluster := testcluster.Start(t, 3)
	const elections = 6
	ctx, stop := context.WithCancel(t.Context())
	var candidates sync.WaitGroup
	t.Cleanup(func() { stop(); candidates.Wait() })
	leaders := func() (count map[string]int, waiting int) {
		count = map[string]int{}
		for i := range elections {
			e := cluster.Nodes[0].Get(fmt.Sprintf("/v1/elections/shard-%d", i)).Want(t, 200).Body
			if e.Leader != nil {
				count[e.Leader.Owner]++
			}
			waiting += len(e.Standbys)
		}
		return count, waiting
	}
	for nodes, n := range cluster.Nodes { // every election queues its candidates in node order
		for i := range elections {
			candidates.Go(func() { runCandidate(ctx, t, n, fmt.Sprintf("shard-%d", i)) })
		}
		testcluster.Eventually(t, testenv.Timeout, n.Name+" to stand for all elections", func() error {
			if count, waiting := leaders(); count["n1"] != elections || waiting != nodes*elections {
				return fmt.Errorf("leaders %v, %d waiting", count, waiting)
			}
			return nil
		})
	}
	term := openTerminal(t, cluster, testcluster.PathWithSidelock(t))
	term.do("./spread.sh shard- | grep -c ' took over from ' >handovers; cat handovers", "6")
	if count, _ := leaders(); !maps.Equal(count, map[string]int{"n1": 2, "n2": 2, "n3": 2}) {
		t.Errorf("leaders after that: %v", count)
	}
}
