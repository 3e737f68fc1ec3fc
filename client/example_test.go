package client_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"time"

	"github.com/sidelock/sidelock/client"
)

// This example ensures that only one instance of a program generates the report at a time.
func Example() {
	c, err := client.New("") // the sidecar on http://localhost:5625
	if err != nil {
		log.Fatal(err)
	}
	lock, err := c.Lock(context.Background(), "nightly", client.LockOptions{}) // blocks until the lock is granted
	if err != nil {
		log.Fatal(err)
	}
	defer func() { _ = lock.Release(context.Background()) }()

	generateReport(lock.Context()) // the context is canceled if the lock is lost
	// Output: report generated
}

func generateReport(ctx context.Context) {
	select {
	case <-time.After(10 * time.Millisecond): // simulate the work
		fmt.Println("report generated")
	case <-ctx.Done():
		fmt.Println("report canceled:", context.Cause(ctx))
	}
}

// This example acquires an exclusive lock with explicit options. The timeout of the context limits how long Lock waits,
// not how long the lock is held.
func ExampleClient_Lock() {
	c, err := client.New("", client.WithOwner("web-0"), client.WithOnRetry(func(err error) { log.Print(err) }))
	if err != nil {
		log.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	lock, err := c.Lock(ctx, "deploy", client.LockOptions{
		TTL:        10 * time.Second, // how long others wait if this machine fails
		OnQueued:   func(position int) { log.Printf("queued at position %d", position) },
		OnJeopardy: func(left time.Duration, reason string) { log.Printf("lock at risk: %s; %s left", reason, left) },
	})
	switch {
	case errors.Is(err, client.ErrHeld):
		log.Fatal("another deployment is in progress: ", err)
	case err != nil:
		log.Fatal(err)
	}

	deploy(lock.Context())

	// Release returns ErrLost if the lock was lost during the deployment.
	fmt.Println("lost:", errors.Is(lock.Release(context.Background()), client.ErrLost))
	// Output: lost: false
}

func deploy(context.Context) {}

// This example acquires a lock if it is free, and otherwise prints who holds it.
func ExampleClient_TryLock() {
	ctx := context.Background()
	c, err := client.New("")
	if err != nil {
		log.Fatal(err)
	}
	lock, err := c.TryLock(ctx, "migration", client.LockOptions{Owner: "web-0"})
	if err != nil {
		log.Fatal(err)
	}
	defer func() { _ = lock.Release(ctx) }()

	_, err = c.TryLock(ctx, "migration", client.LockOptions{Owner: "web-1"})
	var apiErr *client.Error
	if errors.Is(err, client.ErrHeld) && errors.As(err, &apiErr) {
		fmt.Println("held by", apiErr.Holders[0].Owner)
	}
	// Output: held by web-0
}

// This example runs a function while holding a lock. With releases the lock when the function returns, which makes it
// the simplest way to use a lock.
func ExampleClient_With() {
	c, err := client.New("")
	if err != nil {
		log.Fatal(err)
	}
	err = c.With(context.Background(), "cleanup", client.LockOptions{}, func(ctx context.Context, l *client.Lock) error {
		generateReport(ctx) // ctx is canceled if the lock is lost
		return nil
	})
	if err != nil {
		log.Fatal(err)
	}
	// Output: report generated
}

// This example acquires two locks, one after the other, for work that depends on both.
func ExampleClient_NewLockGroup() {
	ctx := context.Background()
	c, err := client.New("")
	if err != nil {
		log.Fatal(err)
	}
	group := c.NewLockGroup(ctx)
	defer func() { _ = group.Release(ctx) }() // releases all its locks

	for _, disk := range []string{"disk-a", "disk-b"} {
		if _, err := group.Lock(ctx, disk, client.LockOptions{}); err != nil {
			log.Fatal(err)
		}
	}
	generateReport(group.Context()) // the context is canceled if one of the locks is lost
	// Output: report generated
}

// This example wins an election and publishes the leader's address to observers.
func ExampleClient_Campaign() {
	ctx := context.Background()
	c, err := client.New("")
	if err != nil {
		log.Fatal(err)
	}
	leadership, err := c.Campaign(ctx, "scheduler", "10.0.0.1:8080", client.HoldOptions{Owner: "web-0"})
	if err != nil {
		log.Fatal(err)
	}
	defer func() { _ = leadership.Release(ctx) }()

	e, err := c.GetElection(ctx, "scheduler")
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(e.Leader.Owner, "is the leader at", e.Value)

	if err := leadership.SetValue(ctx, "10.0.0.1:9090"); err != nil {
		log.Fatal(err)
	}
	for e, err := range c.Observe(ctx, "scheduler") { // yields the current state, then each change
		if err != nil {
			log.Fatal(err)
		}
		fmt.Println(e.Leader.Owner, "is the leader at", e.Value)
		break
	}
	// Output:
	// web-0 is the leader at 10.0.0.1:8080
	// web-0 is the leader at 10.0.0.1:9090
}

// fencedStore represents the system that a lock protects, such as a database or a bucket. It rejects any token lower
// than the highest it has seen.
//
// The lock alone is not enough: a process that was paused may resume and write before it learns that it has lost the
// lock.
type fencedStore struct{ highestToken uint64 }

func (s *fencedStore) write(token uint64, entry string) error {
	if token < s.highestToken {
		return fmt.Errorf("%s rejected: stale fencing token", entry)
	}
	s.highestToken = token
	return nil
}

// This example shows how fencing tokens protect a store from a former lock holder. Each holder sends its token with
// every write. After the second holder has written, the store rejects a late write from the first holder, whose token
// is lower.
func Example_fencing() {
	ctx := context.Background()
	c, err := client.New("")
	if err != nil {
		log.Fatal(err)
	}
	ledger := &fencedStore{}

	first, err := c.Lock(ctx, "ledger", client.LockOptions{})
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println("first:", ledger.write(first.Token(), "entry 1"))
	if err := first.Release(ctx); err != nil {
		log.Fatal(err)
	}

	second, err := c.Lock(ctx, "ledger", client.LockOptions{})
	if err != nil {
		log.Fatal(err)
	}
	defer func() { _ = second.Release(ctx) }()
	fmt.Println("second:", ledger.write(second.Token(), "entry 2"))
	fmt.Println("former holder:", ledger.write(first.Token(), "entry 3"))
	// Output:
	// first: <nil>
	// second: <nil>
	// former holder: entry 3 rejected: stale fencing token
}
