package consul

import (
	"context"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/consul/api"
	"github.com/sidelock/sidelock/test/support/testcluster"
	"github.com/sidelock/sidelock/test/support/testenv"
)

func TestKV_Operations_RoundTrip(t *testing.T) {
	t.Parallel()
	g := testcluster.Start(t, 2, "--enable-consul-api")
	kv, remote := newClient(t, g.Nodes[0]).KV(), newClient(t, g.Nodes[1]).KV()
	pair := &api.KVPair{Key: "app/a", Value: []byte("1\x00\xff"), Flags: 42}
	if _, err := kv.Put(pair, nil); err != nil {
		t.Fatal(err)
	}
	got, _, err := remote.Get("app/a", nil)
	if err != nil || got == nil || string(got.Value) != string(pair.Value) || got.Flags != 42 {
		t.Fatalf("%+v, %v", got, err)
	}
	got.Value = []byte("2")
	for _, want := range []bool{true, false} { // the index is stale the second time
		if done, _, err := remote.CAS(got, nil); done != want || err != nil {
			t.Errorf("written with cas: %v, %v", done, err)
		}
	}
	if _, err := kv.Put(&api.KVPair{Key: "app/b/c"}, nil); err != nil {
		t.Fatal(err)
	}
	keys, _, err := remote.Keys("app/", "/", nil)
	if want := []string{"app/a", "app/b/"}; err != nil || !reflect.DeepEqual(keys, want) {
		t.Errorf("keys %q, %v", keys, err)
	}
	if other, _, err := kv.Get("app/straße x", nil); other != nil || err != nil { // like Traefik's first request
		t.Errorf("a key with unusual characters: %+v, %v", other, err)
	}
	set := &api.KVTxnOp{Verb: api.KVSet, Key: "app/state", Value: []byte("{}")}
	ok, resp, _, err := kv.Txn(api.KVTxnOps{set}, nil)
	if !ok || err != nil {
		t.Fatalf("a transaction of one set: %+v, %v", resp, err)
	}
	cas := api.KVTxnOps{{Verb: api.KVCAS, Key: set.Key, Index: resp.Results[0].ModifyIndex}}
	for _, want := range []bool{true, false} {
		if ok, resp, _, err := kv.Txn(cas, nil); ok != want || err != nil {
			t.Errorf("a transaction of one cas: %v, %+v, %v; want %v", ok, resp, err, want)
		}
	}
	if _, _, _, err := kv.Txn(api.KVTxnOps{set, set}, nil); err == nil || !strings.Contains(err.Error(), "single KV operation") {
		t.Errorf("a transaction of two operations: %v", err)
	}
	if _, err := kv.DeleteTree("app/", nil); err != nil {
		t.Error(err)
	}
	if list, _, err := remote.List("app/", nil); len(list) != 0 || err != nil {
		t.Errorf("after the end: %+v, %v", list, err)
	}
}

func TestKV_BlockingList_WaitsForChange(t *testing.T) {
	t.Parallel()
	g := testcluster.Start(t, 2, "--enable-consul-api")
	kv, remote := newClient(t, g.Nodes[0]).KV(), newClient(t, g.Nodes[1]).KV()
	_, before, err := remote.List("app/", nil)
	if err != nil {
		t.Fatal(err)
	}
	start := time.Now()
	written := make(chan struct{})
	defer func() { <-written }() // the list can return first, and the nodes are killed when the test returns
	time.AfterFunc(time.Second, func() {
		defer close(written)
		if _, err := kv.Put(&api.KVPair{Key: "app/a"}, nil); err != nil {
			t.Error(err)
		}
	})
	ctx, cancel := context.WithTimeout(t.Context(), testenv.Timeout)
	defer cancel()
	options := &api.QueryOptions{WaitIndex: before.LastIndex, WaitTime: 10 * time.Minute}
	list, _, err := remote.List("app/", options.WithContext(ctx))
	if took := time.Since(start); err != nil || len(list) != 1 || took < time.Second {
		t.Errorf("%+v, %v after %v", list, err, took)
	}
}

// TestSemaphore_ThreeContenders_TwoHold checks that the third contender waits until a slot is released.
func TestSemaphore_ThreeContenders_TwoHold(t *testing.T) {
	t.Parallel()
	g := testcluster.Start(t, 3, "--enable-consul-api")
	var semaphores []*api.Semaphore
	for _, n := range g.Nodes {
		options := &api.SemaphoreOptions{Prefix: "app/slots", Limit: 2, SessionTTL: longTTL}
		s, err := newClient(t, n).SemaphoreOpts(options)
		if err != nil {
			t.Fatal(err)
		}
		semaphores = append(semaphores, s)
	}
	for _, s := range semaphores[:2] {
		if lost, err := s.Acquire(nil); lost == nil || err != nil {
			t.Fatal(err)
		}
	}
	third := make(chan error, 1)
	go func() { _, err := semaphores[2].Acquire(nil); third <- err }()
	select {
	case err := <-third:
		t.Fatalf("a third one holds: %v", err)
	case <-time.After(2 * time.Second):
	}
	if err := semaphores[0].Release(); err != nil {
		t.Fatal(err)
	}
	select {
	case err := <-third:
		if err != nil {
			t.Error(err)
		}
	case <-time.After(testenv.Timeout):
		t.Fatal("the third contender did not get the slot that was released")
	}
	for _, s := range semaphores[1:] {
		if err := s.Release(); err != nil {
			t.Error(err)
		}
	}
	if err := semaphores[0].Destroy(); err != nil {
		t.Error(err)
	}
}
