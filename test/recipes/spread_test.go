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
	"github.com/sidelock/sidelock/test/chaos"
)

// candidate stands for an election through a node, again and again, until ctx ends.
func candidate(ctx context.Context, t *testing.T, n *chaos.Node, election string) {
	c, err := client.New("http://"+n.API, client.WithOwner(n.Name))
	if err != nil {
		t.Error(err)
		return
	}
	defer c.Close()
	for ctx.Err() == nil {
		l, err := c.Campaign(ctx, election, "", client.HoldOptions{})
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

// After a rolling restart, the pod that was restarted first leads everything.
func TestSpreadScript_OneLeadsAll_EachLeadsItsShare(t *testing.T) {
	t.Parallel()
	g := chaos.Start(t, 3)
	const elections = 6
	ctx, stop := context.WithCancel(t.Context())
	var standing sync.WaitGroup
	t.Cleanup(func() { stop(); standing.Wait() })
	leaders := func() (count map[string]int, waiting int) {
		count = map[string]int{}
		for i := range elections {
			e := g.Nodes[0].Get(fmt.Sprintf("/v1/elections/shard-%d", i)).Want(t, 200).Body
			if e.Leader != nil {
				count[e.Leader.Owner]++
			}
			waiting += len(e.Candidates)
		}
		return count, waiting
	}
	for nodes, n := range g.Nodes { // the queue of each election is in the order of the nodes
		for i := range elections {
			standing.Go(func() { candidate(ctx, t, n, fmt.Sprintf("shard-%d", i)) })
		}
		chaos.Until(t, 30*time.Second, n.Name+" to stand for all elections", func() error {
			if count, waiting := leaders(); count["n1"] != elections || waiting != nodes*elections {
				return fmt.Errorf("leaders %v, %d waiting", count, waiting)
			}
			return nil
		})
	}
	x := open(t, g, withProgram())
	x.do("./spread.sh shard- | grep -c ' leads after ' >handovers; cat handovers", "6")
	if count, _ := leaders(); !maps.Equal(count, map[string]int{"n1": 2, "n2": 2, "n3": 2}) {
		t.Errorf("leaders after that: %v", count)
	}
}
