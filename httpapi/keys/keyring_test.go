package keys_test

import (
	"go/ast"
	"go/parser"
	"go/token"
	"reflect"
	"sync"
	"testing"

	"github.com/sidelock/sidelock/httpapi/keys"
)

func TestLoad_InvalidFile_KeepsPreviousKeys(t *testing.T) {
	ring, err := load([]byte("keys:\n" + authFileEntry("web", webKey, "[read]", "[web]")))
	if err != nil {
		t.Fatal(err)
	}
	web := ring.Find(webKey)
	for _, broken := range []string{"", "keys: []", "keys:\n" + authFileEntry("ops", opsKey, "[read]", "[web]") +
		authFileEntry("short", "x", "[read]", "[web]")} {
		if err := ring.Load([]byte(broken)); err == nil {
			t.Errorf("accepted: %q", broken)
		}
	}
	if ring.Find(webKey) != web || web.Context.Err() != nil || ring.Find(opsKey) != nil {
		t.Error("a broken file changed the keys in force")
	}
}

func TestLoad_PermissionsChanged_CancelsKeyContext(t *testing.T) {
	before := authFileEntry("web", webKey, "[read, write]", "[web, jobs]")
	for name, tc := range map[string]struct {
		after string
		stays bool
	}{
		"nothing changed":            {before, true},
		"another key came":           {before + authFileEntry("ops", opsKey, "[read]", "['*']"), true},
		"another order":              {authFileEntry("ops", opsKey, "[read]", "['*']") + authFileEntry("web", webKey, "[write, read]", "[jobs, web]"), true},
		"its digest instead":         {"  - {name: web, sha256: " + digest(webKey) + ", verbs: [read, write], prefixes: [web, jobs]}\n", true},
		"it is gone":                 {authFileEntry("ops", opsKey, "[read]", "['*']"), false},
		"a verb less":                {authFileEntry("web", webKey, "[read]", "[web, jobs]"), false},
		"a prefix less":              {authFileEntry("web", webKey, "[read, write]", "[web]"), false},
		"every name":                 {authFileEntry("web", webKey, "[read, write]", "['*']"), false},
		"another name":               {authFileEntry("www", webKey, "[read, write]", "[web, jobs]"), false},
		"another key of the name":    {authFileEntry("web", otherKey, "[read, write]", "[web, jobs]"), false},
		"replaced with a second key": {authFileEntry("web", otherKey, "[read, write]", "[web, jobs]") + authFileEntry("old", webKey, "[read, write]", "[web, jobs]"), false},
	} {
		ring, err := load([]byte("keys:\n" + before))
		if err != nil {
			t.Fatal(err)
		}
		web := ring.Find(webKey)
		if err := ring.Load([]byte("keys:\n" + tc.after)); err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		if stays := web.Context.Err() == nil; stays != tc.stays || stays != (ring.Find(webKey) == web) {
			t.Errorf("%s: key context active = %v, or Find disagrees", name, stays)
		}
		if now := ring.Find(webKey); now != nil && now.Context.Err() != nil {
			t.Errorf("%s: the context of a valid key is canceled", name)
		}
	}
}

func TestLoad_ChangedFile_ReportsChangedKeys(t *testing.T) {
	var got [][]string
	ring := &keys.Keyring{OnChange: func(ended, added []string) { got = append(got, ended, added) }}
	web, ops := authFileEntry("web", webKey, "[read]", "[web]"), authFileEntry("ops", opsKey, "[read]", "[web]")
	last := authFileEntry("ops", webKey, "[read]", "[web]")
	for _, file := range []string{web + ops, ops + authFileEntry("jobs", otherKey, "[read]", "[web]"), last, last,
		last + "    max_leases: 5\n"} {
		if err := ring.Load([]byte("keys:\n" + file)); err != nil {
			t.Fatal(err)
		}
	}
	if want := [][]string{{"web"}, {"jobs"}, {"ops", "jobs"}, {"ops"}, {"ops"}, {"ops"}}; !reflect.DeepEqual(got, want) {
		t.Errorf("%q, want %q", got, want)
	}
}

func TestLoad_QuotaChanged_KeepsKeyContext(t *testing.T) {
	file := "keys:\n" + authFileEntry("web", webKey, "[read, write]", "[web]")
	ring, err := load([]byte(file))
	if err != nil {
		t.Fatal(err)
	}
	before := ring.Find(webKey)
	if err := ring.Load([]byte(file + "    max_leases: 5\n")); err != nil {
		t.Fatal(err)
	}
	if _, quota := before.LeaseQuota(); ring.Find(webKey) != before || quota != 5 || before.Context.Err() != nil {
		t.Errorf("after the reload, the key has quota %d and context error %v; want the same key with quota 5",
			quota, before.Context.Err())
	}
	if err := ring.Load([]byte("keys:\n" + authFileEntry("ops", opsKey, "[read]", "[web]"))); err != nil ||
		before.Context.Err() == nil {
		t.Errorf("Load() = %v, want nil and the removed key's context canceled", err)
	}
}

func TestKeyring_ConcurrentLoadAndFind(t *testing.T) {
	both := "keys:\n" + authFileEntry("web", webKey, "[read]", "[web]") + authFileEntry("ops", opsKey, "[read]", "['*']")
	ring, err := load([]byte(both))
	if err != nil {
		t.Fatal(err)
	}
	var asking sync.WaitGroup
	for range 4 {
		asking.Go(func() {
			for range 2000 {
				if k := ring.Find(webKey); k == nil || k.Name != "web" {
					t.Errorf("found %v", k)
					return
				}
			}
		})
	}
	for i := range 200 {
		file := both
		if i%2 == 0 {
			file = "keys:\n" + authFileEntry("web", webKey, "[read]", "[web]")
		}
		if err := ring.Load([]byte(file)); err != nil {
			t.Fatal(err)
		}
	}
	asking.Wait()
}

// Timing measurements are too imprecise, so this test inspects the source of Find. It must compare digests with
// crypto/subtle, in a single loop over all keys that has no branches or early exits.
func TestFind_IsConstantTime(t *testing.T) {
	file, err := parser.ParseFile(token.NewFileSet(), "keyring.go", nil, 0)
	if err != nil {
		t.Fatal(err)
	}
	var find *ast.FuncDecl
	for _, d := range file.Decls {
		if fn, ok := d.(*ast.FuncDecl); ok && fn.Name.Name == "Find" {
			find = fn
		}
	}
	if find == nil {
		t.Fatal("there is no Find")
	}
	loops, compares := 0, 0
	ast.Inspect(find, func(n ast.Node) bool {
		loop, ok := n.(*ast.RangeStmt)
		if !ok {
			return true
		}
		loops++
		ast.Inspect(loop.Body, func(n ast.Node) bool {
			switch n := n.(type) {
			case *ast.ReturnStmt, *ast.BranchStmt, *ast.IfStmt, *ast.SwitchStmt:
				t.Errorf("the loop has a %T: its timing could leak information about the key", n)
			case *ast.BinaryExpr:
				t.Errorf("the loop compares with %s", n.Op)
			case *ast.SelectorExpr:
				if n.Sel.Name == "ConstantTimeCompare" {
					compares++
				}
			}
			return true
		})
		return false
	})
	if loops != 1 || compares != 1 {
		t.Errorf("%d loops with %d comparisons, want one of each", loops, compares)
	}
}

func TestLeaseQuota_NoQuota_IsChargedWhileAnotherKeyCanWrite(t *testing.T) {
	file := "keys:\n" + authFileEntry("web", webKey, "[write]", "[web]")
	ring, err := load([]byte(file))
	if err != nil {
		t.Fatal(err)
	}
	key := ring.Find(webKey)
	for _, step := range []struct{ verbs, want string }{{"[write]", "web"}, {"[read, admin]", ""}} {
		if err := ring.Load([]byte(file + authFileEntry("ops", opsKey, step.verbs, "[ops]"))); err != nil {
			t.Fatal(err)
		}
		if account, _ := key.LeaseQuota(); account != step.want {
			t.Errorf("next to a key with %s: account %q, want %q", step.verbs, account, step.want)
		}
	}
}
