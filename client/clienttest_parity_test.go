package client_test

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/sidelock/sidelock/client"
	"github.com/sidelock/sidelock/client/clienttest"
	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/test/support/testcluster"
	"github.com/sidelock/sidelock/test/support/testenv"
)

// A parityScenario uses resources whose names start with the name of the test, and returns the error of its last call.
type parityScenario func(*testing.T, *client.Client) error

// Package clienttest cannot import the server's limits, so this test tries the values on both sides of each one.
func TestClienttest_RespondsLikeRealSidecar(t *testing.T) {
	node := testcluster.Start(t, 1).Nodes[0]
	compare := func(name string, scenario parityScenario) {
		t.Run(name, func(t *testing.T) {
			c, err := client.New("http://"+node.API, client.WithRetryTimeout(testenv.Timeout))
			if err != nil {
				t.Fatal(err)
			}
			defer c.Close()
			want := describeResponse(t, scenario(t, c))
			if got := describeResponse(t, scenario(t, clienttest.New(t).Client())); got != want {
				t.Errorf("clienttest responds with %s, but a real sidecar with %s", got, want)
			}
		})
	}
	for excess, side := range []string{"at limit", "past limit"} {
		for name, scenario := range limitScenarios(excess) {
			compare(name+" "+side, scenario)
		}
	}
	for name, o := range map[string]client.LockOptions{
		"negative limit":                  {Limit: -2},
		"negative attempts":               {Round: client.RoundOptions{Name: "monday", MaxAttempts: -1}},
		"negative start delay":            {Round: client.RoundOptions{Name: "monday", StartDelay: -time.Second}},
		"next run in the past":            {Round: client.RoundOptions{Name: "monday", NextRunIn: -time.Second}},
		"round with limit of one":         {Round: client.RoundOptions{Name: "monday"}, Limit: 1},
		"round on semaphore":              {Round: client.RoundOptions{Name: "monday"}, Limit: 2},
		"round on shared lock":            {Round: client.RoundOptions{Name: "monday"}, Limit: client.NoLimit},
		"retry window without schedule":   {Round: client.RoundOptions{Name: "monday", RetryWindow: time.Minute}},
		"attempts without round":          {Round: client.RoundOptions{MaxAttempts: 3}},
		"rerun without round":             {Round: client.RoundOptions{Rerun: true}},
		"job without round":               {Round: client.RoundOptions{Job: "report"}},
		"schedule without round":          {Round: client.RoundOptions{Schedule: "daily"}},
		"previous schedule without round": {Round: client.RoundOptions{PreviousSchedule: "daily"}},
		"next run without round":          {Round: client.RoundOptions{NextRunIn: time.Hour}},
		"start delay without round":       {Round: client.RoundOptions{StartDelay: time.Second}},
		"non-ASCII owner":                 {Owner: "café 1"},
		"newline in owner":                {Owner: "web-0\n"},
		"newline in round":                {Round: client.RoundOptions{Name: "monday\n"}},
		"newline in metadata":             {Metadata: map[string]string{"commit": "abc\n"}},
		"empty metadata key":              {Metadata: map[string]string{"": "abc"}},
	} {
		compare(name, lockScenario(o))
	}
	compare("newline in name", lockAllScenario("a\n"))
	compare("duplicate name", lockAllScenario("a", "b", "a"))
	compare("newline in candidate value", campaignScenario("web-0\n", 0))
	compare("newline in changed candidate value", func(t *testing.T, c *client.Client) error {
		l, err := c.Campaign(t.Context(), t.Name(), "", client.HoldOptions{TTL: time.Hour})
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = l.Release(t.Context()) }()
		return l.SetValue(t.Context(), "web-0\n")
	})

	hold := func(t *testing.T, c *client.Client, name, round string) *client.Lock {
		l, err := c.TryLock(t.Context(), name, client.LockOptions{Round: client.RoundOptions{Name: round}, TTL: time.Hour})
		if err != nil {
			t.Fatal(err)
		}
		return l
	}
	compare("finished round while the next one runs", func(t *testing.T, c *client.Client) error {
		if err := hold(t, c, t.Name(), "monday").ReleaseWithExitCode(t.Context(), 0); err != nil {
			t.Fatal(err)
		}
		held := hold(t, c, t.Name(), "tuesday")
		defer func() { _ = held.Release(t.Context()) }()
		return lockScenario(client.LockOptions{Round: client.RoundOptions{Name: "monday"}})(t, c)
	})
	compare("second of two locks is held", func(t *testing.T, c *client.Client) error {
		held := hold(t, c, t.Name()+"b", "")
		defer func() { _ = held.Release(t.Context()) }()
		return lockAllScenario("a", "b")(t, c)
	})
}

// limitScenarios returns scenarios that each exceed one of the server's limits by excess units.
func limitScenarios(excess int) map[string]parityScenario {
	extraTime := time.Duration(excess) * time.Millisecond
	text := func(limit int) string { return strings.Repeat("x", limit+excess) }
	metadata := map[string]string{}
	for i := range lease.MaxMetadataPairs + excess {
		metadata[strconv.Itoa(i)] = "x"
	}
	scenarios := map[string]parityScenario{
		"priority":        campaignScenario("", lease.MaxPriority+excess),
		"candidate value": campaignScenario(text(lease.MaxClaimValueBytes), 0),
	}
	var names []string
	for i := range lease.MaxLocksPerAcquire + excess {
		names = append(names, strconv.Itoa(i))
	}
	scenarios["lock count"] = lockAllScenario(names...)
	for name, o := range map[string]client.LockOptions{
		"short TTL":          {TTL: lease.MinTTL - extraTime},
		"long TTL":           {TTL: lease.MaxTTL + extraTime},
		"holders":            {Limit: lease.MaxHolders + excess},
		"owner":              {Owner: text(lease.MaxOwnerLen)},
		"metadata keys":      {Metadata: metadata},
		"metadata size":      {Metadata: map[string]string{"k": text(lease.MaxMetadataBytes - 1)}},
		"round":              {Round: client.RoundOptions{Name: text(lease.MaxRoundNameLen)}},
		"attempts":           {Round: client.RoundOptions{Name: "monday", MaxAttempts: lease.MaxRoundAttempts + excess}},
		"job":                {Round: client.RoundOptions{Name: "monday", Job: text(lease.MaxJobLen)}},
		"schedule":           {Round: client.RoundOptions{Name: "monday", Schedule: text(lease.MaxScheduleLen)}},
		"previous schedule":  {Round: client.RoundOptions{Name: "monday", PreviousSchedule: text(lease.MaxScheduleLen)}},
		"short retry window": {Round: client.RoundOptions{Name: "monday", Schedule: "daily", RetryWindow: time.Second - extraTime}},
		"long retry window":  {Round: client.RoundOptions{Name: "monday", Schedule: "daily", RetryWindow: lease.RoundHistoryTTL + extraTime}},
	} {
		scenarios[name] = lockScenario(o)
	}
	return scenarios
}

func lockScenario(o client.LockOptions) parityScenario {
	return func(t *testing.T, c *client.Client) error {
		l, err := c.TryLock(t.Context(), t.Name(), o)
		if err == nil {
			_ = l.Release(t.Context())
		}
		return err
	}
}

func lockAllScenario(suffixes ...string) parityScenario {
	return func(t *testing.T, c *client.Client) error {
		var names []string
		for _, suffix := range suffixes {
			names = append(names, t.Name()+suffix)
		}
		l, err := c.TryLockAll(t.Context(), names, client.HoldOptions{})
		if err == nil {
			_ = l.Release(t.Context())
		}
		return err
	}
}

func campaignScenario(value string, priority int) parityScenario {
	return func(t *testing.T, c *client.Client) error {
		ctx, cancel := context.WithTimeout(t.Context(), testenv.Timeout)
		defer cancel()
		l, err := c.Campaign(ctx, t.Name(), value, client.HoldOptions{Priority: priority})
		if err == nil {
			_ = l.Release(t.Context())
		}
		return err
	}
}

func describeResponse(t *testing.T, err error) string {
	t.Helper()
	if err == nil || errors.Is(err, client.ErrLost) { // on a slow machine, a short TTL can expire during the acquire
		return "success"
	}
	var e *client.Error
	if !errors.As(err, &e) {
		t.Fatal(err)
	}
	if e.Code == "invalid_request" {
		return "invalid " + e.Param
	}
	return fmt.Sprintf("%s and %d holders", e.Code, len(e.Holders))
}
