// Command notices prints the licences and notices of all that is linked into the program sidelock,
// on any system that it is released for. They ask that of whoever hands a binary on; some also that
// it says where the source is.
//
//	go run ./tools/notices > THIRD_PARTY_NOTICES
package main

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

func main() {
	if err := write(os.Stdout); err != nil {
		fmt.Fprintln(os.Stderr, "notices:", err)
		os.Exit(1)
	}
}

const preface = `sidelock is made with what is named here, each under the terms that follow its name. The source code of each is the
Go module of that name and version: "go mod download MODULE@VERSION" fetches it.
`

// systems are those of tools/release.sh. None links other modules for another processor.
var systems = []string{"linux", "darwin", "windows"}

// terms has the text of a licence or notice, and what it is for.
type terms map[string][]string

// write prints each text once, below all that it is for.
func write(w io.Writer) error {
	all := terms{}
	if err := all.ofGo(); err != nil {
		return err
	}
	for _, system := range systems {
		if err := all.ofModules(system); err != nil {
			return err
		}
	}
	texts := slices.SortedFunc(maps.Keys(all), func(a, b string) int {
		return cmp.Or(slices.Compare(all[a], all[b]), strings.Compare(a, b))
	})
	fmt.Fprint(w, preface)
	for _, text := range texts {
		fmt.Fprintf(w, "\n%s\n%s\n\n%s\n", strings.Repeat("=", 80), strings.Join(all[text], "\n"), text)
	}
	return nil
}

func (t terms) ofGo() error {
	root, err := exec.Command("go", "env", "GOROOT").Output()
	if err != nil {
		return fmt.Errorf("find Go: %w", err)
	}
	_, err = t.add("Go's own library", strings.TrimSpace(string(root)))
	return err
}

// ofModules adds those of each module that is linked on a system: what lies beside its packages,
// and above them.
func (t terms) ofModules(system string) error {
	list := exec.Command("go", "list", "-deps", "-tags=nomsgpack", "-f",
		`{{with .Module}}{{if not .Main}}{{.Path}}@{{.Version}}|{{.Dir}}|{{$.Dir}}{{end}}{{end}}`,
		"github.com/sidelock/sidelock")
	list.Env = append(os.Environ(), "GOOS="+system, "CGO_ENABLED=0")
	list.Stderr = os.Stderr
	out, err := list.Output()
	if err != nil {
		return fmt.Errorf("list the packages for %s: %w", system, err)
	}
	found := map[string]int{}
	for line := range strings.Lines(string(out)) {
		fields := strings.Split(strings.TrimSpace(line), "|")
		if len(fields) != 3 {
			continue // a package of Go's own library, or of this module
		}
		module, top, dir := fields[0], fields[1], fields[2]
		for ; strings.HasPrefix(dir, top); dir = filepath.Dir(dir) {
			n, err := t.add(module, dir)
			if err != nil {
				return err
			}
			found[module] += n
		}
	}
	for module, n := range found {
		if n == 0 {
			return fmt.Errorf("%s says nowhere under which terms it may be used", module)
		}
	}
	return nil
}

var legal = regexp.MustCompile(`(?i)^(licen[cs]e|copying|notice|patents)(\.(txt|md))?$`)

// add takes the texts in a directory, and returns how many there are.
func (t terms) add(name, dir string) (n int, err error) {
	files, err := os.ReadDir(dir)
	if err != nil {
		return 0, err
	}
	for _, f := range files {
		if f.IsDir() || !legal.MatchString(f.Name()) {
			continue
		}
		b, err := os.ReadFile(filepath.Join(dir, f.Name()))
		if err != nil {
			return 0, err
		}
		text := strings.TrimSpace(strings.ReplaceAll(string(b), "\r\n", "\n"))
		if !slices.Contains(t[text], name) {
			t[text] = append(t[text], name)
			slices.Sort(t[text])
		}
		n++
	}
	return n, nil
}
