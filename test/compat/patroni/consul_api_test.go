package patroni

import (
	"os/exec"
	"testing"
	"time"

	"github.com/hashicorp/consul/api"
	"github.com/sidelock/sidelock/test/support/testenv"
)

// dcsScript sends the requests of two Patroni nodes through Patroni's own Consul module.
const dcsScript = `
import sys
from patroni.dcs import get_dcs

def machine(name):
    return get_dcs({'scope': 'main', 'name': name, 'ttl': 1200, 'loop_wait': 10, 'retry_timeout': 60,
                    'consul': {'host': sys.argv[1], 'token': sys.argv[2]}})

one, two = machine('db-1'), machine('db-2')
assert one.get_cluster().initialize is None
assert one.initialize(create_new=True, sysid='7') is True
assert two.initialize(create_new=True, sysid='8') is False
for m in one, two:
    assert m.touch_member({'state': 'running', 'role': 'replica'})
assert one.attempt_to_acquire_leader() is True
assert two.attempt_to_acquire_leader() is False
assert one.set_config_value('{"ttl": 30}')
seen = two.get_cluster()
assert seen.initialize == '7' and seen.config.data == {'ttl': 30}, seen
assert seen.leader.name == 'db-1' and sorted(m.name for m in seen.members) == ['db-1', 'db-2'], seen
assert one.delete_cluster()
assert two.get_cluster().leader is None
assert two.attempt_to_acquire_leader() is True, 'a deleted key is free at once'
`

// TestPatroni_ConsulRequestsFromTwoNodes_Succeed does not need PostgreSQL, so it runs without the long build tag.
func TestPatroni_ConsulRequestsFromTwoNodes_Succeed(t *testing.T) {
	t.Parallel()
	const python = "/usr/bin/python3" // the interpreter that Debian installs Patroni for
	if exec.Command(python, "-c", "import patroni.dcs.consul").Run() != nil {
		testenv.Unavailable(t, "patroni is not installed")
	}
	s := generateSecrets(t)
	script := exec.CommandContext(t.Context(), python, "-c", dcsScript, startSidecar(t, s), s.patroniKey)
	if out, err := script.CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}

// TestLeaderKey_Changes_NotifiesVIPManager watches the leader key with a blocking query, as vip-manager does.
func TestLeaderKey_Changes_NotifiesVIPManager(t *testing.T) {
	t.Parallel()
	s := generateSecrets(t)
	c, err := api.NewClient(&api.Config{Address: startSidecar(t, s), Token: s.patroniKey, WaitTime: 10 * time.Minute})
	if err != nil {
		t.Fatal(err)
	}
	session := &api.SessionEntry{TTL: "600s", Behavior: "delete", LockDelay: time.Millisecond}
	id, _, err := c.Session().Create(session, nil)
	if err != nil {
		t.Fatal(err)
	}
	key := &api.KVPair{Key: "service/main/leader", Value: []byte("db-1"), Session: id}
	if ok, _, err := c.KV().Acquire(key, nil); !ok || err != nil {
		t.Fatalf("acquired %v, %v", ok, err)
	}
	getLeader := func(after uint64) *api.KVPair {
		pair, _, err := c.KV().Get("/service/main/leader",
			&api.QueryOptions{Token: s.vipManagerKey, RequireConsistent: true, WaitIndex: after})
		if err != nil {
			t.Error(err)
		}
		return pair
	}
	before := getLeader(0)
	if before == nil || string(before.Value) != "db-1" {
		t.Fatalf("the leader is %+v", before)
	}
	next := make(chan *api.KVPair, 1)
	go func() { next <- getLeader(before.ModifyIndex) }()
	if _, err := c.Session().Destroy(id, nil); err != nil {
		t.Fatal(err)
	}
	select {
	case pair := <-next:
		if pair != nil {
			t.Errorf("the key without a leader is %+v", pair)
		}
	case <-time.After(testenv.Timeout):
		t.Error("the change is not noticed")
	}
}
