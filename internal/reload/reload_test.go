package reload

import (
	"context"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

const tick = 2 * time.Second

// watchedFile is a file that is being watched in fake time.
type watchedFile struct {
	t     *testing.T
	file  string
	calls atomic.Int32
}

// withWatchedFile runs f in fake time with a watched file whose directory is reached through a symbolic link.
func withWatchedFile(t *testing.T, f func(w *watchedFile)) {
	dir := t.TempDir()
	must(t, os.Mkdir(filepath.Join(dir, "v1"), 0o700))
	must(t, os.Symlink("v1", filepath.Join(dir, "current")))
	file := filepath.Join(dir, "current", "file")
	must(t, os.WriteFile(file, []byte("one"), 0o600))
	synctest.Test(t, func(t *testing.T) {
		w := &watchedFile{t: t, file: file}
		ctx, cancel := context.WithCancel(t.Context())
		done := startWatch(ctx, t, 0, file, func() { w.calls.Add(1) })
		f(w)
		cancel()
		<-done
	})
}

// startWatch watches file and calls changed for every load but the first.
func startWatch(ctx context.Context, t *testing.T, every time.Duration, file string, changed func()) <-chan struct{} {
	t.Helper()
	first := true
	done, err := Watch(ctx, every, []string{file}, func() error {
		if !first {
			changed()
		}
		first = false
		return nil
	}, func(error) {})
	must(t, err)
	return done
}

// reloadsDuring waits for n polls and returns the number of reloads in that time.
func (w *watchedFile) reloadsDuring(n int) int32 {
	before := w.calls.Load()
	time.Sleep(time.Duration(n) * tick)
	synctest.Wait()
	return w.calls.Load() - before
}

func (w *watchedFile) write(content string) { must(w.t, os.WriteFile(w.file, []byte(content), 0o600)) }

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestWatch_ContentReplaced_ReloadsOnce(t *testing.T) {
	for name, replace := range map[string]func(t *testing.T, file string){
		"in place": func(t *testing.T, file string) { must(t, os.WriteFile(file, []byte("two"), 0o600)) },
		"in place, as long and as old": func(t *testing.T, file string) {
			info, err := os.Stat(file)
			must(t, err)
			must(t, os.WriteFile(file, []byte("eno"), 0o600))
			must(t, os.Chtimes(file, info.ModTime(), info.ModTime()))
		},
		"rename": func(t *testing.T, file string) {
			must(t, os.WriteFile(file+".new", []byte("two"), 0o600))
			must(t, os.Rename(file+".new", file))
		},
		"symbolic link of its directory": func(t *testing.T, file string) {
			current := filepath.Dir(file)
			next := filepath.Join(filepath.Dir(current), "v2")
			must(t, os.Mkdir(next, 0o700))
			must(t, os.WriteFile(filepath.Join(next, "file"), []byte("two"), 0o600))
			must(t, os.Symlink("v2", current+".new"))
			must(t, os.Rename(current+".new", current))
		},
	} {
		t.Run(name, func(t *testing.T) {
			withWatchedFile(t, func(w *watchedFile) {
				if n := w.reloadsDuring(3); n != 0 {
					t.Fatalf("got %d reloads without a change, want 0", n)
				}
				replace(t, w.file)
				if n := w.reloadsDuring(2); n != 1 {
					t.Fatalf("got %d reloads within two polls, want 1", n)
				}
				if n := w.reloadsDuring(10); n != 0 {
					t.Fatalf("got %d more reloads for the same change, want 0", n)
				}
			})
		})
	}
}

func TestWatch_FileTouched_DoesNotReload(t *testing.T) {
	withWatchedFile(t, func(w *watchedFile) {
		w.write("one")
		must(t, os.Chtimes(w.file, time.Now(), time.Now()))
		if n := w.reloadsDuring(5); n != 0 {
			t.Fatalf("got %d reloads, want 0", n)
		}
	})
}

func TestWatch_PartialWrite_WaitsUntilStable(t *testing.T) {
	withWatchedFile(t, func(w *watchedFile) {
		for _, part := range []string{"", "t", "tw", "two"} {
			w.write(part)
			if n := w.reloadsDuring(1); n != 0 {
				t.Fatalf("reloaded at %q, which lasted for only one poll", part)
			}
		}
		if n := w.reloadsDuring(1); n != 1 {
			t.Fatalf("got %d reloads after the file settled, want 1", n)
		}
	})
}

func TestWatch_FileBrieflyMissing_DoesNotReload(t *testing.T) {
	withWatchedFile(t, func(w *watchedFile) {
		must(t, os.Rename(w.file, w.file+".away"))
		w.reloadsDuring(1)
		must(t, os.Rename(w.file+".away", w.file))
		if w.reloadsDuring(5); w.calls.Load() != 0 {
			t.Fatalf("got %d reloads, want 0", w.calls.Load())
		}
		must(t, os.Rename(w.file, w.file+".away"))
		if n := w.reloadsDuring(5); n != 1 {
			t.Fatalf("got %d reloads for a file that stays missing, want 1", n)
		}
		must(t, os.Rename(w.file+".away", w.file))
		if n := w.reloadsDuring(5); n != 1 {
			t.Fatalf("got %d reloads after the file reappeared, want 1", n)
		}
	})
}

func TestWatch_ChangeRightAfterStart_Reloads(t *testing.T) {
	withWatchedFile(t, func(w *watchedFile) {
		w.write("two") // only the initial read in Watch has happened
		if n := w.reloadsDuring(2); n != 1 {
			t.Fatalf("got %d reloads, want 1", n)
		}
	})
}

func TestWatch_ContextCanceled_StopsReloading(t *testing.T) {
	file := filepath.Join(t.TempDir(), "file")
	must(t, os.WriteFile(file, []byte("one"), 0o600))
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		done := startWatch(ctx, t, tick, file, func() { t.Error("unexpected reload") })
		must(t, os.WriteFile(file, []byte("two"), 0o600))
		time.Sleep(tick + 1)
		cancel()
		time.Sleep(3 * tick)
		<-done
	})
}
