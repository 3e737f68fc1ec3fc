package client_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"time"

	"github.com/sidelock/sidelock/client"
)

// This example ensures that only one instance of a program makes the report at a time.
func Example() {
	c, err := client.New("") // the sidecar on http://localhost:5625
	if err != nil {
		log.Fatal(err)
	}
	lock, err := c.Lock(context.Background(), "nightly", client.LockOptions{}) // waits in line
	if err != nil {
		log.Fatal(err)
	}
	defer lock.Release(context.Background())

	makeReport(lock.Context()) // ends by itself if the lock is lost
	// Output: the report is made
}

func makeReport(ctx context.Context) {
	select {
	case <-time.After(10 * time.Millisecond): // hard work
		fmt.Println("the report is made")
	case <-ctx.Done():
		fmt.Println("unavailable:", context.Cause(ctx))
	}
}

// This example acquires an exclusive lock with explicit options. The context bounds only the wait.
func ExampleClient_Lock() {
	c, err := client.New("", client.WithOwner("web-0"), client.WithOnRetry(func(err error) { log.Print(err) }))
	if err != nil {
		log.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	lock, err := c.Lock(ctx, "deploy", client.LockOptions{
		TTL:        10 * time.Second, // how long others wait if this machine dies
		OnQueued:   func(position int) { log.Printf("number %d in line", position) },
		OnJeopardy: func(left time.Duration, reason string) { log.Printf("in doubt: %s; %s left", reason, left) },
	})
	switch {
	case errors.Is(err, client.ErrHeld):
		log.Fatal("somebody else deploys: ", err)
	case err != nil:
		log.Fatal(err)
	}

	deploy(lock.Context())

	// The answer says whether the lock was held to the end.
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
	defer lock.Release(ctx)

	_, err = c.TryLock(ctx, "migration", client.LockOptions{Owner: "web-1"})
	var refused *client.Error
	if errors.Is(err, client.ErrHeld) && errors.As(err, &refused) {
		fmt.Println("held by", refused.Holders[0].Owner)
	}
	// Output: held by web-0
}

// With is the simplest way to use a lock: it releases the lock when the function returns.
func ExampleClient_With() {
	c, err := client.New("")
	if err != nil {
		log.Fatal(err)
	}
	err = c.With(context.Background(), "cleanup", client.LockOptions{}, func(ctx context.Context, l *client.Lock) error {
		makeReport(ctx) // ctx ends if the lock is lost
		return nil
	})
	if err != nil {
		log.Fatal(err)
	}
	// Output: the report is made
}

// This example acquires two locks, one after the other, for work that depends on both.
func ExampleClient_NewLockGroup() {
	ctx := context.Background()
	c, err := client.New("")
	if err != nil {
		log.Fatal(err)
	}
	session := c.NewLockGroup(ctx)
	defer session.Release(ctx) // releases all its locks

	for _, disk := range []string{"disk-a", "disk-b"} {
		if _, err := session.Lock(ctx, disk, client.LockOptions{}); err != nil {
			log.Fatal(err)
		}
	}
	makeReport(session.Context()) // ends if one of the locks is lost
	// Output: the report is made
}

// This example wins an election and publishes the leader's address to observers.
func ExampleClient_Campaign() {
	ctx := context.Background()
	c, err := client.New("")
	if err != nil {
		log.Fatal(err)
	}
	leadership, err := c.Campaign(ctx, "scheduler", "10.0.0.1:8080", client.LeaseOptions{Owner: "web-0"})
	if err != nil {
		log.Fatal(err)
	}
	defer leadership.Release(ctx)

	e, err := c.GetElection(ctx, "scheduler")
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(e.Leader.Owner, "leads at", e.Value)

	if err := leadership.SetValue(ctx, "10.0.0.1:9090"); err != nil {
		log.Fatal(err)
	}
	for e, err := range c.Observe(ctx, "scheduler") { // goes on with each change
		if err != nil {
			log.Fatal(err)
		}
		fmt.Println(e.Leader.Owner, "leads at", e.Value)
		break
	}
	// Output:
	// web-0 leads at 10.0.0.1:8080
	// web-0 leads at 10.0.0.1:9090
}

// fencedStore represents the system that a lock protects, such as a database or a bucket. It rejects any token lower
// than the highest it has seen, because a lock alone cannot stop a process that was paused and does not yet know that
// it has lost the lock.
type fencedStore struct{ highest uint64 }

func (l *fencedStore) write(token uint64, what string) error {
	if token < l.highest {
		return fmt.Errorf("%s is refused: its token is stale", what)
	}
	l.highest = token
	return nil
}

// This example uses fencing: every write carries the token of its grant.
func Example_fencing() {
	ctx := context.Background()
	c, err := client.New("")
	if err != nil {
		log.Fatal(err)
	}
	books := &fencedStore{}

	first, err := c.Lock(ctx, "books", client.LockOptions{})
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println("first:", books.write(first.Token(), "entry 1"))
	if err := first.Release(ctx); err != nil {
		log.Fatal(err)
	}

	second, err := c.Lock(ctx, "books", client.LockOptions{})
	if err != nil {
		log.Fatal(err)
	}
	defer second.Release(ctx)
	fmt.Println("second:", books.write(second.Token(), "entry 2"))
	fmt.Println("first, late:", books.write(first.Token(), "entry 3"))
	// Output:
	// first: <nil>
	// second: <nil>
	// first, late: entry 3 is refused: its token is stale
}
