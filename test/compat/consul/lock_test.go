package consul

import (
	"reflect"
	"testing"
	"time"

	"github.com/hashicorp/consul/api"
	"github.com/sidelock/sidelock/test/support/testcluster"
)

// fastLockOptions speed up recovery from faults by using the minimum TTL and a short lock-delay. With a lock-delay
// below one second, the session would live for twice its TTL.
var fastLockOptions = api.LockOptions{Key: key, SessionTTL: ttl.String(), LockDelay: time.Second}

// TestLock_Faults_KeepsMutualExclusion injects faults while three clients, each with its own sidecar, contend for one
// lock.
func TestLock_Faults_KeepsMutualExclusion(t *testing.T) {
	for name, test := range map[string]func(*testing.T, *testcluster.Cluster, *contest){
		"released": func(t *testing.T, _ *testcluster.Cluster, b *contest) {
			for range 3 {
				close(b.next().release)
			}
		},
		"holder killed": func(t *testing.T, _ *testcluster.Cluster, b *contest) {
			b.next().kill()
			b.next()
		},
		"its sidecar killed": func(t *testing.T, _ *testcluster.Cluster, b *contest) {
			c := b.next()
			c.node.Kill()
			c.awaitLoss(time.Second)
			b.next()
		},
		"Raft leader killed": func(t *testing.T, g *testcluster.Cluster, b *contest) {
			c := b.next()
			// The node without a contender led when the test began. Asking again might return the holder's sidecar.
			g.NodesExcept(b.nodes...)[0].Kill()
			select {
			case <-c.lost:
				t.Error("the holder lost the lock with the Raft leader")
			case <-time.After(ttl + 2*time.Second):
			}
			close(c.release)
			b.next()
		},
		"network cut": func(t *testing.T, g *testcluster.Cluster, b *contest) {
			c := b.next()
			g.Links.Isolate(c.node.Name)
			c.awaitLoss(ttl + time.Second)
			b.next()
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			g := testcluster.StartWithLinks(t, 3, "--enable-consul-api")
			nodes := g.Nodes
			if name == "Raft leader killed" {
				nodes = g.NodesExcept(g.Leader())
			}
			test(t, g, startContest(t, nodes, fastLockOptions))
		})
	}
}

// TestLock_SidecarRestarts_VaultKeepsLock uses the same lock options as Vault's ha_storage "consul".
func TestLock_SidecarRestarts_VaultKeepsLock(t *testing.T) {
	t.Parallel()
	g := testcluster.Start(t, 3, "--enable-consul-api")
	vault := api.LockOptions{Key: "vault/core/lock", Value: []byte("some-uuid"),
		SessionName: "Vault Lock", SessionTTL: "15s", LockWaitTime: 15 * time.Second, MonitorRetries: 5}
	b := startContest(t, g.Nodes[:1], vault)
	c := b.next()
	c.node.Kill()
	c.node.Start()
	select {
	case <-c.lost:
		t.Error("the holder lost the lock although its sidecar restarted immediately")
	case <-time.After(12 * time.Second):
	}
	pair, _, err := newClient(t, g.Nodes[1]).KV().Get(vault.Key, nil)
	if err != nil || pair == nil || string(pair.Value) != "some-uuid" || pair.Session == "" {
		t.Errorf("another Vault reads %+v, %v", pair, err)
	}
}

func newClient(t *testing.T, n *testcluster.Node) *api.Client {
	t.Helper()
	c, err := api.NewClient(&api.Config{Address: n.API})
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func TestSession_RenewedOnAnotherNode_IsUnchanged(t *testing.T) {
	t.Parallel()
	g := testcluster.Start(t, 2, "--enable-consul-api")
	local, remote := newClient(t, g.Nodes[0]), newClient(t, g.Nodes[1])
	want := api.SessionEntry{Name: "a name", TTL: longTTL, Behavior: "delete", LockDelay: 3 * time.Second}
	id, _, err := local.Session().Create(&want, nil)
	if err != nil {
		t.Fatal(err)
	}
	s, _, err := remote.Session().Renew(id, nil)
	if err != nil || s == nil {
		t.Fatalf("renewed: %+v, %v", s, err)
	}
	want.ID, want.Node, want.NodeChecks = id, "n1", []string{"serfHealth"}
	want.CreateIndex = s.CreateIndex
	if !reflect.DeepEqual(s, &want) || s.CreateIndex == 0 {
		t.Errorf("renewed: %+v, want %+v", s, want)
	}
	if name, err := remote.Agent().NodeName(); err != nil || name != "n2" { // the first request of `consul lock`
		t.Errorf("the node is called %q, %v", name, err)
	}
	if _, err := remote.Session().Destroy(id, nil); err != nil {
		t.Error(err)
	}
	if s, _, err := local.Session().Renew(id, nil); s != nil || err != nil {
		t.Errorf("renewed after its end: %+v, %v", s, err)
	}
	if s, _, err := local.Session().Info(id, nil); s != nil || err != nil {
		t.Errorf("described after its end: %+v, %v", s, err)
	}
}
