package manifests

import (
	"fmt"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"
)

// nomadMaxKillTimeout is the default max_kill_timeout of a Nomad client.
const nomadMaxKillTimeout = 30 * time.Second

// checkNomadJob returns the problems in the Nomad job.
func checkNomadJob(root *hclBlock, f serverFacts) (violations []string) {
	errorf := func(format string, args ...any) { violations = append(violations, fmt.Sprintf(format, args...)) }
	group := root.child("job", "web").child("group", "web")
	task := group.child("task", "sidelock")
	env := task.child("env", "")
	if l := task.child("lifecycle", ""); l.stringAttr("hook") != "prestart" || !l.boolAttr("sidecar") ||
		!group.child("task", "web").boolAttr("leader") {
		errorf("the sidecar is not started before the application and stopped after it")
	}
	if args := task.child("config", "").stringListAttr("args"); len(args) != 1 || args[0] != "serve" {
		errorf("the arguments are %q, want serve", args)
	}
	for name := range env.attrs {
		flag, ours := strings.CutPrefix(name, "SIDELOCK_")
		if flag = strings.ToLower(strings.ReplaceAll(flag, "_", "-")); ours && !f.serveFlags[flag] {
			errorf("%s does not correspond to a flag of sidelock serve", name)
		}
	}
	network := group.child("network", "")
	for label, flag := range map[string]string{"peer": "SIDELOCK_PEER_ADDR", "ops": "SIDELOCK_OPS_ADDR"} {
		if network.child("port", label).intAttr("to") != addrPort(env.stringAttr(flag)) {
			errorf("the port %s is not mapped to %s", label, env.stringAttr(flag))
		}
	}
	if network.stringAttr("mode") != "bridge" || network.child("port", "api").attrs != nil ||
		env.stringAttr("SIDELOCK_API_ADDR") != "" {
		errorf("the API must listen only on the loopback interface of the allocation's own network namespace")
	}
	if size, err := strconv.Atoi(env.stringAttr("SIDELOCK_BOOTSTRAP_EXPECT")); err != nil || size > group.intAttr("count") ||
		2*size <= group.intAttr("count") {
		errorf("--bootstrap-expect is %d for %d allocations", size, group.intAttr("count"))
	}
	if u := group.child("update", ""); u.intAttr("canary") > 0 || u.intAttr("max_parallel") != 1 {
		errorf("the update block must set max_parallel = 1, and no canary")
	}
	drain, drainErr := time.ParseDuration(env.stringAttr("SIDELOCK_DRAIN_TIMEOUT"))
	kill, killErr := time.ParseDuration(task.stringAttr("kill_timeout"))
	if drainErr != nil || killErr != nil || kill < drain+f.closeTimeout || kill > nomadMaxKillTimeout {
		errorf("kill_timeout is %s, want at least the shutdown time of %s and at most Nomad's max_kill_timeout",
			kill, drain+f.closeTimeout)
	}
	if _, tag, ok := strings.Cut(task.child("config", "").stringAttr("image"), ":"); !ok || tag == "latest" {
		errorf("the image has no version tag")
	}
	return slices.Concat(violations, checkNomadVolume(group, task, env), checkNomadTemplates(group, task, env))
}

// checkNomadVolume returns the problems that would make a voter lose or share its data.
func checkNomadVolume(group, task, env *hclBlock) (violations []string) {
	mount := task.child("volume_mount", "")
	if group.child("volume", mount.stringAttr("volume")).stringAttr("type") != "host" ||
		path.Dir(env.stringAttr("SIDELOCK_DATA_DIR")) != mount.stringAttr("destination") {
		violations = append(violations, "the data directory must be a subdirectory of a host volume")
	}
	if c := group.child("constraint", ""); c.stringAttr("operator") != "distinct_hosts" || c.stringAttr("value") != "true" {
		violations = append(violations, "two allocations could share a machine, and therefore a volume")
	}
	if env.stringAttr("SIDELOCK_EPHEMERAL") != "" || env.stringAttr("SIDELOCK_CLUSTER_STATE") == "new" {
		violations = append(violations, "the voters would create another cluster if their volumes were lost")
	}
	return violations
}

// checkNomadTemplates returns the problems in the templates from which Nomad writes the task's files.
func checkNomadTemplates(group, task, env *hclBlock) (violations []string) {
	written := map[string]*hclBlock{}
	for _, t := range task.blocks["template"] {
		written["/"+t.stringAttr("destination")] = t
		if t.stringAttr("change_mode") != "noop" {
			violations = append(violations, fmt.Sprintf(
				"the template for %s must set change_mode = noop, because the sidecar reloads the file",
				t.stringAttr("destination")))
		}
	}
	peers := written[strings.TrimPrefix(env.stringAttr("SIDELOCK_JOIN"), "file:")]
	secret := written[env.stringAttr("SIDELOCK_PEER_SECRET_FILE")]
	if peers == nil ||
		!strings.Contains(peers.stringAttr("data"),
			`nomadService "`+group.child("service", "").stringAttr("name")+`"`) ||
		group.child("service", "").stringAttr("port") != "peer" {
		violations = append(violations, "--join must name a template that lists the Nomad service of the peer port")
	}
	user, _, _ := strings.Cut(task.stringAttr("user"), ":")
	if secret == nil || secret.stringAttr("perms") != "0400" || strconv.Itoa(secret.intAttr("uid")) != user {
		violations = append(violations, "--peer-secret-file must name a template that only the sidecar's user can read")
	}
	return violations
}
