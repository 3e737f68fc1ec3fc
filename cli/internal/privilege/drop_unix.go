//go:build unix

package privilege

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/user"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
)

const (
	maxLinks = 40    // as on Linux
	noGroup  = 65534 // the conventional ID of a group without permissions
)

// DropToOwner permanently turns a process of root into one of the user who owns the first component of dir that root
// does not own. The process remains root only if nobody else can write to the directory. DropToOwner changes the
// working directory, and returns the path that the caller must use in place of dir.
//
// If the process is not root, DropToOwner only returns dir.
func DropToOwner(dir string) (string, error) {
	if os.Geteuid() != 0 {
		return dir, nil
	}
	dir, err := filepath.Abs(dir)
	if err != nil {
		return "", err
	}
	w := walker{remaining: splitPath(dir)}
	uid, err := w.findOwner()
	if err != nil {
		return "", err
	}
	if uid != 0 {
		if err := becomeUser(uid); err != nil {
			return "", fmt.Errorf("failed to switch to UID %d, which owns %s: %w. To fix: run this as that user",
				uid, w.current, err)
		}
		// filepath.Join would resolve ".." without regard to links.
		if err := os.Chdir("./" + strings.Join(w.remaining, "/")); errors.Is(err, fs.ErrPermission) {
			return "", fmt.Errorf("UID %d owns %s, but may not enter the directory. To fix: run this as the user that "+
				"the sidecar runs as. If that is root, root must own the whole path", uid, w.current)
		} else if err != nil {
			return "", err
		}
	}
	// The absolute path makes for better messages, but the user may not be able to reach it: systemd keeps the state of
	// a dynamic user below /var/lib/private, which only root can enter.
	if _, err := os.Stat(dir); err != nil || w.replaceable {
		return ".", nil
	}
	return dir, nil
}

// walker resolves a path one component at a time. Its position is the working directory, so a component that it has
// checked cannot be replaced afterward.
type walker struct {
	remaining   []string // the components that have not been entered
	current     string   // path of the last component that was examined, for messages
	links       int      // number of links followed
	replaceable bool     // others can rename a component, so the path may lead elsewhere by now
}

// findOwner advances to the first component that root does not own, and returns its owner. It enters that component
// unless it is a link. If root owns the whole path, findOwner enters all of it and returns UID 0.
func (w *walker) findOwner() (uid int, err error) {
	var dir fs.FileInfo // the working directory; the first component, "/", sets it
	for len(w.remaining) > 0 {
		name, parent := w.remaining[0], w.current
		if w.current = filepath.Join(parent, name); name == "/" {
			w.current = name
		}
		entry, err := os.Lstat(name)
		if err != nil {
			return 0, err
		}
		isLink := entry.Mode().Type() == fs.ModeSymlink
		switch {
		case isLink && isShared(dir): // whoever owns the link, another user may have moved it here
			return 0, fmt.Errorf("%s is a symbolic link in a directory that other users can write to. "+
				"To fix: specify the path without the link", w.current)
		case !isLink:
			if dir, err = enterDir(name); err != nil {
				return 0, err
			}
			entry = dir // it may have been replaced since Lstat
			w.remaining = w.remaining[1:]
		}
		if owner := entry.Sys().(*syscall.Stat_t); owner.Uid != 0 {
			return int(owner.Uid), nil
		}
		if isLink {
			if err := w.expandLink(name); err != nil {
				return 0, err
			}
			w.current = parent
		}
		w.replaceable = w.replaceable || isShared(dir) && dir.Mode()&fs.ModeSticky == 0
	}
	if isShared(dir) {
		return 0, errors.New("it belongs to root, but other users can write to it. To fix: run this as the user " +
			"that the sidecar runs as. If that is root, restrict the directory with chmod 700")
	}
	return 0, nil
}

// expandLink replaces the next component, the link name, with the components of its target.
func (w *walker) expandLink(name string) error {
	if w.links++; w.links > maxLinks {
		return syscall.ELOOP
	}
	target, err := os.Readlink(name)
	if err != nil {
		return err
	}
	w.remaining = append(splitPath(target), w.remaining[1:]...)
	return nil
}

// splitPath returns the components of path. The first one of an absolute path is "/".
func splitPath(path string) []string {
	names := strings.FieldsFunc(path, func(r rune) bool { return r == '/' })
	if filepath.IsAbs(path) {
		return append([]string{"/"}, names...)
	}
	return names
}

// isShared reports whether users other than its owner may write to a directory. On Linux, that covers ACLs.
func isShared(dir fs.FileInfo) bool { return dir.Mode()&0o022 != 0 }

// enterDir makes name the working directory, and describes it. It fails if name is a symbolic link.
func enterDir(name string) (fs.FileInfo, error) {
	dir, err := os.OpenFile(name, os.O_RDONLY|syscall.O_DIRECTORY|syscall.O_NOFOLLOW, 0)
	if err != nil {
		return nil, err
	}
	defer dir.Close()
	if err := dir.Chdir(); err != nil {
		return nil, err
	}
	return dir.Stat()
}

// becomeUser sets the real, effective and saved IDs, and drops all other groups. It uses package syscall, which applies
// each change to all threads.
//
// The group is the user's primary group, if the user has an account. The group of the directory would not do, because its
// owner need not be a member.
func becomeUser(uid int) error {
	gid := noGroup
	if account, err := user.LookupId(strconv.Itoa(uid)); err == nil {
		if gid, err = strconv.Atoi(account.Gid); err != nil {
			return err
		}
	}
	if err := syscall.Setgroups([]int{gid}); err != nil {
		return err
	}
	if err := syscall.Setgid(gid); err != nil {
		return err
	}
	return syscall.Setuid(uid)
}
