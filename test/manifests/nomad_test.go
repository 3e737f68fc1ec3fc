package manifests

import (
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/zclconf/go-cty/cty"
)

const nomadJobPath = "../../deploy/nomad/sidelock.nomad.hcl"

// newAllocation returns the variables that Nomad provides to a job in an allocation.
func newAllocation(host string) allocationVars {
	return allocationVars{
		"NOMAD_SHORT_ALLOC_ID": cty.StringVal("5ae21c8e"), "NOMAD_TASK_DIR": cty.StringVal("/local"), "NOMAD_SECRETS_DIR": cty.StringVal("/secrets"),
		"NOMAD_HOST_ADDR_peer": cty.StringVal(host),
		"node":                 cty.ObjectVal(map[string]cty.Value{"datacenter": cty.StringVal("dc1"), "unique": cty.ObjectVal(map[string]cty.Value{"id": cty.StringVal("n1")})}),
	}
}

func mustReadJob(t *testing.T, file string) *hclBlock {
	t.Helper()
	job, err := readNomadJob(file, newAllocation("10.0.0.1:23456"))
	if err != nil {
		t.Fatal(err)
	}
	return job
}

func TestNomadJob_MatchesServer(t *testing.T) {
	f := loadServerFacts(t)
	for _, found := range checkNomadJob(mustReadJob(t, nomadJobPath), f) {
		t.Error(found)
	}
	text, file := readFile(t, nomadJobPath), filepath.Join(t.TempDir(), "job.hcl")
	for _, s := range []struct{ old, new string }{
		{`hook    = "prestart"`, `hook    = "poststart"`},
		{"leader = true", "leader = false"},
		{`args            = ["serve"]`, `args            = ["dev"]`},
		{"SIDELOCK_OPS_ADDR ", "SIDELOCK_OPS "},
		{"to = 5626", "to = 5625"},
		{`mode = "bridge"`, `mode = "host"`},
		{"count = 3", "count = 2"},
		{"count = 3", "count = 6"},
		{`kill_timeout = "30s"`, `kill_timeout = "20s"`},
		{`kill_timeout = "30s"`, `kill_timeout = "60s"`},
		{"sidelock:1.0.0", "sidelock:latest"},
		{`change_mode = "noop"`, `change_mode = "restart"`},
		{`nomadService "web-sidelock"`, `nomadService "web"`},
		{`perms       = "0400"`, `perms       = "0444"`},
		{"secrets/peer.secret", "local/peer.secret"},
		{"uid         = 65532", "uid         = 0"},
		{"canary           = 1", "canary           = 0"},
	} {
		writeFile(t, file, strings.Replace(text, s.old, s.new, 1))
		if !strings.Contains(text, s.old) || len(checkNomadJob(mustReadJob(t, file), f)) == 0 {
			t.Errorf("%q instead of %q is not noticed", s.new, s.old)
		}
	}
}

// TestNomadTask_Started_WaitsForBootstrap runs the task's command with its environment. The configuration must be
// valid, and the node must wait for the other two.
func TestNomadTask_Started_WaitsForBootstrap(t *testing.T) {
	t.Parallel()
	peer := freeAddress(t)
	job, err := readNomadJob(nomadJobPath, newAllocation(peer))
	if err != nil {
		t.Fatal(err)
	}
	task := job.child("job", "web").child("group", "web").child("task", "sidelock")
	dir := t.TempDir()
	writeFile(t, dir+"/secrets/peer.secret", testSecret)
	writeFile(t, dir+"/local/peers", peer+"\n")
	own := map[string]string{"NOMAD_ALLOC_ID": "5ae21c8e-0000-0000-0000-000000000000", "PATH": os.Getenv("PATH")}
	inside := strings.NewReplacer("/local/", dir+"/local/", "/secrets/", dir+"/secrets/")
	for name, value := range task.child("env", "").attrs {
		own[name] = inside.Replace(value.AsString())
	}
	own["SIDELOCK_PEER_ADDR"], own["SIDELOCK_OPS_ADDR"], own["SIDELOCK_API_ADDR"] = peer, "127.0.0.1:0", "127.0.0.1:0"
	var env []string
	for name, value := range own {
		env = append(env, name+"="+value)
	}
	p := startProcess(t, task.child("config", "").stringListAttr("args"), env)
	ops := p.awaitOpsAddr()
	if live, ready := getStatus(ops, "/livez"), getStatus(ops, "/readyz"); live != 200 || ready != 503 {
		t.Errorf("one of three is live: %d, ready: %d", live, ready)
	}
	p.waitUntil("it waits for the others", func() bool { return strings.Contains(p.log.String(), "waiting to bootstrap") })
	p.wantNoWarningOfSettings()
	p.stop(nomadMaxKillTimeout)
}

func TestNomadApplication_HoldsLock_DoesNotLogLeaseID(t *testing.T) {
	t.Parallel()
	api := freeAddress(t)
	p := startProcess(t, []string{"serve", "--data-dir", t.TempDir() + "/node", "--api-addr", api,
		"--peer-addr", freeAddress(t), "--drain-timeout=0s"}, []string{})
	p.waitUntil("it is ready", func() bool { return getStatus(api, "/readyz") == 200 })
	task := mustReadJob(t, nomadJobPath).child("job", "web").child("group", "web").child("task", "web")
	// The loop runs once, so that its log is complete when the node has stopped.
	adapt := strings.NewReplacer("localhost:5625", api, "; done", "; break; done")
	app := exec.CommandContext(t.Context(), "sh", "-c", adapt.Replace(task.child("config", "").stringListAttr("args")[1]))
	log := &syncBuffer{}
	app.Stdout, app.Stderr = log, log
	if err := app.Start(); err != nil {
		t.Fatal(err)
	}
	p.waitUntil("the application holds the lock", func() bool {
		resp, err := httpClient.Get("http://" + api + "/v1/locks/example")
		if err != nil {
			return false
		}
		defer resp.Body.Close()
		body, err := io.ReadAll(resp.Body)
		return err == nil && strings.Contains(string(body), `"held"`)
	})
	p.stop(exitTimeout)
	if err := app.Wait(); err != nil {
		t.Fatal(err)
	}
	if strings.Contains(log.String(), "sl_") {
		t.Errorf("the log contains a lease ID:\n%s", log)
	}
}
