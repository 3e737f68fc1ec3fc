//go:build e2e

package e2e_test

import (
	"crypto/rand"
	"crypto/x509"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/sidelock/sidelock/test/support/testca"
	"github.com/sidelock/sidelock/test/support/testcluster"
	"github.com/sidelock/sidelock/test/support/testenv"
)

func TestFiles_SavedOnWindows_WorkLikeCleanOnes(t *testing.T) {
	for name, encode := range map[string]func(string) string{
		"UTF-8": func(s string) string { return "\ufeff" + s }, "UTF-16": testenv.UTF16,
	} {
		t.Run(name, func(t *testing.T) {
			parallel(t)
			save := func(text string) string {
				return testca.WriteFile(t, []byte(encode(strings.ReplaceAll(text, "\n", "\r\n"))))
			}
			ca, secret, key := testca.New(t), rand.Text()+rand.Text()+"\n", rand.Text()+rand.Text()
			cluster := testcluster.Start(t, 1, "--peer-secret-file", testca.WriteFile(t, []byte(secret)))
			voter := cluster.Nodes[0]
			proxy := cluster.AddNode("proxy", "--join", "file:"+save(voter.Peer+"\n"), "--role", "proxy", "--bootstrap-expect", "1")
			host, _, _ := net.SplitHostPort(proxy.API)
			cert, certKey := ca.IssueServerCert(t, func(c *x509.Certificate) { c.IPAddresses[0] = net.ParseIP(host) })
			bundle := save(string(testca.New(t).PEM()) + "\ufeff" + string(ca.PEM()))
			proxy.Start("--config", save("peer-secret-file: "+save(secret)+"\n"), "--api-client-ca", bundle,
				"--api-tls-cert", save(string(cert)), "--api-tls-key", save(string(certKey)),
				"--api-auth-file", save("keys:\n- {name: ops, key: "+key+", verbs: [read, write, admin], prefixes: ['*']}\n"))

			flags := []string{"--server", proxy.API + "/", "--api-ca", bundle, "--api-key-file", save(key + "\n")}
			var printed string
			for _, command := range []string{"value set cursor 17", "backup"} {
				testcluster.Eventually(t, testenv.Timeout, command, func() error {
					ran := proxy.Run(append(strings.Fields(command), flags...)...)
					if printed = ran.Stdout; ran.ExitCode != 0 {
						return fmt.Errorf("%+v", ran)
					}
					return nil
				})
			}
			backup := save(printed)
			for _, command := range []string{"restore", "backup"} { // the backup replaces a file that it can read
				if ran := proxy.Run(append([]string{command, backup}, flags...)...); ran.ExitCode != 0 {
					t.Errorf("%s: %+v", command, ran)
				}
			}
		})
	}
}

func TestFiles_Oversized_AreRefusedWithLimitedMemory(t *testing.T) {
	testenv.Require(t, "prlimit")
	parallel(t)
	big := testca.WriteFile(t, nil)
	if err := os.Truncate(big, 2<<30); err != nil {
		t.Fatal(err)
	}
	yaml := func(text string) string { return testca.WriteFile(t, []byte(text)) }
	addrs := testcluster.FreeAddresses(t, 2)
	serve := "serve --cluster-state new --data-dir " + filepath.Join(testcluster.ShortTempDir(t), "d") +
		" --api-addr " + addrs[0] + " --peer-addr " + addrs[1]
	const tooLarge = "exceeds the size limit"
	for command, want := range map[string]string{
		serve + " --config " + big:                                            tooLarge,
		serve + " --config /dev/zero":                                         tooLarge,
		serve + " --config " + yaml(strings.Repeat("node: a\n", 2e4)):         "duplicate field",
		serve + " --api-auth-file " + big:                                     tooLarge,
		serve + " --api-auth-file " + yaml("{"+strings.Repeat("a,", 5e5)+"}"): "more than 100000 values",
		serve + " --peer-secret-file " + big:                                  tooLarge,
		serve + " --api-tls-cert " + big + " --api-tls-key " + big:            tooLarge,
		"locks --api-key-file " + big:                                         tooLarge,
		"locks --api-ca " + big:                                               tooLarge,
		"lock renew a --file " + big:                                          tooLarge,
		"restore " + big:                                                      "not a sidelock backup",
		"run a --once-per @daily -- true":                                     tooLarge,
	} {
		cmd := exec.CommandContext(t.Context(), "prlimit", append([]string{"--data=500000000", testcluster.Binary()}, strings.Fields(command)...)...)
		cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "SIDELOCK_SERVER=" + addrs[0], "CRON_TZ=" + big}
		if out, err := cmd.CombinedOutput(); err == nil || !strings.Contains(string(out), want) {
			t.Errorf("%s: got %v and %.300q, want %q", command, err, out, want)
		}
	}
}

func TestAuthFile_ReloadWithRepeatedField_KeepsKeys(t *testing.T) {
	parallel(t)
	key := rand.Text() + rand.Text()
	keys := "keys:\n- name: ops\n  verbs: [read]\n  prefixes: ['*']\n  key: " + key + "\n"
	file := testca.WriteFile(t, []byte(keys))
	n := testcluster.NewUnstarted(t, 1, "--api-auth-file", file).Nodes[0]
	n.Start()
	n.AwaitReady()
	if err := os.WriteFile(file, []byte(keys+strings.Repeat("  key: a\n", 20000)), 0o600); err != nil {
		t.Fatal(err)
	}
	testcluster.Eventually(t, testenv.Timeout, "the cause in the log", func() error {
		if !strings.Contains(n.Log(), "line 6: duplicate field") {
			return fmt.Errorf("the log is %s", n.Log())
		}
		return nil
	})
	if ran := n.Run("locks", "--server", n.API, "--api-key-file", testca.WriteFile(t, []byte(key))); ran.ExitCode != 0 {
		t.Errorf("%+v", ran)
	}
}
