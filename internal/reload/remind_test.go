package reload

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestWatch_ReloadFails_RemindsDailyUntilFixed(t *testing.T) {
	file := filepath.Join(t.TempDir(), "file")
	must(t, os.WriteFile(file, []byte("good"), 0o600))
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		var loaded []string
		var reminded []error
		broken := errors.New("broken")
		done, err := Watch(ctx, time.Minute, []string{file}, func() error {
			content, err := ReadFile(file)
			loaded = append(loaded, string(content))
			if string(content) == "bad" {
				err = broken
			}
			return err
		}, func(fault error) { reminded = append(reminded, fault) })
		must(t, err)
		pass := func(d time.Duration) {
			time.Sleep(d)
			synctest.Wait()
		}
		pass(time.Hour)
		must(t, os.WriteFile(file, []byte("bad"), 0o600))
		pass(2 * RemindInterval)
		must(t, os.WriteFile(file, []byte("better"), 0o600))
		pass(RemindInterval)
		cancel()
		<-done
		if want := []string{"good", "bad", "better"}; !slices.Equal(slices.Compact(loaded), want) {
			t.Errorf("loaded %q, want %q", loaded, want)
		}
		if want := []error{nil, broken, broken, broken, nil, nil}; !slices.Equal(reminded, want) {
			t.Errorf("reminded of %v, want %v", reminded, want)
		}
	})
}

func TestWatch_FirstLoadFails_ReturnsError(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { // fails if a goroutine leaks
		broken := errors.New("broken")
		_, err := Watch(t.Context(), 0, nil, func() error { return broken }, func(error) { t.Error("reminded") })
		if !errors.Is(err, broken) {
			t.Errorf("error %v, want %v", err, broken)
		}
	})
}

func TestWatch_LoadFailsTemporarily_RetriesUnchangedFile(t *testing.T) {
	file := filepath.Join(t.TempDir(), "cert")
	synctest.Test(t, func(t *testing.T) {
		var rejecting atomic.Bool
		results := make(chan error, 100)
		notYetValid := errors.New("not yet valid")
		_, err := Watch(t.Context(), time.Second, []string{file}, func() error {
			if rejecting.Load() {
				return notYetValid
			}
			return nil
		}, func(err error) { results <- err })
		rejecting.Store(true)
		if err := errors.Join(err, os.WriteFile(file, []byte("new"), 0o600)); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Minute)
		rejecting.Store(false)
		time.Sleep(time.Minute)
		if n := len(results); n != 3 || <-results != nil || <-results != notYetValid || <-results != nil {
			t.Errorf("got %d reminders, want a success, one failure and a success", n)
		}
	})
}
