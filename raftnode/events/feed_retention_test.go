package events

import (
	"fmt"
	"testing"

	"github.com/sidelock/sidelock/lease"
)

// A client that is receiving a large snapshot needs the events of the last few seconds (ADR 11).
func TestFeed_TenThousandLocksASecond_KeepsFiveSeconds(t *testing.T) {
	var f Feed
	f.Restart(0)
	start, _ := f.endCursor()
	for i := range uint64(50_000) {
		e := lease.Event{Kind: lease.EventGranted, Space: lease.Locks, Name: fmt.Sprint("order-", i), Owner: "web-7f9c4d-x2x7k:1",
			Lease: lease.ID(fmt.Sprintf("sl_%026d", i)), Token: lease.Token(1797907853552374 + i), Wall: 1797907853552374, Via: "web-0"}
		released := e
		released.Kind = lease.EventReleased
		f.Add(i+1, []lease.Event{e, released})
	}
	if _, _, _, result := f.read(start); result != readOK {
		t.Errorf("the oldest events are forgotten: %d of 100,000 are left, with %d bytes each", len(f.entries), f.bytes/len(f.entries))
	}
}
