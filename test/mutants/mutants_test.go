package mutants

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// mutant is a deliberate bug. It replaces the only occurrence of Old in File with New.
type mutant struct {
	Name string
	File string // relative to the module root
	Old  string
	New  string
	Pkg  string // the package whose tests must catch it
	Run  string // the -run pattern of those tests
}

const root = "../.."

// apply returns source with the mutation applied.
func (m *mutant) apply(t *testing.T, source string) string {
	t.Helper()
	if n := strings.Count(source, m.Old); n != 1 {
		t.Fatalf("%s has %d occurrences of %q, but a mutant needs exactly one", m.File, n, m.Old)
	}
	return strings.Replace(source, m.Old, m.New, 1)
}

func (m *mutant) source(t *testing.T) string {
	t.Helper()
	b, err := os.ReadFile(filepath.Join(root, m.File))
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}

func TestTable_MutantsApplyToSource(t *testing.T) {
	names := map[string]bool{}
	for _, m := range table {
		if names[m.Name] {
			t.Errorf("two mutants are named %q", m.Name)
		}
		names[m.Name] = true
		t.Run(strings.ReplaceAll(m.Name, " ", "-"), func(t *testing.T) { m.apply(t, m.source(t)) })
	}
}
