package manifests

import (
	"fmt"
	"strconv"
	"strings"
	"time"
)

// nomadMaxKillTimeout is the default max_kill_timeout of a Nomad client.
const nomadMaxKillTimeout = 30 * time.Second

// checkNomadJob returns the problems in the Nomad job.
func checkNomadJob(root *hclBlock, f serverFacts) (violations []string) {
	errorf := func(format string, args ...any) { violations = append(violations, fmt.Sprintf(format, args...)) }
	group := root.at("job", "web").at("group", "web")
	task := group.at("task", "sidelock")
	env := task.at("env", "")
	if l := task.at("lifecycle", ""); l.text("hook") != "prestart" || !l.is("sidecar") ||
		!group.at("task", "web").is("leader") {
		errorf("the sidecar is not started before the application and stopped after it")
	}
	if args := task.at("config", "").texts("args"); len(args) != 1 || args[0] != "serve" {
		errorf("the arguments are %q, want serve", args)
	}
	for name := range env.values {
		flag, ours := strings.CutPrefix(name, "SIDELOCK_")
		if flag = strings.ToLower(strings.ReplaceAll(flag, "_", "-")); ours && !f.flags[flag] {
			errorf("%s is no setting of serve", name)
		}
	}
	network := group.at("network", "")
	for label, flag := range map[string]string{"peer": "SIDELOCK_PEER_ADDR", "ops": "SIDELOCK_OPS_ADDR"} {
		if network.at("port", label).number("to") != addrPort(env.text(flag)) {
			errorf("the port %s does not lead to %s", label, env.text(flag))
		}
	}
	if network.text("mode") != "bridge" || network.at("port", "api").values != nil || env.text("SIDELOCK_API_ADDR") != "" {
		errorf("the API is not on a loopback of the allocation's own")
	}
	if size, err := strconv.Atoi(env.text("SIDELOCK_BOOTSTRAP_EXPECT")); err != nil || size > group.number("count") ||
		2*size <= group.number("count") {
		errorf("--bootstrap-expect is %d for %d copies", size, group.number("count"))
	}
	if u := group.at("update", ""); u.number("canary") != 1 || u.number("max_parallel") != 1 {
		errorf("an update does not begin with one more, and go on one at a time")
	}
	drain, drainErr := time.ParseDuration(env.text("SIDELOCK_DRAIN_TIMEOUT"))
	kill, killErr := time.ParseDuration(task.text("kill_timeout"))
	if drainErr != nil || killErr != nil || kill < drain+f.leave+f.close || kill > nomadMaxKillTimeout {
		errorf("kill_timeout is %s, and it takes %s", kill, drain+f.leave+f.close)
	}
	if _, tag, ok := strings.Cut(task.at("config", "").text("image"), ":"); !ok || tag == "latest" {
		errorf("the image has no version")
	}
	return append(violations, checkNomadTemplates(group, task, env)...)
}

// checkNomadTemplates returns the problems in the templates from which Nomad writes the task's files.
func checkNomadTemplates(group, task, env *hclBlock) (violations []string) {
	written := map[string]*hclBlock{}
	for _, t := range task.blocks["template"] {
		written["/"+t.text("destination")] = t
		if t.text("change_mode") != "noop" {
			violations = append(violations, fmt.Sprintf("a change of %s restarts the sidecar, which reads it again by itself",
				t.text("destination")))
		}
	}
	peers, secret := written[strings.TrimPrefix(env.text("SIDELOCK_JOIN"), "file:")],
		written[env.text("SIDELOCK_PEER_SECRET_FILE")]
	if peers == nil || !strings.Contains(peers.text("data"), `nomadService "`+group.at("service", "").text("name")+`"`) ||
		group.at("service", "").text("port") != "peer" {
		violations = append(violations, "--join is no file of the service that the peers' port is registered as")
	}
	user, _, _ := strings.Cut(task.text("user"), ":")
	if secret == nil || secret.text("perms") != "0400" || strconv.Itoa(secret.number("uid")) != user {
		violations = append(violations, "--peer-secret-file is no file that is the sidecar's alone")
	}
	return violations
}
