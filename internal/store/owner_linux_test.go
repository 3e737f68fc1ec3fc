package store

import (
	"os"
	"runtime"
	"testing"

	"golang.org/x/sys/unix"
)

// After a change of user ID, as with `docker run --user`, group permissions are sufficient.
func TestPreserveOwner_FileOfAnotherUser_Succeeds(t *testing.T) {
	f, err := os.CreateTemp(t.TempDir(), "")
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	done := make(chan error)
	go func() {
		runtime.LockOSThread() // the thread exits with this goroutine
		const user = 70000
		if os.Geteuid() == 0 {
			if _, _, errno := unix.RawSyscall(unix.SYS_SETRESUID, user, user, user); errno != 0 {
				done <- errno
				return
			}
		}
		done <- preserveOwner(f, "/") // belongs to root
	}()
	if err := <-done; err != nil {
		t.Error(err)
	}
}
