package reload

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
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
		if want := []string{"good", "bad", "better"}; !slices.Equal(loaded, want) {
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
