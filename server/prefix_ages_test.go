package server

import (
	"iter"
	"maps"
	"testing"
	"testing/synctest"
	"time"
)

// newPrefixAges returns a prefixAges whose scans find the locks in held, and a counter of those scans.
func newPrefixAges(held map[string]time.Duration, items ...string) (ages *prefixAges, scans *int) {
	scans = new(0)
	scan := func([]string) iter.Seq2[string, time.Duration] {
		*scans++
		return maps.All(held)
	}
	return &prefixAges{items: items, nameLabel: newMetrics(items).NameLabel, scan: scan}, scans
}

func TestPrefixAges_LockCountsUnderMostSpecificItem(t *testing.T) {
	ages, _ := newPrefixAges(map[string]time.Duration{
		"order-1": time.Second, "order-2": 3 * time.Second, "order-3": 2 * time.Second,
		"order-eu-1": time.Minute, "order-archive": time.Hour,
	}, "order-*", "order-eu-*", "order-archive", "idle-*")
	want := map[string]float64{"order-*": 3, "order-eu-*": 60, "idle-*": 0}
	if got := ages.read(); !maps.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestPrefixAges_FrequentScrapes_ScanEvery15Seconds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		held := map[string]time.Duration{"order-1": time.Minute}
		ages, scans := newPrefixAges(held, "order-*")
		clear(ages.read()) // the caller owns the result
		clear(held)
		time.Sleep(15*time.Second - 1)
		if got := ages.read()["order-*"]; got != 60 || *scans != 1 {
			t.Errorf("got %v after %d scans, want 60 from the first", got, *scans)
		}
		time.Sleep(time.Nanosecond)
		if got := ages.read()["order-*"]; got != 0 || *scans != 2 {
			t.Errorf("got %v after %d scans, want 0 from the second", got, *scans)
		}
	})
}

func TestPrefixAges_NoPrefix_DoesNotScan(t *testing.T) {
	ages, scans := newPrefixAges(nil, "nightly")
	if got := ages.read(); len(got) != 0 || *scans != 0 {
		t.Errorf("got %v after %d scans", got, *scans)
	}
}
