package main

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"log"
	"sync"
	"time"

	"github.com/sidelock/sidelock/client"
)

const (
	partitionCount = 32
	membersLock    = "orders.members"
	retryBackoff   = time.Second
)

// worker processes its share of the partitions.
type worker struct {
	client *client.Client
	name   string        // determines the worker's share, so it should be unique and survive a restart
	ttl    time.Duration // how long the worker keeps its partitions after it has failed

	// process works on a partition until ctx is done. It must send the fencing token with every read and write.
	process func(ctx context.Context, partition int, token uint64) error
}

// run keeps the worker in the group until ctx is done, and returns once it has handed off all of its partitions. It
// returns early after an error that a retry cannot fix.
func (w *worker) run(ctx context.Context) error {
	options := w.lockOptions()
	options.Limit = client.NoLimit
	for {
		var owners sync.WaitGroup
		err := w.client.With(ctx, membersLock, options, func(ctx context.Context, _ *client.Lock) error {
			return w.followMembers(ctx, &owners)
		})
		// The worker has left the group, so its successors queue for its partitions while it finishes its work.
		owners.Wait()
		switch {
		case ctx.Err() != nil:
			return nil
		case !errors.Is(err, client.ErrLost):
			return err
		}
		log.Printf("%s is rejoining: %v", w.name, err)
	}
}

// lockOptions returns the options of both the membership and the partitions. With the same timeouts, a failed worker
// loses all of them at about the same time.
func (w *worker) lockOptions() client.LockOptions {
	return client.LockOptions{Owner: w.name, TTL: w.ttl, MaxSilence: w.ttl}
}

// followMembers starts and stops the work on partitions as members join and leave, until ctx is done or the members
// can no longer be observed. It adds the goroutines that it starts to owners.
func (w *worker) followMembers(ctx context.Context, owners *sync.WaitGroup) (lastErr error) {
	var stop [partitionCount]context.CancelFunc // nil unless the partition is assigned to this worker
	for members, err := range w.client.ObserveHolders(ctx, membersLock) {
		if lastErr = err; err != nil {
			log.Printf("%s keeps its assignment while the members are unknown: %v", w.name, err)
			continue
		}
		for partition := range partitionCount {
			switch assigned := assignee(partition, members) == w.name; {
			case assigned && stop[partition] == nil:
				ctx, cancel := context.WithCancel(ctx)
				stop[partition] = cancel
				owners.Go(func() { w.ownPartition(ctx, partition) })
			case !assigned && stop[partition] != nil:
				stop[partition]()
				stop[partition] = nil
			}
		}
	}
	return lastErr
}

// assignee returns the name of the member that should own a partition, or "" if there are no members. It uses
// rendezvous hashing (Thaler and Ravishankar, 1998): the member with the highest hash for the partition wins.
func assignee(partition int, members []client.Holder) (name string) {
	var highest [sha256.Size]byte
	for _, m := range members {
		hash := sha256.Sum256(fmt.Appendf(nil, "%d/%s", partition, m.Owner))
		if m.EndReason == "" && bytes.Compare(hash[:], highest[:]) > 0 {
			name, highest = m.Owner, hash
		}
	}
	return name
}

// ownPartition processes a partition under its lock until ctx is done. After a failure, it acquires the lock again.
func (w *worker) ownPartition(ctx context.Context, partition int) {
	name := fmt.Sprintf("orders.partition.%02d", partition)
	for ctx.Err() == nil {
		err := w.client.With(ctx, name, w.lockOptions(), func(ctx context.Context, lock *client.Lock) error {
			log.Printf("%s owns partition %d with token %d", w.name, partition, lock.Token())
			return w.process(ctx, partition, lock.Token())
		})
		if err != nil && !errors.Is(err, context.Canceled) {
			log.Printf("%s stopped working on partition %d: %v", w.name, partition, err)
		}
		select {
		case <-ctx.Done():
		case <-time.After(retryBackoff):
		}
	}
}
