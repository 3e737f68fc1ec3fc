package main

import (
	"context"
	"fmt"
	"os"
	"strconv"
	"time"

	"github.com/sidelock/sidelock/client"
	"github.com/sidelock/sidelock/test/kubernetes/work"
)

// grant is the interface shared by a lock and a leadership.
type grant interface {
	Context() context.Context
	Token() uint64
	Release(context.Context) error
}

// contendForLock repeatedly acquires one lock and holds it, alternating between 1 s and 40 s of work. The longer period
// exceeds the TTL, so a holder that is partitioned during that period must notice that it has lost the lock.
func contendForLock(ctx context.Context, c *client.Client, name string) error {
	return workLoop(ctx, name, []time.Duration{time.Second, 40 * time.Second}, func() (grant, error) {
		return c.Lock(ctx, "common", client.LockOptions{})
	})
}

// workAsLeader campaigns in an election and works while it is the leader.
func workAsLeader(ctx context.Context, c *client.Client, name string) error {
	return workLoop(ctx, name, []time.Duration{1000 * time.Hour}, func() (grant, error) {
		return c.Campaign(ctx, "leader", "", client.HoldOptions{})
	})
}

// workLoop repeatedly calls acquire, works, and releases the grant until ctx is done. The durations of the work periods
// are taken from the terms slice in rotation.
func workLoop(ctx context.Context, name string, terms []time.Duration, acquire func() (grant, error)) error {
	file, err := os.OpenFile(name, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return err
	}
	defer file.Close()
	for grants := 0; ctx.Err() == nil; {
		h, err := acquire()
		if err != nil {
			continue // the client has already retried with backoff
		}
		if err := workForOneTenure(ctx, file, terms[grants%len(terms)], h); err != nil {
			return err
		}
		grants++
	}
	return nil
}

func workForOneTenure(ctx context.Context, file *os.File, term time.Duration, h grant) error {
	defer func() { _ = h.Release(context.Background()) }()
	end := time.Now().Add(term)
	mayWork := func() bool { return h.Context().Err() == nil && ctx.Err() == nil && time.Now().Before(end) }
	if err := work.WriteRecordsWhile(mayWork, file, h.Token()); err != nil {
		return err
	}
	if h.Context().Err() != nil {
		fmt.Println("LOST:", context.Cause(h.Context()))
		return work.RecordLoss(file, h.Token())
	}
	return nil
}

func checkExclusive(dir string) error {
	records, err := work.ReadRecords(dir)
	if err != nil {
		return err
	}
	terms := work.GroupIntoTenures(records)
	holders := map[string]bool{}
	lost := 0
	for _, t := range terms {
		holders[t.Program] = true
		if t.Lost {
			lost++
		}
	}
	margin, err := work.CheckExclusive(terms)
	if err != nil {
		return err
	}
	fmt.Printf("%d grants to %d pods, one at a time, with rising tokens; %d lost", len(terms), len(holders), lost)
	if margin > 0 {
		fmt.Printf(", noticed at least %v before the next grant", margin.Round(time.Millisecond))
	}
	fmt.Println()
	return nil
}

func printIdleAndOverlapTime(dir, from, to string) error {
	records, err := work.ReadRecords(dir)
	if err != nil {
		return err
	}
	var limits [2]time.Time
	for i, s := range []string{from, to} {
		seconds, err := strconv.ParseFloat(s, 64)
		if err != nil {
			return err
		}
		limits[i] = time.UnixMicro(int64(seconds * 1e6))
	}
	none, two := work.IdleAndOverlapTime(records, limits[0], limits[1])
	fmt.Printf("%.1f %.1f\n", none.Seconds(), two.Seconds())
	return nil
}
