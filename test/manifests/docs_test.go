package manifests

import (
	"fmt"
	"maps"
	"regexp"
	"strings"
	"testing"
)

// docPages are the documentation pages that describe how to use the files in deploy/.
var docPages = []string{
	"../../docs/operations/cluster-membership.md",
	"../../docs/operations/containers.md",
	"../../docs/operations/deployment.md",
	"../../docs/operations/kubernetes.md",
	"../../docs/operations/monitoring.md",
	"../../docs/operations/quorum-loss.md",
	"../../docs/operations/split-brain.md",
}

var envVarRE = regexp.MustCompile(`SIDELOCK_[A-Z_]*[A-Z]`)

func TestDocs_EnvironmentVariables_Exist(t *testing.T) {
	f := loadServerFacts(t)
	for _, page := range docPages {
		for _, name := range envVarRE.FindAllString(readFile(t, page), -1) {
			withoutFlag := name == "SIDELOCK_SERVER" || name == "SIDELOCK_PEER_SECRET" || imageEnv()[name] != ""
			if !withoutFlag && !f.serveFlags[flagForEnv(name)] {
				t.Errorf("%s: %s is no setting of serve", page, name)
			}
		}
	}
}

// TestDockerfile_MatchesManifests checks that the image has the user that the manifests assume and the binary path
// that the job and the documentation use. It also checks the settings that the manifests leave to the image.
func TestDockerfile_MatchesManifests(t *testing.T) {
	dockerfile := readFile(t, "../../Dockerfile")
	w := buildVariant(t, "statefulset").workloads()[0]
	c := w.sidecar().SecurityContext
	for _, line := range []string{fmt.Sprintf("USER %d:%d", *c.RunAsUser, *c.RunAsGroup), `ENTRYPOINT ["/sidelock"]`} {
		if !strings.Contains(dockerfile, "\n"+line+"\n") {
			t.Errorf("the Dockerfile does not say %s", line)
		}
	}
	for file, text := range map[string]string{
		kubernetesDir + "/cronjob.yaml":       "COPY --from=" + w.sidecar().Image + " /sidelock ",
		nomadJobPath:                          fmt.Sprintf(`user   = "%d:%d"`, *c.RunAsUser, *c.RunAsGroup),
		"../../docs/operations/kubernetes.md": "-- /sidelock status",
	} {
		if !strings.Contains(readFile(t, file), text) {
			t.Errorf("%s does not say %s", file, text)
		}
	}
	for _, file := range []string{"../../Dockerfile", "../kubernetes/build"} { // the script builds its own image
		env := map[string]string{}
		for _, m := range regexp.MustCompile(`(SIDELOCK_\w+)=(\S+)`).FindAllStringSubmatch(readFile(t, file), -1) {
			env[m[1]] = m[2]
		}
		if !maps.Equal(env, imageEnv()) {
			t.Errorf("%s sets %v, but the manifests rely on %v", file, env, imageEnv())
		}
	}
}

func TestDocs_KubernetesGuide_ContainsSidecarPatch(t *testing.T) {
	const page = "../../docs/operations/kubernetes.md"
	if !strings.Contains(readFile(t, page), readFile(t, kubernetesDir+"/proxy.yaml")) {
		t.Errorf("%s does not contain deploy/kubernetes/proxy.yaml verbatim", page)
	}
}

// test/kubernetes/routine runs the guide's commands, so the README must have the same ones.
func TestDocs_README_InstallsLikeKubernetesGuide(t *testing.T) {
	_, section, _ := strings.Cut(readFile(t, "../../docs/operations/kubernetes.md"), "\n### Dedicated voters\n")
	commands := regexp.MustCompile("(?s)```sh\n.*?```").FindString(section)
	if commands == "" || !strings.Contains(readFile(t, "../../README.md"), commands) {
		t.Errorf("README.md does not contain the guide's commands for dedicated voters:\n%s", commands)
	}
}
