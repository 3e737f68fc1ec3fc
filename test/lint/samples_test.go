package lint

// violations has, for each rule, sources that it must catch: a path, then the
// file; several files are split by "---".
var violations = map[string][]string{
	"parse": {"lease/x.go\npackage lease\nfunc {"},
	"import-direction": {
		imports("lease/x.go", modulePath+"/raftnode"),
		imports("metrics/x.go", modulePath+"/lease"),
		imports("internal/reload/x.go", modulePath+"/lease"),
		imports("client/x.go", modulePath+"/internal/reload"),
		imports("client/x.go", modulePath+"/lease"),
		imports("raftnode/x.go", modulePath+"/httpapi"),
		imports("internal/peer/x.go", modulePath+"/metrics"),
		imports("httpapi/x.go", modulePath+"/internal/store"),
		imports("httpapi/x.go", modulePath+"/metrics"),
		imports("cli/x.go", modulePath+"/test/support/simnet"),
		imports("lease/x.go", modulePath),
		"locks/x.go\npackage locks\n",
	},
	"third-party": {
		imports("lease/x.go", "golang.org/x/sync/errgroup"),
		imports("client/x.go", "github.com/tidwall/btree"),
		imports("metrics/x.go", "github.com/hashicorp/raft"),
		imports("internal/reload/x.go", "golang.org/x/sys/unix"),
		imports("httpapi/x.go", "github.com/hashicorp/raft"),
		imports("raftnode/x.go", "github.com/gin-gonic/gin"),
		imports("raftnode/x.go", "github.com/prometheus/client_golang/prometheus"),
		"httpapi/x.go\npackage httpapi\nimport . \"strings\"\nvar _ = ToUpper\n",
	},
	"lease-concurrency": {
		lease("func f() { go f() }"), lease("type x chan int"), lease("func f(c x) { select {} }"),
		lease("func f() { c <- 1 }"), lease("func f() { <-c }"),
	},
	"lease-types": {lease("var x int = \"\"")},
	"lease-map-order": {
		leaseUsing("maps", "var m map[int]int\nfunc f() { for range maps.Keys(m) { } }"),
		"lease/x.go\npackage lease\nimport (\n\t\"maps\"\n\t\"slices\"\n)\nvar m map[int]int\nvar s = slices.Collect(maps.Values(m))\n",
		lease("func f(m map[string]int) { for range m { } }"),
		lease("type m map[string]int\ntype s struct{ in m }\nfunc f(x s) { for k := range x.in { _ = k } }"),
		lease("func f[M ~map[string]int](m M) { for range m { } }"),
		"lease/x.go\npackage lease\nfunc f() { for range all { } }\n---\nlease/y.go\npackage lease\nvar all = map[int]int{}\n",
	},
	"lease-float": {
		lease("var x float64"), lease("func f(n int) int { return int(float32(n) / 3) }"), lease("var x = 0.5"),
		lease("var x complex128"),
	},
	"sleeping-test": {"raftnode/x_test.go\npackage raftnode\nimport \"time\"\nfunc f() { time.Sleep(1) }\n"},
	"documented-test": {
		documents("go test ./lease -run TestY"),
		documents("go test ./lease -run 'TestX|TestY' -count=1"),
		documents("go test ./raftnode -run=TestX"),
		documents("go test ./lease -run '^$' -fuzz FuzzY"),
		documents("cd lease && go test -run TestY"),
		documents("TestY"),
		documents("go test ./lease -run TestSlow"),
		documents("go test -tags long ./lease -run TestSlow"),
		documents("go test ./raftnode"),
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
		"client/x.go\n// Package client is " + notALibrary + "\npackage client\n",
	},
	"whole-node": {"raftnode/x.go\npackage raftnode\ntype part struct{ node *Node }\n"},
	"machine-path": {
		"README.md\nRun it in /ro" + "ot/sidelock.\n",
		"deploy/x.yaml\npath: /ho" + "me/ann/data\n",
		"cli/x.go\npackage cli\nconst p = \"/wo" + "rk/main\"\n",
	},
}

// proper has sources that look like violations and are none.
var proper = []string{
	leaseUsing("time", "const d = 15 * time.Second\nvar x time.Duration = d"),
	"lease/x.go\npackage lease\nfunc f(s []int, n int) { for range s { }; for range n { } }\nvar m = map[string]int{}\nvar x = int64(1e9)\n",
	"lease/x.go\n//go:build mutant\n\npackage lease\nfunc f() {}\n---\nlease/y.go\npackage lease\nfunc f() {}\n",
	imports("raftnode/x.go", modulePath+"/lease"),
	imports("raftnode/x.go", modulePath+"/internal/peer"),
	imports("internal/peer/mtls/x.go", modulePath+"/internal/reload"),
	imports("httpapi/x.go", modulePath+"/internal/reload"),
	imports("httpapi/x.go", modulePath+"/raftnode"),
	imports("main.go", modulePath+"/server"),
	imports("server/x.go", modulePath+"/metrics"),
	imports("test/support/simnet/x.go", modulePath+"/internal/store"),
	imports("raftnode/x_test.go", modulePath+"/test/support/simnet"),
	imports("lease/x_test.go", "pgregory.net/rapid"),
	"lease/x.go\npackage lease\nimport (\n\t\"maps\"\n\t\"slices\"\n)\nvar m map[int]int\nfunc f() { for range slices.Sorted(maps.Keys(m)) { } }\n",
	"raftnode/x_test.go\npackage raftnode\nimport (\n\t\"testing/synctest\"\n\t\"time\"\n)\nfunc f() { synctest.Wait(); time.Sleep(1) }\n",
	"cli/x.go\n// Package cli is not\n// for other modules: any release may change it.\npackage cli\n---\nclient/x.go\n// Package client is new.\npackage client\n",
	documents("go test ./... -run 'TestX/part' -timeout 30m   # and -run Y"),
	documents("cd lease && go test -run TestX ./..."),
	documents("go test -tags e2e,long ./lease -run TestSlow"),
	"docs/x.md\n# `a`: B\n# A b\n[1](#a-b-1) [2](../docs) [3](../api/x.go) [4](https://example.org#x)\n---\napi/x.go\npackage api\n",
	"docs/x.md\nsee https://example.org/home/page and ./work/x and homework/x\n",
}

func imports(path, imported string) string {
	return path + "\npackage x\nimport _ \"" + imported + "\"\n"
}

func lease(body string) string { return "lease/x.go\npackage lease\n" + body + "\n" }

func leaseUsing(imported, body string) string {
	return "lease/x.go\npackage lease\nimport \"" + imported + "\"\n" + body + "\n"
}

func documents(command string) string {
	return "docs/x.md\nRun `" + command +
		"`.\n---\nlease/x_test.go\npackage lease\nimport \"testing\"\nfunc TestX(t *testing.T) {}\n" +
		"---\nlease/y_test.go\n//go:build e2e\n\npackage lease\nimport \"testing\"\nfunc TestSlow(t *testing.T) {}\n"
}
