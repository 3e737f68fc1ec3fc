package consul

import (
	"strings"
	"testing"

	"github.com/hashicorp/consul/api"
	"github.com/sidelock/sidelock/test/support/testcluster"
)

func errorOf[T any](_ T, err error) error { return err }

func errorOfCall[T, Meta any](_ T, _ Meta, err error) error { return err }

func TestGo_APIDisabled_EveryCallFails(t *testing.T) {
	t.Parallel()
	c, err := api.NewClient(&api.Config{Address: testcluster.Start(t, 1).Nodes[0].API})
	if err != nil {
		t.Fatal(err)
	}
	lock, err := c.LockKey(key)
	if err != nil {
		t.Fatal(err)
	}
	pair := &api.KVPair{Key: key, Value: []byte("v"), Session: "s"}
	_, _, _, txnErr := c.Txn().Txn(api.TxnOps{{KV: &api.KVTxnOp{Verb: api.KVCAS, Key: key}}}, nil)
	for call, err := range map[string]error{
		"KV.Get":                errorOfCall(c.KV().Get(key, nil)),
		"KV.List":               errorOfCall(c.KV().List("", nil)),
		"KV.Keys":               errorOfCall(c.KV().Keys("", "/", nil)),
		"KV.CAS":                errorOfCall(c.KV().CAS(pair, nil)),
		"KV.Acquire":            errorOfCall(c.KV().Acquire(pair, nil)),
		"KV.Release":            errorOfCall(c.KV().Release(pair, nil)),
		"KV.DeleteCAS":          errorOfCall(c.KV().DeleteCAS(pair, nil)),
		"Txn":                   txnErr,
		"Lock":                  errorOf(lock.Lock(nil)),
		"Session.Info":          errorOfCall(c.Session().Info("s", nil)),
		"Session.Destroy":       errorOf(c.Session().Destroy("s", nil)),
		"Session.List":          errorOfCall(c.Session().List(nil)),
		"Status.Leader":         errorOf(c.Status().Leader()),
		"Agent.Self":            errorOf(c.Agent().Self()),
		"Agent.ServiceRegister": c.Agent().ServiceRegister(&api.AgentServiceRegistration{Name: "web"}),
		"Catalog.Nodes":         errorOfCall(c.Catalog().Nodes(nil)),
		"Health.Service":        errorOfCall(c.Health().Service("web", "", true, nil)),
		"ACL.RoleRead":          errorOfCall(c.ACL().RoleRead("r", nil)),
		"Connect.IntentionGet":  errorOfCall(c.Connect().IntentionGetExact("a", "b", nil)),
		"Namespaces.Read":       errorOfCall(c.Namespaces().Read("n", nil)),
	} {
		if err == nil || !strings.Contains(err.Error(), "--enable-consul-api") || api.IsRetryableError(err) {
			t.Errorf("%s: got %v, want a permanent error that names the flag", call, err)
		}
	}
	// The client discards the body of this response.
	if _, _, err := c.Session().Renew("s", nil); err == nil {
		t.Error("Session.Renew returned no error")
	}
}

const pythonDisabledScript = `
import consul, sys

c = consul.Consul(host=sys.argv[1], port=int(sys.argv[2]))
for call in [
    "kv.get('a')", "kv.get('', recurse=True)", "kv.put('a', 'v', cas=0)", "kv.put('a', 'v', acquire='s')", "kv.delete('a')",
    "session.create(ttl=10)", "session.renew('s')", "session.info('s')", "session.destroy('s')", "session.list()",
    "status.leader()", "agent.self()", "agent.service.register('web')", "agent.check.ttl_pass('c')",
    "catalog.register('n', '10.0.0.1')", "health.service('web')", "event.list()", "acl.info('a')", "query.list()",
    "coordinate.nodes()", "operator.raft_config()",
]:
    try:
        result = eval('c.' + call)
    except consul.ConsulException as e:
        assert '--enable-consul-api' in str(e), (call, e)
    else:
        raise AssertionError((call, result))
`

func TestPython_APIDisabled_EveryCallRaises(t *testing.T) {
	t.Parallel()
	runPython(t, pythonDisabledScript)
}
