package consul

import (
	"net"
	"os/exec"
	"testing"

	"github.com/sidelock/sidelock/test/support/testcluster"
	"github.com/sidelock/sidelock/test/support/testenv"
)

// python is the interpreter for which Debian's package python3-consul is installed.
const python = "/usr/bin/python3"

// pythonElectionScript runs a typical python-consul leader election and asserts the result of each step.
const pythonElectionScript = `
import consul, sys

c = consul.Consul(host=sys.argv[1], port=int(sys.argv[2]))
other = consul.Consul(host=sys.argv[1], port=int(sys.argv[2]))
mine = c.session.create(name='mine', ttl=600, behavior='delete', lock_delay=0)
theirs = other.session.create(name='theirs', ttl=600, lock_delay=60)

index, data = c.kv.get('service/leader')
assert data is None, data
assert c.kv.put('service/leader', 'me', acquire=mine) is True
assert other.kv.put('service/leader', 'them', acquire=theirs) is False
index, data = other.kv.get('service/leader')
assert data['Value'] == b'me' and data['Session'] == mine, data
assert c.session.renew(mine)['TTL'] == '600s'
again, data = other.kv.get('service/leader', index=index, wait='1s')
assert again == index and data['Session'] == mine, (again, data)

assert c.kv.put('service/config', 'one', cas=0) is True
assert c.kv.put('service/config', 'two', cas=0) is False
index, data = c.kv.get('service/', recurse=True)
assert [(e['Key'], e['Value'], e.get('Session')) for e in data] == [
    ('service/config', b'one', None), ('service/leader', b'me', mine)], data
assert c.kv.put('service/config', 'two', cas=data[0]['ModifyIndex']) is True
assert other.kv.get('service/', keys=True)[1] == ['service/config', 'service/leader']
assert c.kv.delete('service/config') is True

index = other.kv.get('service/leader')[0]
assert c.kv.put('service/leader', 'me', release=theirs) is False
assert c.kv.put('service/leader', 'me', release=mine) is True
gone, data = other.kv.get('service/leader', index=index, wait='5s')
assert gone != index and data is None, (gone, data)
assert other.kv.put('service/leader', 'them', acquire=theirs) is True
assert other.session.destroy(theirs) is True
assert c.kv.put('service/leader', 'me', acquire=mine) is False, 'the lock-delay'
assert c.session.destroy(mine) is True
try:
    c.session.renew(mine)
    raise AssertionError('renewed after its end')
except consul.NotFound:
    pass
`

func TestPython_LeaderElection_Works(t *testing.T) {
	t.Parallel()
	runPython(t, pythonElectionScript, "--enable-consul-api")
}

// runPython starts a node with the given flags, and runs a script with the node's host and port as its arguments.
func runPython(t *testing.T, script string, flags ...string) {
	t.Helper()
	testenv.Require(t, python)
	if err := exec.Command(python, "-I", "-c", "import consul").Run(); err != nil {
		testenv.Unavailable(t, "python3-consul is not installed")
	}
	host, port, err := net.SplitHostPort(testcluster.Start(t, 1, flags...).Nodes[0].API)
	if err != nil {
		t.Fatal(err)
	}
	if out, err := exec.CommandContext(t.Context(), python, "-I", "-c", script, host, port).CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}
