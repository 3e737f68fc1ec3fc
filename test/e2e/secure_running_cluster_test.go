//go:build e2e

package e2e_test

import (
	"context"
	"crypto/rand"
	"crypto/x509"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/sidelock/sidelock/test/support/testca"
	"github.com/sidelock/sidelock/test/support/testcluster"
	"github.com/sidelock/sidelock/test/support/testenv"
)

// TestSecureRunningCluster_UnderLoad_FailsNoRequest follows the page with an application on each of three nodes, and a
// remote one that starts on plain HTTP.
func TestSecureRunningCluster_UnderLoad_FailsNoRequest(t *testing.T) {
	testenv.Require(t, "curl")
	t.Parallel()
	p := newSecuringProcedure(t)
	var plainURLs []string
	for _, h := range p.hosts {
		p.configure(h, "api-addr:\n  - :5625\napi-insecure-no-tls: true\napi-insecure-no-auth: true\n")
		h.node.Start()
		plainURLs = append(plainURLs, "http://"+h.remoteAddr)
	}
	p.cluster.AwaitReady()
	leader := p.cluster.Leader()
	i := slices.IndexFunc(p.hosts, func(h securedHost) bool { return h.node == leader })
	leaderLast := slices.Concat(p.hosts[i+1:], p.hosts[:i+1])
	p.deployClients("", "export SIDELOCK_SERVER="+strings.Join(plainURLs, ","))

	for _, h := range leaderLast {
		p.restart(h, "settings with both ports")
		p.mustRun(h, p.block("check TLS"))
	}
	awaitRenewals(t, p.clients)

	p.deployClients(p.block("local client"), p.block("remote client"))

	for _, h := range leaderLast {
		p.restart(h, "final settings")
		p.mustRun(h, p.block("check keys"))
	}
	awaitRenewals(t, p.clients)
	for _, h := range p.hosts {
		h.node.Post("/v1/locks/web.nightly").Want(t, 401)
		if out, _ := p.run(h, "curl -sS --cacert ca.pem https://10.0.0.1:5628/v1/cluster"); !strings.Contains(out, "unauthenticated") {
			t.Errorf("%s does not require a key over TLS: %s", h.node.Name, out)
		}
		if conn, err := net.Dial("tcp", h.remoteAddr); err == nil {
			conn.Close()
			t.Errorf("%s still serves plain HTTP to remote clients", h.node.Name)
		}
	}

	p.restart(p.hosts[0], "settings with both ports") // the way back
	p.hosts[0].node.Get("/v1/cluster").Want(t, 200)
}

// securedHost stands for one of the page's machines. Its addresses are all on loopback, and node.API is its localhost.
type securedHost struct {
	node       *testcluster.Node
	remoteAddr string // stands for port 5625 on the network
	tlsAddr    string // stands for port 5628
}

// securingProcedure runs the blocks of the page on a cluster.
type securingProcedure struct {
	t       *testing.T
	page    string
	dir     string // stands for the working directory, /etc/sidelock and /etc/app
	path    string // the PATH setting
	cluster *testcluster.Cluster
	hosts   []securedHost
	clients []*steadyClient
}

func newSecuringProcedure(t *testing.T) *securingProcedure {
	p := &securingProcedure{t: t, page: readPage(t, "docs/operations/secure-a-running-cluster.md"), dir: t.TempDir(),
		path: testcluster.PathWithSidelock(t), cluster: testcluster.NewUnstarted(t, 3)}
	var ips []net.IP
	for _, n := range p.cluster.Nodes {
		addrs := testcluster.FreeAddresses(t, 2)
		p.hosts = append(p.hosts, securedHost{node: n, remoteAddr: addrs[0], tlsAddr: addrs[1]})
		host, _, _ := net.SplitHostPort(addrs[1])
		ips = append(ips, net.ParseIP(host))
		// The script drops the harness's flags, which would override the file.
		n.Program = filepath.Join(p.dir, n.Name)
		writeScript(t, n.Program, fmt.Sprintf("#!/bin/sh\nexec %q serve --config \"$0.yaml\"\n", testcluster.Binary()))
	}
	ca := testca.New(t)
	cert, key := ca.IssueServerCert(t, func(c *x509.Certificate) { c.IPAddresses = ips })
	appKey, oncallKey := rand.Text()+rand.Text(), rand.Text()+rand.Text()
	for name, content := range map[string]string{
		"ca.pem": string(ca.PEM()), "api.pem": string(cert), "api.key": string(key), "peer.secret": rand.Text() + rand.Text(),
		"sidelock.key": appKey, "oncall.key": oncallKey,
		"keys.yaml": fmt.Sprintf(`keys:
  - {name: web, key: %s, verbs: [read, write], prefixes: [web]}
  - {name: oncall, key: %s, verbs: [read], prefixes: ["*"]}`, appKey, oncallKey),
	} {
		p.writeFile(name, content)
	}
	return p
}

func (p *securingProcedure) writeFile(name, content string) {
	if err := os.WriteFile(filepath.Join(p.dir, name), []byte(content), 0o600); err != nil {
		p.t.Fatal(err)
	}
}

// block returns the code block that follows a comment on the page.
func (p *securingProcedure) block(comment string) string {
	match := regexp.MustCompile("(?s)<!-- " + comment + " -->\n```\\w+\n(.*?)```").FindStringSubmatch(p.page)
	if match == nil {
		p.t.Fatalf("the page has no block %q", comment)
	}
	return match[1]
}

// localize replaces the page's paths and addresses with those of h, which takes the place of 10.0.0.1.
func (p *securingProcedure) localize(h securedHost, text string) string {
	i := slices.Index(p.hosts, h)
	return strings.NewReplacer(
		"/etc/sidelock/sidelock.yaml", h.node.Program+".yaml", "/etc/sidelock", p.dir, "/etc/app", p.dir,
		"- :5625", "- "+h.node.API+"\n  - "+h.remoteAddr,
		"- http://:5625", "- http://"+h.node.API+"\n  - http://"+h.remoteAddr,
		"127.0.0.1:5625", h.node.API, "localhost:5625", h.node.API, "//:5628", "//"+h.tlsAddr,
		"10.0.0.1:5628", h.tlsAddr, "10.0.0.2:5628", p.hosts[(i+1)%3].tlsAddr, "10.0.0.3:5628", p.hosts[(i+2)%3].tlsAddr,
	).Replace(text)
}

// configure writes the configuration file of h, with the given settings for the API.
func (p *securingProcedure) configure(h securedHost, settings string) {
	n, all := h.node, p.cluster.Nodes
	p.writeFile(n.Name+".yaml", p.localize(h, settings+fmt.Sprintf(`node: %s
data-dir: %s
peer-addr: %s
peer-secret-file: /etc/sidelock/peer.secret
cluster-name: prod
bootstrap-expect: 3
join: [%q, %q, %q]
drain-timeout: 200ms
`, n.Name, n.Dir, n.Peer, all[0].Peer, all[1].Peer, all[2].Peer)))
}

// shell returns a command that runs script on h.
func (p *securingProcedure) shell(ctx context.Context, h securedHost, script string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, "bash", "-ec", p.localize(h, script))
	cmd.Dir = p.dir
	cmd.Env = []string{p.path, "HOME=" + p.dir, "SIDELOCK_SERVER=" + h.node.API}
	cmd.WaitDelay = testenv.Timeout
	return cmd
}

func (p *securingProcedure) run(h securedHost, script string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), testenv.Timeout)
	defer cancel()
	out, err := p.shell(ctx, h, script).CombinedOutput()
	if err != nil {
		err = fmt.Errorf("on %s: %s: %w\n%s", h.node.Name, script, err, out)
	}
	return string(out), err
}

func (p *securingProcedure) mustRun(h securedHost, script string) string {
	p.t.Helper()
	out, err := p.run(h, script)
	if err != nil {
		p.t.Fatal(err)
	}
	return out
}

// restart gives h the settings in a block of the page, and runs the page's commands, in which it stands in for systemd.
func (p *securingProcedure) restart(h securedHost, settings string) {
	p.t.Helper()
	before, after, found := strings.Cut(p.block("restart"), "systemctl restart sidelock")
	if !found {
		p.t.Fatal("the page does not restart the node with systemctl")
	}
	p.configure(h, p.block(settings))
	p.mustRun(h, strings.TrimRight(before, "& \n"))
	h.node.Terminate()
	if code := h.node.Wait(); code != 0 {
		p.t.Fatalf("%s exited with %d", h.node.Name, code)
	}
	h.node.Start()
	p.mustRun(h, strings.TrimLeft(after, "& \n"))
	p.awaitProgress()
}

// deployClients starts a local client on each host and a remote one, with the variables that the scripts export. It
// then stops the previous clients.
func (p *securingProcedure) deployClients(local, remote string) {
	previous := p.clients
	p.clients = nil
	script := p.block("script")
	if !testenv.Timing() {
		script = strings.Replace(script, "--retry 10 ", "--retry 60 ", 1) // a restart on a busy machine can take longer
	}
	for _, h := range p.hosts {
		c := p.startClient(h, local)
		c.repeat("curl", func() error { _, err := p.run(h, script); return err })
	}
	p.startClient(p.hosts[0], remote)
	for _, c := range previous {
		c.stop()
	}
	p.awaitProgress()
}

func (p *securingProcedure) startClient(h securedHost, exports string) *steadyClient {
	c := startSteadyClient(p.t, strings.Split(p.mustRun(h, exports+"\nenv -0"), "\x00"))
	p.clients = append(p.clients, c)
	return c
}

func (p *securingProcedure) awaitProgress() {
	p.t.Helper()
	awaitSteadyClients(p.t, p.clients)
}
