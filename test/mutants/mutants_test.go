package mutants

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// mutant is one seeded bug: in File, the one place that reads Old reads New.
type mutant struct {
	Name string
	File string // from the module's root
	Old  string
	New  string
	Pkg  string // whose tests must catch it
	Run  string // the pattern of the tests that do
}

const root = "../.."

// plant returns the source of File with the seeded bug in it.
func (m *mutant) plant(t *testing.T, source string) string {
	t.Helper()
	if n := strings.Count(source, m.Old); n != 1 {
		t.Fatalf("%s has %d places that read %q; a seeded bug needs exactly one", m.File, n, m.Old)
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

func TestEverySeededBugFitsTheCode(t *testing.T) {
	names := map[string]bool{}
	for _, m := range table {
		if names[m.Name] {
			t.Errorf("two seeded bugs are called %q", m.Name)
		}
		names[m.Name] = true
		t.Run(strings.ReplaceAll(m.Name, " ", "-"), func(t *testing.T) { m.plant(t, m.source(t)) })
	}
}
