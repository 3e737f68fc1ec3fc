// Package reload detects that files have new content, so that secrets, keys and certificates can be
// replaced without a restart. It is not for other modules: any release may change it.
//
// It compares only the content. Kubernetes replaces mounted files by moving a symbolic link,
// editors write a new file and rename it, and scripts write in place. Modification times may be
// equal or go back.
package reload

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"time"
)

const (
	Every       = 2 * time.Second // the default interval between two reads of the files
	RemindEvery = 24 * time.Hour  // how often Follow calls remind while nothing changes
	MaxFile     = 1 << 20         // the maximum size of a file in bytes
)

// Follow calls load now, and again each time the content of files has changed, until ctx ends. load
// reads the files and applies their content. If it returns an error, the content that it loaded
// before stays in effect. If the first load fails, Follow returns the error and does no more.
//
// Follow reads the files at the interval every (0: [Every]). It calls load only after two reads in
// a row with the same new content. Files that are half written, or missing for a moment, thus cause
// no call. The call comes within twice every after a change. A file that stays unreadable counts as
// a change, and so does its return.
//
// After each load and once a day Follow calls remind with the error of the last load, for the log.
// It makes one call at a time. The returned channel is closed after the last call.
func Follow(ctx context.Context, every time.Duration, files []string, load func() error,
	remind func(fault error)) (<-chan struct{}, error) {
	loaded := look(files) // before the first load, so that no change is missed
	fault := load()
	if fault != nil {
		return nil, fault
	}
	remind(nil)
	done := make(chan struct{})
	go func() {
		defer close(done)
		reads, daily := time.NewTicker(cmp.Or(every, Every)), time.NewTicker(RemindEvery)
		defer reads.Stop()
		defer daily.Stop()
		for before := loaded; ; {
			select {
			case <-ctx.Done():
				return
			case <-daily.C:
				remind(fault)
			case <-reads.C:
				now := look(files)
				if slices.Equal(now, before) && !slices.Equal(now, loaded) {
					loaded, fault = now, load()
					remind(fault)
				}
				before = now
			}
		}
	}()
	return done, nil
}

// sight is the state of one file at one read.
type sight struct {
	readable bool
	sum      [sha256.Size]byte
}

func look(files []string) []sight {
	seen := make([]sight, len(files))
	for i, file := range files {
		if content, err := Read(file); err == nil {
			seen[i] = sight{true, sha256.Sum256(content)}
		}
	}
	return seen
}

// Read returns the content of a regular file of at most MaxFile bytes. It refuses other files,
// because a pipe could be read only once.
func Read(file string) ([]byte, error) {
	// Check before opening the file: opening a pipe may block for ever.
	if info, err := os.Stat(file); err != nil {
		return nil, err
	} else if !info.Mode().IsRegular() {
		return nil, fmt.Errorf("%s is not a regular file: it could not be read again when it changes", file)
	}
	f, err := os.Open(file)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	content, err := io.ReadAll(io.LimitReader(f, MaxFile+1))
	if err != nil {
		return nil, err
	}
	if len(content) > MaxFile {
		return nil, fmt.Errorf("%s: %w of %d bytes", file, errTooLarge, MaxFile)
	}
	return content, nil
}

var errTooLarge = errors.New("the file is over the limit")
