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

// writeDelayReport compares the latencies of a single caller when the nodes are a round trip of 10 ms apart.
func (s *suite) writeDelayReport(ctx context.Context) error {
	t := newTable(1, "Operation", "sidelock, p50 in ms", "etcd, p50 in ms")
	for _, op := range latencyOperations {
		for _, via := range []struct{ name, title string }{{"leader", "the Raft leader"}, {"follower", "a follower"}} {
			title := op.title + " through " + via.title
			results, err := s.alternate(ctx, comparison{title, scenario{clients: 1, via: via.name, rtt: 10 * time.Millisecond}, op.contenders})
			if err != nil {
				return err
			}
			cells := []string{title}
			for _, runs := range results {
				var p50 []float64
				for _, m := range runs {
					p50 = append(p50, m.P50)
				}
				cells = append(cells, formatMedianAndRange(1, p50))
			}
			t.addRow(cells...)
		}
	}
	return s.replaceResultsBlock("delay", t.String()+s.medianNote())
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
