package patroni

import (
	"context"
	"crypto/rand"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"github.com/sidelock/sidelock/test/support/testcluster"
	"github.com/sidelock/sidelock/test/support/testenv"
)

// secrets holds the credentials of one cluster, and the paths of the files that contain them.
type secrets struct {
	configFile, authFile, peerSecretFile string
	patroniKey, vipManagerKey, adminKey  string
	restPassword, sqlPassword            string
}

func readFile(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// generateSecrets runs the guide's commands on a copy of deploy/patroni.
func generateSecrets(t *testing.T) secrets {
	t.Helper()
	testenv.Require(t, "bash", "openssl")
	find := func(path, pattern string) string {
		match := regexp.MustCompile(pattern).FindStringSubmatch(readFile(t, path))
		if match == nil {
			t.Fatalf("%s has no match for %s", path, pattern)
		}
		return match[1]
	}
	dir := t.TempDir()
	if err := os.CopyFS(dir, os.DirFS(deployDir)); err != nil {
		t.Fatal(err)
	}
	script := find("../../../docs/guides/postgresql.md", "(?s)<!-- generate secrets -->\n```bash\n(.*?)```")
	cmd := exec.Command("bash", "-ec", script)
	cmd.Dir = dir
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	s := secrets{configFile: dir + "/patroni.yml", authFile: dir + "/keys.yaml", peerSecretFile: dir + "/peer.secret"}
	if err := os.WriteFile(s.peerSecretFile, []byte(rand.Text()+rand.Text()), 0o600); err != nil {
		t.Fatal(err)
	}
	s.patroniKey = find(s.configFile, `token: (\w+)`)
	s.vipManagerKey = find(dir+"/vip-manager.yml", `consul-token: (\w+)`)
	s.adminKey = find(s.authFile, `name: admin\s+key: (\w+)`)
	s.restPassword = find(s.configFile, `username: patroni, password: (\w+)`)
	s.sqlPassword = find(s.configFile, `username: postgres, password: (\w+)`)
	return s
}

// startSidecar starts a single node that requires the API keys of s, and returns its address.
func startSidecar(t *testing.T, s secrets) string {
	t.Helper()
	m := newMachine(t, t.TempDir(), "sidecar", s)
	m.commands[member] = []string{testcluster.Binary(), "serve", "--data-dir", "data", "--api-addr", m.client,
		"--peer-addr", m.peer, "--enable-consul-api", "--api-auth-file", s.authFile}
	m.start(member)
	testcluster.Eventually(t, testenv.Timeout, "a ready sidecar", func() error {
		return checkStatus(http.MethodGet, m.client+"/readyz", "", http.StatusOK)
	})
	return m.client
}

// checkStatus sends a request to target, a URL without a scheme, and returns an error unless its status is want.
func checkStatus(method, target, body string, want int) error {
	req, err := http.NewRequest(method, "http://"+target, strings.NewReader(body))
	if err != nil {
		return err
	}
	client := http.Client{Timeout: testenv.Timeout}
	resp, err := client.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode != want {
		return fmt.Errorf("%s %s: status = %d, want %d", method, req.URL.Redacted(), resp.StatusCode, want)
	}
	return nil
}

func TestDeployFiles_Unchanged_HaveNoUsableSecrets(t *testing.T) {
	t.Parallel()
	literal := regexp.MustCompile(`(password|token| key): [^@].*`)
	for _, name := range []string{"patroni.yml", "keys.yaml", "vip-manager.yml"} {
		if found := literal.FindString(readFile(t, deployDir+"/"+name)); found != "" {
			t.Fatalf("%s has a default secret: %s", name, found)
		}
	}
	testenv.Require(t, "patroni")
	ctx, cancel := context.WithTimeout(t.Context(), testenv.Timeout)
	defer cancel()
	out, err := exec.CommandContext(ctx, "patroni", configPath).CombinedOutput()
	if err == nil || !strings.Contains(string(out), "'@'") {
		t.Errorf("Patroni did not reject the placeholders: %v\n%s", err, out)
	}
}
