package privilege

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/sidelock/sidelock/test/support/testenv"
)

// dropVar makes the test binary call DropToOwner with the variable's value, and print the outcome.
const dropVar = "PRIVILEGE_TEST_DROP"

func TestMain(m *testing.M) {
	if dir := os.Getenv(dropVar); dir != "" {
		path, err := DropToOwner(dir)
		if err != nil {
			fmt.Print("error: ", err)
			return
		}
		workDir, _ := syscall.Getwd()
		fmt.Printf("%s; in %s; use %s", describeCredentials(), workDir, path)
		return
	}
	os.Exit(m.Run())
}

// describeCredentials lists the distinct user IDs, group IDs and supplementary groups of all threads.
func describeCredentials() string {
	threads, _ := filepath.Glob("/proc/self/task/*/status")
	var fields []string
	for _, name := range []string{"Uid", "Gid", "Groups"} {
		var ids []string
		for _, thread := range threads {
			status, _ := os.ReadFile(thread)
			if m := regexp.MustCompile(`(?m)^` + name + `:(.*)`).FindSubmatch(status); m != nil {
				ids = append(ids, strings.Fields(string(m[1]))...)
			}
		}
		slices.Sort(ids)
		fields = append(fields, strings.Join(slices.Compact(ids), ","))
	}
	return strings.Join(fields, ":")
}

func TestDropToOwner(t *testing.T) {
	if os.Geteuid() != 0 {
		testenv.Unavailable(t, "requires root")
	}
	const root, user = "0:0:0,7", "61001:65534:65534" // the user has no account, and is not a member of the directory's group
	// Each setup runs in a new directory, written as @, with the subdirectories r/node of root and u/node of the user.
	for _, c := range []struct{ name, setup, dir, want string }{
		{"only root", "", "@/r/node", root + "; in @/r/node; use @/r/node"},
		{"user's directory", "", "@/u/node", user + "; in @/u/node; use @/u/node"},
		{"relative path", "", "r/../u/node", user + "; in @/u/node; use @/u/node"},
		{"first owner counts", "chown 61003 u/node", "@/u/node", user + "; in @/u/node; use @/u/node"},
		{"root's group", "chgrp 0 u", "@/u", user + "; in @/u; use @/u"},
		{"primary group", "chown 1 u", "@/u", "1:1:1; in @/u; use @/u"}, // the account daemon or bin
		{"user's link", "ln -s r l; chown -h 61001:61002 l", "@/l/node", user + "; in @/r/node; use @/l/node"},
		{"root's link in user's directory", "ln -s ../r u/l", "@/u/l", user + "; in @/r; use @/u/l"},
		{"root's absolute link", "ln -s $PWD/u r/l", "@/r/l/node", user + "; in @/u/node; use @/r/l/node"},
		{"root's link to root", "ln -s ../r/./node/ r/l", "@/r/l", root + "; in @/r/node; use @/r/l"},
		{"root's link through user's directory", "ln -s u/../r l", "@/l", user + "; in @/r; use @/l"},
		{"private parent", "mv u r; chmod 700 r; ln -s r/u l", "@/l/node", user + "; in @/r/u/node; use ."},
		{"sticky parent", "chmod 1777 r", "@/r/node", root + "; in @/r/node; use @/r/node"},
		{"shared parent", "chmod 777 r", "@/r/node", root + "; in @/r/node; use ."},
		{"shared parent of user's directory", "mv u r; chmod 775 r", "@/r/u", user + "; in @/r/u; use ."},

		{"group can write", "chmod 770 r", "@/r", "error: .*other users can write"},
		{"sticky directory", "chmod 1757 r", "@/r", "error: .*other users can write"},
		{"link in shared directory", "chmod 1777 r; ln -s node r/l", "@/r/l", "error: @/r/l is a symbolic link"},
		{"owner cannot enter", "chown 0 u/node; chmod 700 u/node", "@/u/node", "error: UID 61001 owns @/u, "},
		{"missing", "chmod 1777 r", "@/r/missing", "error: .*no such file"},
		{"named pipe", "mkfifo p", "@/p", "error: .*not a directory"},
		{"link loop", "ln -s l l", "@/l", "error: too many levels"},
	} {
		t.Run(c.name, func(t *testing.T) {
			base, err := filepath.EvalSymlinks(t.TempDir())
			if err != nil {
				t.Fatal(err)
			}
			setup := exec.Command("sh", "-ec",
				"umask 022; chmod 755 . ..; mkdir -p r/node u/node; chown -R 61001:61002 u; "+c.setup)
			setup.Dir = base
			if out, err := setup.CombinedOutput(); err != nil {
				t.Fatalf("%v: %s", err, out)
			}
			cmd := exec.Command("/proc/self/exe")
			cmd.Dir = base
			cmd.Env = []string{dropVar + "=" + strings.ReplaceAll(c.dir, "@", base)}
			cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Groups: []uint32{0, 7}}}
			out, err := cmd.Output()
			got := strings.ReplaceAll(string(out), base, "@")
			matches := got == c.want
			if strings.HasPrefix(c.want, "error: ") {
				matches = regexp.MustCompile(c.want).MatchString(got)
			}
			if err != nil || !matches {
				t.Errorf("got %q (%v), want %q", got, err, c.want)
			}
		})
	}
}

// A directory can be replaced with a link after the walker has examined it.
func TestEnterDir_Link_Fails(t *testing.T) {
	t.Chdir(t.TempDir())
	if err := os.Symlink(t.TempDir(), "link"); err != nil {
		t.Fatal(err)
	}
	if _, err := enterDir("link"); err == nil {
		t.Error("followed the link")
	}
}
