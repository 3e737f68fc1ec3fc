// Command orders measures how many orders per second an application can process with one lock per order. It compares
// sidelock, PostgreSQL row locks and Redis locks. It requires PostgreSQL and Redis, and must run as root.
//
//	cd bench/orders && go run .
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"os/signal"
	"sync"
	"sync/atomic"
	"time"
)

const (
	orders      = 10_000
	connections = 20 // a typical size for a database pool
)

// errOrderLocked means that another worker is processing the order.
var errOrderLocked = errors.New("the order is taken")

// processFunc processes one order. It calls an external service, such as a payment provider, and writes the result.
type processFunc func(ctx context.Context, id int, ask func()) error

func main() {
	workers := flag.Int("workers", 256, "orders in work at the same time")
	length := flag.Duration("for", 5*time.Second, "length of each run")
	rounds := flag.Int("rounds", 3, "runs of each kind, in turn")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	if err := run(ctx, *workers, *length, *rounds); err != nil {
		fmt.Fprintln(os.Stderr, "orders:", err)
		stop()
		os.Exit(1)
	}
}

func run(ctx context.Context, workers int, length time.Duration, rounds int) error {
	s, err := startServers(ctx)
	if err != nil {
		return err
	}
	defer s.stop()
	kinds := []struct {
		name    string
		process processFunc
	}{{"PostgreSQL alone", s.withRowLock}, {"sidelock", s.withSidelock}, {"Redis", s.withRedis}}
	fmt.Println("| another service takes | " + kinds[0].name + " | " + kinds[1].name + " | " + kinds[2].name + " |\n|---|---|---|---|")
	for _, serviceLatency := range []time.Duration{0, 20 * time.Millisecond, 200 * time.Millisecond} {
		var best [3]float64
		for range rounds {
			for i, k := range kinds {
				perSecond, err := measure(ctx, k.process, workers, length, serviceLatency)
				if err != nil {
					return fmt.Errorf("%s: %w", k.name, err)
				}
				best[i] = max(best[i], perSecond)
			}
		}
		fmt.Printf("| %v | %.0f /s | %.0f /s | %.0f /s |\n", serviceLatency, best[0], best[1], best[2])
	}
	return nil
}

// measure returns the number of orders processed per second.
func measure(ctx context.Context, do processFunc, workers int, length, serviceLatency time.Duration) (float64, error) {
	ctx, cancel := context.WithTimeout(ctx, length)
	defer cancel()
	var done atomic.Int64
	var failed error
	var once sync.Once
	var wg sync.WaitGroup
	start := time.Now()
	for range workers {
		wg.Go(func() {
			for ctx.Err() == nil {
				err := do(ctx, rand.IntN(orders), func() { time.Sleep(serviceLatency) })
				switch {
				case err == nil:
					done.Add(1)
				case !errors.Is(err, errOrderLocked) && ctx.Err() == nil:
					once.Do(func() { failed = err })
					cancel()
				}
			}
		})
	}
	wg.Wait()
	return float64(done.Load()) / time.Since(start).Seconds(), failed
}
