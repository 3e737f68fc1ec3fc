package main

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"time"
)

// latencyOperations are the operations whose latency is compared. Both systems can sustain their rates on two cores.
var latencyOperations = []struct {
	title      string
	rates      []int // per second
	contenders []contender
}{
	{"Acquire", []int{200, 2000}, []contender{viaGoClient("lock"), viaEtcd("acquire")}},
	{"Read", []int{1000, 5000}, []contender{viaGoClient("leader"), viaEtcd("read")}},
}

// writeFixedRateReport compares latencies under an open-loop load.
func (s *suite) writeFixedRateReport(ctx context.Context) error {
	t := newTable(2, "Workload", "System and client", "Completed/s", "p50 in ms", "p99 in ms")
	for _, op := range latencyOperations {
		for _, rate := range op.rates {
			title := fmt.Sprintf("%s, %d/s", op.title, rate)
			results, err := s.alternate(ctx, comparison{title, scenario{clients: 256, rate: rate}, op.contenders})
			if err != nil {
				return err
			}
			for i, runs := range results {
				var rates, p50, p99 []float64
				for _, m := range runs {
					rates = append(rates, m.PerSecond)
					p50 = append(p50, m.P50)
					p99 = append(p99, m.P99)
				}
				t.addRow(title, op.contenders[i].title, fmt.Sprintf("%.0f", median(rates)),
					formatMedianAndRange(1, p50), formatMedianAndRange(1, p99))
				title = ""
			}
		}
	}
	return s.replaceResultsBlock("fixed-rates", t.String()+s.medianNote())
}

// writeDelayReport compares latencies when the nodes are a round trip of 10 ms apart.
func (s *suite) writeDelayReport(ctx context.Context) error {
	const rtt = 10 * time.Millisecond
	var comparisons []comparison
	for _, op := range latencyOperations {
		comparisons = append(comparisons,
			comparison{op.title + " through the Raft leader", scenario{clients: 1, via: "leader", rtt: rtt}, op.contenders},
			comparison{op.title + " through a follower", scenario{clients: 1, via: "follower", rtt: rtt}, op.contenders})
	}
	comparisons = append(comparisons, comparison{"Overlapping acquires through the followers, 200/s",
		scenario{clients: 64, rate: 200, via: "follower", rtt: rtt}, []contender{viaGoClient("lock"), viaEtcd("acquire")}})
	t, err := s.compareLatencies(ctx, "Operation", comparisons)
	if err != nil {
		return err
	}
	return s.replaceResultsBlock("delay", t.String()+s.medianNote())
}

// compareLatencies returns a table of median latencies. Each comparison must have two contenders.
func (s *suite) compareLatencies(ctx context.Context, header string, comparisons []comparison) (*table, error) {
	t := newTable(1, header, "sidelock, p50 in ms", "etcd, p50 in ms")
	for _, c := range comparisons {
		results, err := s.alternate(ctx, c)
		if err != nil {
			return nil, err
		}
		cells := []string{c.title}
		for _, runs := range results {
			var p50 []float64
			for _, m := range runs {
				p50 = append(p50, m.P50)
			}
			cells = append(cells, formatMedianAndRange(1, p50))
		}
		t.addRow(cells...)
	}
	return t, nil
}

// writeRestartReport measures how long a sidelock follower takes to restart.
func (s *suite) writeRestartReport(ctx context.Context) error {
	t := newTable(0, "Held locks", "Log entries after the snapshot", "Restarts", "p50", "Max")
	for _, locks := range []string{"10,000", "100,000", "1,000,000"} {
		m, err := s.measureSidelock(ctx, "restart", 1, "-leases", strings.ReplaceAll(locks, ",", ""))
		if err != nil {
			return err
		}
		t.addRow(locks, strconv.Itoa(m.LogEntries), strconv.Itoa(m.Count), formatWithUnit(m.P50/1000, "s"), formatWithUnit(m.Max/1000, "s"))
	}
	return s.replaceResultsBlock("restarts", t.String())
}
