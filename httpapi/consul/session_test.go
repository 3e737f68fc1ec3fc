package consul

import (
	"math"
	"reflect"
	"testing"
	"time"

	"github.com/sidelock/sidelock/httpapi/keys"
	"github.com/sidelock/sidelock/lease"
)

func TestParseSession_LockDelay_MatchesConsul(t *testing.T) {
	for text, want := range map[string]time.Duration{
		`"15000ms"`: 15 * time.Second, `"0s"`: 0, `"1h"`: time.Minute,
		`5`: 5 * time.Second, `999`: time.Minute, `1000`: 1000, `2e10`: 20 * time.Second,
	} {
		s, err := parseSession([]byte(`{"ttl": "10s", "lockdelay": ` + text + `}`))
		if err != nil || s.LockDelay != want {
			t.Errorf("%s: %v, %v, want %v", text, s.LockDelay, err, want)
		}
	}
	if s, err := parseSession([]byte(`{"TTL": "10s"}`)); err != nil || s.LockDelay != DefaultLockDelay {
		t.Errorf("not given: %v, %v", s.LockDelay, err)
	}
}

func TestSession_Lease_OutlivesTTLByLockDelay(t *testing.T) {
	for body, want := range map[string]time.Duration{
		`{"TTL": "10s"}`:                     25 * time.Second,
		`{"TTL": "10s", "LockDelay": "0s"}`:  20*time.Second + MinLockDelay,
		`{"TTL": "86400s", "LockDelay": 10}`: lease.MaxTTL,

		// Patroni, libkv and valkeyrie ask for half of what they need.
		`{"TTL": "15.0s", "LockDelay": "0.001s", "Behavior": "delete"}`: 30 * time.Second,
		`{"TTL": "10s", "LockDelay": "1s", "Behavior": "delete"}`:       10*time.Second + MinLockDelay,
	} {
		s, err := parseSession([]byte(body))
		if err != nil || s.LeaseTTL() != want {
			t.Errorf("%s: %v, %v, want %v", body, s.LeaseTTL(), err, want)
		}
		full, over := remainingClientTTL(s.LeaseTTL(), s.EffectiveLockDelay()), remainingClientTTL(s.EffectiveLockDelay(), s.EffectiveLockDelay())
		if full <= 0 || over > 0 && s.EffectiveLockDelay() > 0 {
			t.Errorf("%s: alive for %v with a full lease, for %v with the lock-delay left", body, full, over)
		}
	}
}

func TestSession_Metadata_RoundTrips(t *testing.T) {
	for _, body := range []string{
		`{"TTL": "10s"}`,
		`{"TTL": "1h", "Name": "a b", "Node": "n", "Behavior": "delete", "NodeChecks": [], "LockDelay": "3s"}`,
	} {
		want, err := parseSession([]byte(body))
		if err != nil {
			t.Fatal(err)
		}
		want.ID = newSessionID()
		stored := want.ToLeaseMetadata(keys.Unrestricted)
		if f := lease.ValidateMetadata(stored); f != nil {
			t.Error(f)
		}
		if got, by := sessionFromMetadata(stored); !reflect.DeepEqual(got, want) || by.Name != "" {
			t.Errorf("%+v by %q, want %+v", got, by.Name, want)
		}
	}
}

func TestHolderInfo_Encode_RoundTrips(t *testing.T) {
	want := HolderInfo{Session: newSessionID(), LockDelay: MaxLockDelay, Flags: math.MaxUint64}
	if f := lease.ValidateClaimValue(want.Encode()); f != nil {
		t.Error(f)
	}
	if got, ok := parseHolderInfo(want.Encode()); !ok || got != want {
		t.Errorf("%+v, %v, want %+v", got, ok, want)
	}
	if g, ok := parseHolderInfo(""); ok {
		t.Errorf("no grant is read as %+v", g)
	}
}

func TestLeaseID_SessionIDs_AreValidAndPrefixed(t *testing.T) {
	id, ok := leaseIDForSession(newSessionID())
	if f := lease.ValidateLeaseID(id); !ok || f != nil {
		t.Errorf("%s: %v, %v", id, ok, f)
	}
	for _, bad := range []string{"", "x", "00000000-0000-0000-0000-00000000000G", "000000000000000000000000000000000000"} {
		if id, ok := leaseIDForSession(bad); ok {
			t.Errorf("%q has the lease %s", bad, id)
		}
	}
}
