package manifests

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"sigs.k8s.io/yaml"
)

const composePath = "../../deploy/compose.yaml"

// composeFile holds the parts of compose.yaml that are checked here. The rest is tested in containers.
type composeFile struct {
	Services map[string]struct {
		Image, Build, User string
		PullPolicy         string `json:"pull_policy"`
		Environment        map[string]string
		NetworkMode        string         `json:"network_mode"`
		DependsOn          map[string]any `json:"depends_on"`
		ReadOnly           bool           `json:"read_only"`
		CapDrop            []string       `json:"cap_drop"`
		SecurityOpt        []string       `json:"security_opt"`
		StopGracePeriod    string         `json:"stop_grace_period"`
		Ports, Volumes     []string
	}
}

// checkCompose returns the problems in a Compose file.
func checkCompose(t *testing.T, text string, f serverFacts) (violations []string) {
	t.Helper()
	var c composeFile
	if err := yaml.Unmarshal([]byte(text), &c); err != nil {
		t.Fatal(err)
	}
	errorf := func(format string, args ...any) { violations = append(violations, fmt.Sprintf(format, args...)) }
	sidecars, data := 0, map[string]bool{}
	for name, s := range c.Services {
		for _, p := range s.Ports {
			if !strings.HasPrefix(p, "127.0.0.1:") {
				errorf("%s: the port %s is open to others than this machine", name, p)
			}
		}
		if role, n, _ := strings.Cut(name, "-"); role == "app" || role == "ready" {
			if s.NetworkMode != "service:pod-"+n || s.DependsOn["sidecar-"+n] == nil {
				errorf("%s is not on the loopback of sidecar-%s, or does not depend on it", name, n)
			}
			if role == "app" && fmt.Sprint(s.DependsOn["ready-"+n]) != "map[condition:service_completed_successfully]" {
				errorf("%s does not wait until its sidecar is ready", name)
			}
		}
		mountsSecret := slices.ContainsFunc(s.Volumes, func(v string) bool { return strings.HasPrefix(v, "secret:") })
		readsSecret := mountsSecret && s.User != "65534:65534"
		if readsSecret != (name == "secret" || strings.HasPrefix(name, "sidecar-")) {
			errorf("%s: it has the secret: %v", name, readsSecret)
		}
		if !strings.HasPrefix(name, "sidecar-") {
			continue
		}
		sidecars++
		pod := "pod-" + strings.TrimPrefix(name, "sidecar-")
		if s.NetworkMode != "service:"+pod {
			errorf("%s would take down its application's network when it exits", name)
		}
		if stop, err := time.ParseDuration(s.StopGracePeriod); err != nil || stop < f.drainTimeout+f.closeTimeout {
			errorf("%s: stop_grace_period is less than %s", name, f.drainTimeout+f.closeTimeout)
		}
		if !s.ReadOnly || !slices.Equal(s.CapDrop, []string{"ALL"}) ||
			!slices.Equal(s.SecurityOpt, []string{"no-new-privileges:true"}) || len(s.Ports) > 0 {
			errorf("%s has more than it needs", name)
		}
		for variable := range s.Environment {
			if !f.serveFlags[flagForEnv(variable)] {
				errorf("%s: %s is no setting of serve", name, variable)
			}
		}
		if s.Environment["SIDELOCK_CLUSTER_STATE"] == "new" {
			errorf("%s would create another cluster if the volumes were lost", name)
		}
		if !strings.Contains(s.Environment["SIDELOCK_JOIN"], pod+":5626") ||
			!slices.Contains(s.Volumes, "secret:/secret:ro") {
			errorf("%s: the others do not find it, or it may write the secret", name)
		}
		for _, v := range s.Volumes {
			if volume, at, _ := strings.Cut(v, ":"); at == "/data" {
				data[volume] = true
			}
		}
	}
	if size := c.Services["sidecar-1"].Environment["SIDELOCK_BOOTSTRAP_EXPECT"]; size != fmt.Sprint(sidecars) ||
		len(data) != sidecars {
		errorf("%d sidecars with %d volumes, and --bootstrap-expect %s", sidecars, len(data), size)
	}
	return violations
}

func TestComposeScale_Environment_MatchesServeFlags(t *testing.T) {
	var c composeFile
	if err := yaml.Unmarshal([]byte(readFile(t, "../../deploy/compose/scale.yaml")), &c); err != nil {
		t.Fatal(err)
	}
	settings, f := c.Services["sidelock"].Environment, loadServerFacts(t)
	for variable := range settings {
		if !f.serveFlags[flagForEnv(variable)] {
			t.Errorf("%s is no setting of serve", variable)
		}
	}
	if len(settings) == 0 {
		t.Error("the service has no settings")
	}
}

// With the containerd image store, BuildKit before 0.28 can fail to export one tag twice at once (docker/buildx#3576).
func TestCompose_SharedImage_IsBuiltOnceAndNotPulled(t *testing.T) {
	var c composeFile
	if err := yaml.Unmarshal([]byte(readFile(t, composePath)), &c); err != nil {
		t.Fatal(err)
	}
	var builders []string
	for name, s := range c.Services {
		if s.Build != "" {
			builders = append(builders, name)
		} else if s.Image == c.Services["sidecar-1"].Image && s.PullPolicy != "never" {
			t.Errorf("%s would try to pull the image before it is built", name)
		}
	}
	if len(builders) != 1 {
		t.Errorf("the services %v build the image, want one", builders)
	}
}

// Docker 20.10 runs the first health check only after its interval of 30 s.
func TestCompose_Applications_DoNotWaitForHealthCheck(t *testing.T) {
	for _, path := range []string{composePath, "../../deploy/compose/scale.yaml"} {
		if strings.Contains(readFile(t, path), "service_healthy") {
			t.Errorf("%s uses service_healthy; depend on a service that waits for readiness instead", path)
		}
	}
}

func TestComposeScale_Node_IsHardenedLikeSidecars(t *testing.T) {
	hardening := func(path, service string) string {
		var c composeFile
		if err := yaml.Unmarshal([]byte(readFile(t, path)), &c); err != nil {
			t.Fatal(err)
		}
		s := c.Services[service]
		return fmt.Sprintln(s.ReadOnly, s.CapDrop, s.SecurityOpt, s.Ports, s.StopGracePeriod)
	}
	got, want := hardening("../../deploy/compose/scale.yaml", "sidelock"), hardening(composePath, "sidecar-1")
	if got != want {
		t.Errorf("settings = %q, want %q", got, want)
	}
}

func TestCompose_MatchesServer(t *testing.T) {
	text, f := readFile(t, composePath), loadServerFacts(t)
	for _, found := range checkCompose(t, text, f) {
		t.Error(found)
	}
	for _, s := range []struct{ old, new string }{
		{"stop_grace_period: 40s", "stop_grace_period: 30s"},
		{"read_only: true", "read_only: false"},
		{"cap_drop: [ALL]", "cap_drop: []"},
		{`"127.0.0.1:${PROMETHEUS_PORT:-9090}:9090"`, `"${PROMETHEUS_PORT:-9090}:9090"`},
		{"network_mode: service:pod-2", "network_mode: service:pod-1"},
		{"network_mode: service:pod-2\n    environment: {<<", "environment: {<<"},
		{"ready-1: {condition: service_completed_successfully}", "ready-1: {condition: service_started}"},
		{"depends_on: {sidecar-3:", "depends_on: {sidecar-1:"},
		{"volumes: [secret:/secret:ro, data-3:/data]", "volumes: [secret:/secret:ro, data-2:/data]"},
		{"volumes: [secret:/secret:ro, data-3:/data]", "volumes: [secret:/secret, data-3:/data]"},
		{"volumes: [./compose/app.sh:/app.sh:ro]", "volumes: [./compose/app.sh:/app.sh:ro, secret:/secret:ro]"},
		{`user: "65534:65534"`, `user: "0:0"`},
		{"SIDELOCK_PEER_ADDR", "SIDELOCK_PEER"},
		{"SIDELOCK_CLUSTER_NAME: web", "SIDELOCK_CLUSTER_STATE: new"},
		{`SIDELOCK_BOOTSTRAP_EXPECT: "3"`, `SIDELOCK_BOOTSTRAP_EXPECT: "2"`},
	} {
		if !strings.Contains(text, s.old) || len(checkCompose(t, strings.Replace(text, s.old, s.new, 1), f)) == 0 {
			t.Errorf("%q instead of %q is not noticed", s.new, s.old)
		}
	}
}
