#!/usr/bin/env bash
# Topic: Go runtime and libraries
# gobreaker 2.4.0: instances that share a circuit breaker send one request at a time, all together.
#
# Expected by most people: a DistributedCircuitBreaker shares only its state, so that all instances
# stop when a backend fails. Its store has a lock to protect the state, for a moment at each change.
# While the backend works, the breaker costs two or three calls of the store.
#
# Observed: ten instances with a breaker each send 3,000 requests in ten minutes. With a shared
# breaker these are less than 600, to a healthy backend, because each instance waits for the
# requests of the others. A request that waits for 5 s fails. Nor does the lock protect the state.
# The breaker opens after six failures, but a request that waited for the lock meanwhile still goes
# to the dead backend. After that the breaker is closed again.
#
# Source: Execute in distributed_gobreaker.go holds the lock while it runs the request. It reads the
# state before it takes the lock, and writes that back afterwards. Give each instance its own
# breaker.
set -euo pipefail

version=v2.4.0
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
cat >breaker_test.go <<'GO'
package breaker

import (
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sony/gobreaker/v2"
)

// store is a shared store with one lock and one value.
type store struct {
	lock  sync.Mutex
	value atomic.Value
}

func (s *store) Lock(string) error {
	if !s.lock.TryLock() {
		return errors.New("locked by another instance")
	}
	return nil
}

func (s *store) Unlock(string) error {
	s.lock.Unlock()
	return nil
}

func (s *store) GetData(string) ([]byte, error) {
	data, _ := s.value.Load().([]byte)
	return data, nil
}

func (s *store) SetData(_ string, data []byte) error {
	s.value.Store(data)
	return nil
}

type breaker = gobreaker.DistributedCircuitBreaker[bool]

func newBreaker(s *store) *breaker {
	b, err := gobreaker.NewDistributedCircuitBreaker[bool](s, gobreaker.Settings{Name: "backend"})
	if err != nil {
		panic(err)
	}
	return b
}

// healthy has ten instances send requests that take a second, with a second between them. It
// returns how many succeed in ten minutes.
func healthy(t *testing.T, shared bool) (succeeded int64) {
	synctest.Test(t, func(t *testing.T) {
		var count atomic.Int64
		s := new(store)
		end := time.Now().Add(10 * time.Minute)
		for range 10 {
			if !shared {
				s = new(store)
			}
			b := newBreaker(s)
			go func() {
				for time.Now().Before(end) {
					ok, _ := b.Execute(func() (bool, error) {
						time.Sleep(time.Second)
						return true, nil
					})
					if ok {
						count.Add(1)
					}
					time.Sleep(time.Second)
				}
			}()
		}
		time.Sleep(11 * time.Minute)
		succeeded = count.Load()
	})
	return succeeded
}

// dead has one instance send six requests to a dead backend, and another one request meanwhile. It
// returns the state of the breaker after the six, and after the other one.
func dead(t *testing.T) (before, after gobreaker.State) {
	synctest.Test(t, func(t *testing.T) {
		s := new(store)
		first, second := newBreaker(s), newBreaker(s)
		fail := func() (bool, error) {
			time.Sleep(500 * time.Millisecond)
			return false, errors.New("no answer")
		}
		time.AfterFunc(100*time.Millisecond, func() { second.Execute(fail) })
		for range 6 {
			first.Execute(fail)
		}
		before, _ = first.State()
		time.Sleep(5 * time.Second)
		after, _ = first.State()
	})
	return before, after
}

func TestBreaker(t *testing.T) {
	own, shared := healthy(t, false), healthy(t, true)
	fmt.Printf("healthy backend, own breakers: %d requests, a shared one: %d\n", own, shared)
	before, after := dead(t)
	fmt.Printf("dead backend, after six failures: %v, after one more: %v\n", before, after)
	if shared > own/3 || before != gobreaker.StateOpen || after != gobreaker.StateClosed {
		t.Error("the behaviour has changed")
	}
}
GO
go mod init breaker >/dev/null 2>&1
go get "github.com/sony/gobreaker/v2@$version" >/dev/null 2>&1
go mod tidy >/dev/null 2>&1
echo "gobreaker $version"
go test -vet=off -count=1 -v -run TestBreaker . | grep -v '^==='
