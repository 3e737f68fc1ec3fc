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

// held is what a lock and a leadership have in common.
type held interface {
	Context() context.Context
	Token() uint64
	Release(context.Context) error
}

// compete takes one lock again and again, and works for 1 s and for 40 s in turn. A holder that is cut off
// while it works for longer than the TTL must notice its loss.
func compete(ctx context.Context, c *client.Client, name string) error {
	return workAgainAndAgain(ctx, name, []time.Duration{time.Second, 40 * time.Second}, func() (held, error) {
		return c.Lock(ctx, "common", client.LockOptions{})
	})
}

// lead campaigns in an election, and works while it leads.
func lead(ctx context.Context, c *client.Client, name string) error {
	return workAgainAndAgain(ctx, name, []time.Duration{1000 * time.Hour}, func() (held, error) {
		return c.Campaign(ctx, "leader", "", client.HoldOptions{})
	})
}

// workAgainAndAgain works whenever it has what acquire waits for, until ctx ends. It gives that up
// after each of the terms in turn.
func workAgainAndAgain(ctx context.Context, name string, terms []time.Duration, acquire func() (held, error)) error {
	file, err := os.OpenFile(name, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return err
	}
	defer file.Close()
	for grants := 0; ctx.Err() == nil; {
		h, err := acquire()
		if err != nil {
			continue // the client has already retried with pauses
		}
		if err := workOnce(ctx, file, terms[grants%len(terms)], h); err != nil {
			return err
		}
		grants++
	}
	return nil
}

func workOnce(ctx context.Context, file *os.File, term time.Duration, h held) error {
	defer h.Release(context.Background())
	end := time.Now().Add(term)
	may := func() bool { return h.Context().Err() == nil && ctx.Err() == nil && time.Now().Before(end) }
	if err := work.Do(may, file, h.Token()); err != nil {
		return err
	}
	if h.Context().Err() != nil {
		fmt.Println("LOST:", context.Cause(h.Context()))
		return work.Lose(file, h.Token())
	}
	return nil
}

func check(dir string) error {
	records, err := work.Read(dir)
	if err != nil {
		return err
	}
	terms := work.Terms(records)
	holders, lost := map[string]bool{}, 0
	for _, t := range terms {
		holders[t.Program] = true
		if t.Lost {
			lost++
		}
	}
	warned, err := work.Check(terms)
	if err != nil {
		return err
	}
	fmt.Printf("%d grants to %d pods, one at a time, with rising tokens; %d lost", len(terms), len(holders), lost)
	if warned > 0 {
		fmt.Printf(", noticed at least %v before the next grant", warned.Round(time.Millisecond))
	}
	fmt.Println()
	return nil
}

func times(dir, from, to string) error {
	records, err := work.Read(dir)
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
	none, two := work.Times(records, limits[0], limits[1])
	fmt.Printf("%.1f %.1f\n", none.Seconds(), two.Seconds())
	return nil
}
