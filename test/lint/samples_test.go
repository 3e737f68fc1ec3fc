package lint

// violations maps each rule to samples that it must report. See sampleTree for their format.
var violations = map[string][]string{
	"parse": {"lease/x.go\npackage lease\nfunc {"},
	"import-direction": {
		fileImporting("lease/x.go", modulePath+"/raftnode"),
		fileImporting("metrics/x.go", modulePath+"/lease"),
		fileImporting("internal/reload/x.go", modulePath+"/lease"),
		fileImporting("client/x.go", modulePath+"/internal/reload"),
		fileImporting("client/x.go", modulePath+"/lease"),
		fileImporting("raftnode/x.go", modulePath+"/httpapi"),
		fileImporting("internal/peer/x.go", modulePath+"/metrics"),
		fileImporting("httpapi/x.go", modulePath+"/internal/store"),
		fileImporting("httpapi/x.go", modulePath+"/metrics"),
		fileImporting("cli/x.go", modulePath+"/test/support/simnet"),
		fileImporting("lease/x.go", modulePath),
		"locks/x.go\npackage locks\n",
	},
	"third-party": {
		fileImporting("lease/x.go", "golang.org/x/sync/errgroup"),
		fileImporting("client/x.go", "github.com/tidwall/btree"),
		fileImporting("metrics/x.go", "github.com/hashicorp/raft"),
		fileImporting("internal/reload/x.go", "golang.org/x/sys/unix"),
		fileImporting("httpapi/x.go", "github.com/hashicorp/raft"),
		fileImporting("raftnode/x.go", "github.com/gin-gonic/gin"),
		fileImporting("raftnode/x.go", "github.com/prometheus/client_golang/prometheus"),
		"httpapi/x.go\npackage httpapi\nimport . \"strings\"\nvar _ = ToUpper\n",
	},
	"lease-concurrency": {
		leaseFile("func f() { go f() }"), leaseFile("type x chan int"), leaseFile("func f(c x) { select {} }"),
		leaseFile("func f() { c <- 1 }"), leaseFile("func f() { <-c }"),
	},
	"lease-types": {leaseFile("var x int = \"\"")},
	"lease-map-order": {
		leaseFileImporting("maps", "var m map[int]int\nfunc f() { for range maps.Keys(m) { } }"),
		"lease/x.go\npackage lease\nimport (\n\t\"maps\"\n\t\"slices\"\n)\nvar m map[int]int\nvar s = slices.Collect(maps.Values(m))\n",
		leaseFile("func f(m map[string]int) { for range m { } }"),
		leaseFile("type m map[string]int\ntype s struct{ in m }\nfunc f(x s) { for k := range x.in { _ = k } }"),
		leaseFile("func f[M ~map[string]int](m M) { for range m { } }"),
		"lease/x.go\npackage lease\nfunc f() { for range all { } }\n---\nlease/y.go\npackage lease\nvar all = map[int]int{}\n",
	},
	"lease-float": {
		leaseFile("var x float64"), leaseFile("func f(n int) int { return int(float32(n) / 3) }"), leaseFile("var x = 0.5"),
		leaseFile("var x complex128"),
	},
	"sleeping-test": {"raftnode/x_test.go\npackage raftnode\nimport \"time\"\nfunc f() { time.Sleep(1) }\n"},
	"documented-test": {
		pageMentioning("go test ./lease -run TestY"),
		pageMentioning("go test ./lease -run 'TestX|TestY' -count=1"),
		pageMentioning("go test ./raftnode -run=TestX"),
		pageMentioning("go test ./lease -run '^$' -fuzz FuzzY"),
		pageMentioning("cd lease && go test -run TestY"),
		pageMentioning("TestY"),
		pageMentioning("go test ./lease -run TestSlow"),
		pageMentioning("go test -tags long ./lease -run TestSlow"),
		pageMentioning("go test ./raftnode"),
	},
	"dead-link": {
		"docs/x.md\n[a page](y.md)\n",
		"docs/x.md\n# One\n[a heading](#two)\n",
		"docs/x.md\n[a heading](y.md#two)\n---\ndocs/y.md\n# One\n",
	},
	"package-name": {
		"internal/util/x.go\npackage util\n", "internal/x/x.go\npackage helpers\n", "cli/common.go\npackage cli\n",
		"raftnode/x/x_test.go\npackage manager_test\n",
	},
	"library": {
		"cli/x.go\n// Package cli is new.\npackage cli\n",
		"client/x.go\n// Package client is " + noCompatibilityNotice + "\npackage client\n",
	},
	"whole-node": {"raftnode/x.go\npackage raftnode\ntype part struct{ node *Node }\n"},
	"machine-path": {
		"README.md\nRun it in /ro" + "ot/sidelock.\n",
		"deploy/x.yaml\npath: /ho" + "me/ann/data\n",
		"cli/x.go\npackage cli\nconst p = \"/wo" + "rk/main\"\n",
	},
}

// validSamples resemble violations but must not be reported.
var validSamples = []string{
	leaseFileImporting("time", "const d = 15 * time.Second\nvar x time.Duration = d"),
	"lease/x.go\npackage lease\nfunc f(s []int, n int) { for range s { }; for range n { } }\nvar m = map[string]int{}\nvar x = int64(1e9)\n",
	"lease/x.go\n//go:build mutant\n\npackage lease\nfunc f() {}\n---\nlease/y.go\npackage lease\nfunc f() {}\n",
	fileImporting("raftnode/x.go", modulePath+"/lease"),
	fileImporting("raftnode/x.go", modulePath+"/internal/peer"),
	fileImporting("internal/peer/mtls/x.go", modulePath+"/internal/reload"),
	fileImporting("httpapi/x.go", modulePath+"/internal/reload"),
	fileImporting("httpapi/x.go", modulePath+"/raftnode"),
	fileImporting("main.go", modulePath+"/server"),
	fileImporting("server/x.go", modulePath+"/metrics"),
	fileImporting("test/support/simnet/x.go", modulePath+"/internal/store"),
	fileImporting("raftnode/x_test.go", modulePath+"/test/support/simnet"),
	fileImporting("lease/x_test.go", "pgregory.net/rapid"),
	"lease/x.go\npackage lease\nimport (\n\t\"maps\"\n\t\"slices\"\n)\nvar m map[int]int\nfunc f() { for range slices.Sorted(maps.Keys(m)) { } }\n",
	"raftnode/x_test.go\npackage raftnode\nimport (\n\t\"testing/synctest\"\n\t\"time\"\n)\nfunc f() { synctest.Wait(); time.Sleep(1) }\n",
	"cli/x.go\n// Package cli is not\n// intended for use by other modules, and any release may change it.\npackage cli\n---\nclient/x.go\n// Package client is new.\npackage client\n",
	pageMentioning("go test ./... -run 'TestX/part' -timeout 30m   # and -run Y"),
	pageMentioning("cd lease && go test -run TestX ./..."),
	pageMentioning("go test -tags e2e,long ./lease -run TestSlow"),
	"docs/x.md\n# `a`: B\n# A b\n[1](#a-b-1) [2](../docs) [3](../api/x.go) [4](https://example.org#x)\n---\napi/x.go\npackage api\n",
	"docs/x.md\nsee https://example.org/home/page and ./work/x and homework/x\n",
}

func fileImporting(path, imported string) string {
	return path + "\npackage x\nimport _ \"" + imported + "\"\n"
}

func leaseFile(body string) string { return "lease/x.go\npackage lease\n" + body + "\n" }

func leaseFileImporting(imported, body string) string {
	return "lease/x.go\npackage lease\nimport \"" + imported + "\"\n" + body + "\n"
}

func pageMentioning(command string) string {
	return "docs/x.md\nRun `" + command +
		"`.\n---\nlease/x_test.go\npackage lease\nimport \"testing\"\nfunc TestX(t *testing.T) {}\n" +
		"---\nlease/y_test.go\n//go:build e2e\n\npackage lease\nimport \"testing\"\nfunc TestSlow(t *testing.T) {}\n"
}
