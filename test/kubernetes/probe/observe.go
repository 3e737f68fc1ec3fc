package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"time"

	"github.com/sidelock/sidelock/client"
)

// observe holds one lock and takes another again and again, until ctx ends. Each process has a file of its own in dir,
// because the log of a pod is removed with the pod.
func observe(ctx context.Context, c *client.Client, host, dir string) error {
	file, err := os.CreateTemp(dir, host+"-")
	if err != nil {
		return err
	}
	defer file.Close()
	lines := log.New(file, "", 0)
	say := func(format string, args ...any) {
		lines.Println(time.Now().UTC().Format("2006-01-02T15:04:05.000"), host, fmt.Sprintf(format, args...))
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		hold(ctx, c, "own-"+host, say)
	}()
	takeAgainAndAgain(ctx, c, "short-"+host, say)
	<-done
	return nil
}

// hold holds a lock until ctx ends, and reports each loss.
func hold(ctx context.Context, c *client.Client, name string, say func(string, ...any)) {
	for ctx.Err() == nil {
		l, err := c.Lock(ctx, name, client.LockOptions{})
		if err != nil {
			continue
		}
		say("holds %s with token %d", name, l.Token())
		select {
		case <-ctx.Done():
		case <-l.Context().Done():
			say("LOST %s: %v", name, context.Cause(l.Context()))
		}
		_ = l.Release(context.Background())
	}
}

// takeAgainAndAgain takes and releases a lock until ctx ends, and reports each outage of a second or more.
func takeAgainAndAgain(ctx context.Context, c *client.Client, name string, say func(string, ...any)) {
	ticker := time.NewTicker(500 * time.Millisecond)
	defer ticker.Stop()
	last, taken := time.Now(), 0
	for {
		select {
		case <-ctx.Done():
			say("took %s %d times", name, taken)
			return
		case <-ticker.C:
		}
		try, cancel := context.WithTimeout(ctx, 5*time.Second)
		l, err := c.TryLock(try, name, client.LockOptions{})
		cancel()
		if err != nil {
			continue
		}
		if outage := time.Since(last); outage > time.Second {
			say("OUTAGE no lock was granted for %.1f s", outage.Seconds())
		}
		last = time.Now()
		taken++
		_ = l.Release(ctx)
	}
}
