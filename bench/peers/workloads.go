package main

import (
	"context"
	"errors"
	"fmt"
	"syscall"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
)

// These counts match the default of -leases in the parent directory.
const (
	renewLeaseCount = 10000
	readLockCount   = 10000
)

type client struct {
	*clientv3.Client
	gateway     gatewayClient
	number      int
	clientCount int // number of clients; part of the key, to avoid leftovers of earlier runs
	lease       clientv3.LeaseID
	leases      []clientv3.LeaseID
	heldKeys    []string
	mutex       *concurrency.Mutex
	next        int
}

// workload is a kind of load. Its optional prepare function runs once per client. Its step function performs one
// operation and returns the latency to record.
type workload struct {
	prepare func(context.Context, *client) error
	step    func(context.Context, *client) (time.Duration, error)
}

var workloads = map[string]workload{
	"acquire":       {grantLease, acquire},
	"fresh":         {nil, acquireWithNewLease},
	"renew":         {grantManyLeases, renew},
	"read":          {put, readOwnKey},
	"handover":      {createMutex, lockAndUnlock},
	"shared-leader": {addCandidates, getLeader},

	"gateway-acquire": {grantLease, acquireViaGateway},
	"gateway-read":    {acquireAssignedLocks, readViaGateway},
	"gateway-renew":   {grantManyLeases, renewViaGateway},
}

func grantLease(ctx context.Context, c *client) error {
	l, err := c.Grant(ctx, 3600)
	if err == nil {
		c.lease = l.ID
	}
	return err
}

// acquire does what etcd's mutex does when uncontended: it puts a key if absent, and then deletes it.
func acquire(ctx context.Context, c *client) (time.Duration, error) {
	start := time.Now()
	if err := putIfAbsent(ctx, c.Client, c.key(), c.lease); err != nil {
		return 0, err
	}
	took := time.Since(start)
	_, err := c.Delete(ctx, c.key())
	return took, err
}

func (c *client) key() string { return fmt.Sprintf("own-%d-%d", c.clientCount, c.number) }

// putIfAbsent creates key, or returns an error if it already exists.
func putIfAbsent(ctx context.Context, c *clientv3.Client, key string, lease clientv3.LeaseID) error {
	r, err := c.Txn(ctx).If(clientv3.Compare(clientv3.CreateRevision(key), "=", 0)).
		Then(clientv3.OpPut(key, "", clientv3.WithLease(lease))).Commit()
	if err == nil && !r.Succeeded {
		err = errors.New("key already exists")
	}
	return err
}

func acquireWithNewLease(ctx context.Context, c *client) (time.Duration, error) {
	start := time.Now()
	l, err := c.Grant(ctx, 30)
	if err == nil {
		err = putIfAbsent(ctx, c.Client, c.key(), l.ID)
	}
	if err != nil {
		return 0, err
	}
	took := time.Since(start)
	_, err = c.Revoke(ctx, l.ID)
	return took, err
}

func grantManyLeases(ctx context.Context, c *client) error {
	for i := c.number; i < renewLeaseCount; i += c.clientCount {
		l, err := c.Grant(ctx, 3600)
		if err != nil {
			return err
		}
		c.leases = append(c.leases, l.ID)
	}
	return nil
}

func renew(ctx context.Context, c *client) (time.Duration, error) {
	c.next++
	start := time.Now()
	_, err := c.KeepAliveOnce(ctx, c.leases[c.next%len(c.leases)])
	return time.Since(start), err
}

func put(ctx context.Context, c *client) error {
	_, err := c.Put(ctx, c.key(), "value")
	return err
}

func readOwnKey(ctx context.Context, c *client) (time.Duration, error) {
	key := c.key()
	start := time.Now()
	r, err := c.Get(ctx, key)
	if err == nil && len(r.Kvs) == 0 {
		err = fmt.Errorf("key %s does not exist", key)
	}
	return time.Since(start), err
}

// addCandidates makes the first client create the keys that the campaigns of an election would.
func addCandidates(ctx context.Context, c *client) error {
	for i := 0; i < queriedCandidates && c.number == 0; i++ {
		if _, err := c.Put(ctx, fmt.Sprintf("%s/%016x", electionName, i), candidateValue(i)); err != nil {
			return err
		}
	}
	return nil
}

// getLeader sends the request of [concurrency.Election.Leader], and checks the result.
func getLeader(ctx context.Context, c *client) (time.Duration, error) {
	start := time.Now()
	r, err := c.Get(ctx, electionName+"/", clientv3.WithFirstCreate()...)
	if err == nil && (len(r.Kvs) != 1 || string(r.Kvs[0].Value) != candidateValue(0)) {
		err = fmt.Errorf("the election has the wrong leader: %v", r.Kvs)
	}
	return time.Since(start), err
}

func createMutex(ctx context.Context, c *client) error {
	s, err := concurrency.NewSession(c.Client, concurrency.WithTTL(60))
	if err == nil {
		c.mutex = concurrency.NewMutex(s, "contended")
	}
	return err
}

// lockAndUnlock waits for the contended mutex and releases it immediately.
func lockAndUnlock(ctx context.Context, c *client) (time.Duration, error) {
	start := time.Now()
	if err := c.mutex.Lock(ctx); err != nil {
		return 0, err
	}
	took := time.Since(start)
	return took, c.mutex.Unlock(ctx)
}

// failLeader kills or freezes the leader and returns the time until a write through another member succeeds. It
// restarts or resumes the failed member before it returns.
func (c *cluster) failLeader(ctx context.Context, trial int, freeze bool) (time.Duration, error) {
	leader, err := c.raftLeaderIndex(ctx)
	if err != nil {
		return 0, err
	}
	survivor, err := connect(leader + 1)
	if err != nil {
		return 0, err
	}
	defer survivor.Close()
	if _, err := survivor.Get(ctx, "ready"); err != nil {
		return 0, err
	}
	start := time.Now()
	if !freeze {
		c.killMember(leader)
	} else if err := c.members[leader].Process.Signal(syscall.SIGSTOP); err != nil {
		return 0, err
	}
	for {
		putCtx, cancel := context.WithTimeout(ctx, 100*time.Millisecond)
		_, err = survivor.Put(putCtx, fmt.Sprintf("trial-%d", trial), "")
		cancel()
		if err == nil {
			break
		}
		if ctx.Err() != nil {
			return 0, ctx.Err()
		}
	}
	took := time.Since(start)
	if freeze {
		err = c.members[leader].Process.Signal(syscall.SIGCONT)
	} else {
		err = c.startMember(leader)
	}
	if err != nil {
		return 0, err
	}
	restarted, err := connect(leader)
	if err != nil {
		return 0, err
	}
	defer restarted.Close()
	_, err = restarted.Get(ctx, "ready")
	return took, err
}

// holdLocks creates n leases with one key each.
func holdLocks(ctx context.Context, clients []*client, n int) error {
	return forEachNumber(clients, n, func(c *client, i int) error {
		l, err := c.Grant(ctx, 3600)
		if err != nil {
			return err
		}
		return putIfAbsent(ctx, c.Client, fmt.Sprintf("held-%d", i), l.ID)
	})
}
