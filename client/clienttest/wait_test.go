package clienttest_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sidelock/sidelock/client"
	"github.com/sidelock/sidelock/client/clienttest"
)

func TestLock_DeadlineInQueue_ListsHoldersWithoutExtraWait(t *testing.T) {
	for name, tc := range map[string]struct {
		round       string
		hang        bool
		wantHolders int
		wantTime    time.Duration
	}{
		"lock":         {wantHolders: 1, wantTime: time.Minute},
		"round":        {round: "monday", wantHolders: 1, wantTime: time.Minute},
		"hung sidecar": {hang: true, wantTime: time.Minute + time.Second}, // the limit for leaving the queue
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := clienttest.New(t)
				holder, err := s.Client().Lock(t.Context(), "invoices", client.LockOptions{})
				if err != nil {
					t.Fatal(err)
				}
				defer func() { _ = holder.Release(t.Context()) }()
				if tc.hang {
					time.AfterFunc(time.Minute-time.Millisecond, s.Hang)
					defer s.Start()
				}
				ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
				defer cancel()
				start := time.Now()
				_, err = s.Client().Lock(ctx, "invoices", client.LockOptions{Round: client.RoundOptions{Name: tc.round}})
				held, ok := errors.AsType[*client.Error](err)
				if !ok || len(held.Holders) != tc.wantHolders || !errors.Is(err, context.DeadlineExceeded) {
					t.Errorf("got %v, want an exceeded deadline with %d holders", err, tc.wantHolders)
				}
				if took := time.Since(start); took != tc.wantTime {
					t.Errorf("Lock returned after %s, want %s", took, tc.wantTime)
				}
			})
		})
	}
}
