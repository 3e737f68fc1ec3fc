package manifests

import (
	"fmt"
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
func newAllocation(client, peer string) allocationVars {
	return allocationVars{
		"NOMAD_TASK_DIR":       cty.StringVal("/local"),
		"NOMAD_SECRETS_DIR":    cty.StringVal("/secrets"),
		"NOMAD_HOST_ADDR_peer": cty.StringVal(peer),
		"node": cty.ObjectVal(map[string]cty.Value{
			"datacenter": cty.StringVal("dc1"),
			"unique":     cty.ObjectVal(map[string]cty.Value{"name": cty.StringVal(client)}),
		}),
	}
}

func mustReadJob(t *testing.T, file string) *hclBlock {
	t.Helper()
	job, err := readNomadJob(file, newAllocation("client-0", "10.0.0.1:23456"))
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
		{`kill_timeout = "30s"`, `kill_timeout = "10s"`},
		{`kill_timeout = "30s"`, `kill_timeout = "60s"`},
		{"sidelock:1.0.0", "sidelock:latest"},
		{`change_mode = "noop"`, `change_mode = "restart"`},
		{`nomadService "web-sidelock"`, `nomadService "web"`},
		{`perms       = "0400"`, `perms       = "0444"`},
		{"secrets/peer.secret", "local/peer.secret"},
		{"uid         = 65532", "uid         = 0"},
		{"max_parallel     = 1", "max_parallel     = 2"},
		{"max_parallel     = 1", "max_parallel     = 1\ncanary = 1"},
		{`"/data/node"`, `"${NOMAD_TASK_DIR}/node"`},
		{`volume "sidelock"`, `volume "web"`},
		{`"distinct_hosts"`, `"distinct_property"`},
		{`SIDELOCK_LOG_FORMAT       = "json"`, `SIDELOCK_EPHEMERAL = "true"`},
		{`SIDELOCK_LOG_FORMAT       = "json"`, `SIDELOCK_CLUSTER_STATE = "new"`},
	} {
		writeFile(t, file, strings.Replace(text, s.old, s.new, 1))
		if !strings.Contains(text, s.old) || len(checkNomadJob(mustReadJob(t, file), f)) == 0 {
			t.Errorf("%q instead of %q is not noticed", s.new, s.old)
		}
	}
}

// TestNomadJob_AllocationsReplaced_KeepsData creates a cluster with the task's settings. It then replaces all
// allocations at once, which gives the sidecars new ports and task directories.
func TestNomadJob_AllocationsReplaced_KeepsData(t *testing.T) {
	t.Parallel()
	volumes := []string{t.TempDir(), t.TempDir(), t.TempDir()}
	allocs := startAllocations(t, volumes)
	for _, a := range allocs {
		a.waitUntil("it asks for init", func() bool { return strings.Contains(a.log.String(), "sidelock init") })
		if ops := a.awaitOpsAddr(); getStatus(ops, "/livez") != 200 || getStatus(ops, "/readyz") != 503 {
			t.Error("before init, a sidecar must be live and not ready")
		}
	}
	mustRunCLI(t, allocs[0].cmd.Env, "init")
	for _, a := range allocs {
		a.awaitHealthyCheck()
	}
	mustRunCLI(t, nil, "value", "set", "--server", allocs[0].api, "checkpoint", "row-4")
	for _, a := range allocs {
		a.wantNoWarningOfSettings()
		a.stop(nomadMaxKillTimeout)
	}

	allocs = startAllocations(t, volumes)
	for _, a := range allocs {
		a.awaitHealthyCheck()
	}
	if got := mustRunCLI(t, nil, "value", "get", "--server", allocs[0].api, "checkpoint"); got != "row-4" {
		t.Errorf("value = %q, want row-4", got)
	}
}

// allocation is the sidecar of a simulated Nomad allocation.
type allocation struct {
	*process
	api string
}

// startAllocations runs the task's command with its environment, once for each host volume.
func startAllocations(t *testing.T, volumes []string) (allocs []allocation) {
	t.Helper()
	var peers []string
	for range volumes {
		peers = append(peers, freeAddress(t))
	}
	for i, volume := range volumes {
		job, err := readNomadJob(nomadJobPath, newAllocation(fmt.Sprint("client-", i), peers[i]))
		if err != nil {
			t.Fatal(err)
		}
		task := job.child("job", "web").child("group", "web").child("task", "sidelock")
		dir, api := t.TempDir(), freeAddress(t)
		writeFile(t, dir+"/secrets/peer.secret", testSecret)
		writeFile(t, dir+"/local/peers", strings.Join(peers, "\n"))
		inside := strings.NewReplacer("/local/", dir+"/local/", "/secrets/", dir+"/secrets/", "/data/", volume+"/")
		env := []string{"NOMAD_ALLOC_ID=5ae21c8e-0000-0000-0000-000000000000", "PATH=" + os.Getenv("PATH")}
		for name, value := range task.child("env", "").attrs {
			env = append(env, name+"="+inside.Replace(value.AsString()))
		}
		env = append(env, "SIDELOCK_PEER_ADDR="+peers[i], "SIDELOCK_OPS_ADDR=127.0.0.1:0", "SIDELOCK_API_ADDR="+api)
		allocs = append(allocs, allocation{startProcess(t, task.child("config", "").stringListAttr("args"), env), api})
	}
	return allocs
}

// awaitHealthyCheck waits until the job's service check passes.
func (a allocation) awaitHealthyCheck() {
	a.t.Helper()
	ops := a.awaitOpsAddr()
	a.waitUntil("it is ready", func() bool { return getStatus(ops, "/readyz?stable=1") == 200 })
}

func TestNomadApplication_HoldsLock_DoesNotLogLeaseID(t *testing.T) {
	t.Parallel()
	api := freeAddress(t)
	p := startProcess(t, []string{"serve", "--data-dir", t.TempDir() + "/node", "--api-addr", api,
		"--peer-addr", freeAddress(t), "--cluster-state=new", "--drain-timeout=0s"}, []string{})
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
