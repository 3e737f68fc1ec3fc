package main

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
)

// contender is a system together with the client that drives it.
type contender struct {
	title   string
	measure func(s *suite, ctx context.Context, sc scenario) (measurement, error)
}

func viaSidelock(client, work string, extraFlags ...string) contender {
	return contender{"sidelock, " + client, func(s *suite, ctx context.Context, sc scenario) (measurement, error) {
		flags := []string{"-rate", strconv.Itoa(sc.rate), "-via", cmp.Or(sc.via, "all"), "-rtt", sc.rtt.String(),
			"-data-dirs", strings.Join(sc.dataDirs, ",")}
		return s.measureSidelock(ctx, work, sc.clients, append(flags, extraFlags...)...)
	}}
}

func viaGoClient(work string) contender { return viaSidelock("Go client", work) }

func viaNetHTTP(work string) contender { return viaSidelock("`net/http`", work, "-net-http") }

func viaEtcd(work string) contender {
	return contender{"etcd, Go client", func(s *suite, ctx context.Context, sc scenario) (measurement, error) {
		return s.measureEtcd(ctx, work, sc)
	}}
}

func viaGateway(work string) contender { return contender{"etcd, `net/http`", viaEtcd(work).measure} }

// comparison is one workload of a table. Ratios refer to its last contender, which is usually etcd.
type comparison struct {
	title      string
	scenario   scenario
	contenders []contender
}

// writeLockComparison compares how fast sidelock and etcd grant locks.
func (s *suite) writeLockComparison(ctx context.Context) error {
	uncontended := []contender{viaGoClient("lock"), viaNetHTTP("acquire"), viaEtcd("acquire")}
	return s.writeComparison(ctx, "throughput", []comparison{
		{"Acquire and release, 1 client", scenario{clients: 1}, []contender{viaGoClient("lock"), viaEtcd("acquire")}},
		{"Acquire and release, 64 clients", scenario{clients: 64}, uncontended},
		{"Acquire and release, 256 clients", scenario{clients: 256}, uncontended},
		{"One contended lock, 50 clients", scenario{clients: 50},
			[]contender{viaGoClient("lock-handover"), viaNetHTTP("handover"), viaEtcd("handover")}},
	})
}

// writeRenewalComparison compares renewals of one lease per request, for which sidelock's Go client has no method.
func (s *suite) writeRenewalComparison(ctx context.Context) error {
	return s.writeComparison(ctx, "renewals", []comparison{
		{"Renew 10,000 leases, 64 clients", scenario{clients: 64}, []contender{viaNetHTTP("renew"), viaEtcd("renew")}},
	})
}

// writeHandoffComparison measures what a renewal after every wait costs the plain HTTP clients of a contended lock.
func (s *suite) writeHandoffComparison(ctx context.Context) error {
	t, err := s.measureComparisons(ctx, "Ratio", []comparison{
		{"One contended lock, 50 clients", scenario{clients: 50}, []contender{
			viaSidelock("the four rules", "handover", "-net-http"),
			viaSidelock("a renewal after every wait", "renew-handover", "-net-http"),
		}},
	})
	if err != nil {
		return err
	}
	return s.replaceResultsBlock("handoffs", t.String()+s.rangeNote()+"\n"+ratioNote)
}

// writeReadComparison compares linearizable reads.
func (s *suite) writeReadComparison(ctx context.Context) error {
	return s.writeComparison(ctx, "reads", []comparison{
		{"Read, 64 clients", scenario{clients: 64}, []contender{viaGoClient("leader"), viaNetHTTP("read"), viaEtcd("read")}},
		{"Read, one client per node", scenario{clients: nodes}, []contender{viaGoClient("leader"), viaEtcd("read")}},
		{"One election of 100 candidates, 64 clients", scenario{clients: 64},
			[]contender{viaNetHTTP("shared-leader"), viaEtcd("shared-leader")}},
	})
}

// writeComparison measures the workloads and stores their table in the given block of RESULTS.md.
func (s *suite) writeComparison(ctx context.Context, block string, comparisons []comparison) error {
	t, err := s.measureComparisons(ctx, "Ratio to etcd", comparisons)
	if err != nil {
		return err
	}
	return s.replaceResultsBlock(block, t.String()+s.medianNote()+ratioNote)
}

// measureComparisons measures the workloads and returns their table.
func (s *suite) measureComparisons(ctx context.Context, ratioHeader string, comparisons []comparison) (*table, error) {
	t := newTable(2, "Workload", "System and client", "Operations/s", ratioHeader, "p50", "p99", "CPU time per operation")
	for _, c := range comparisons {
		results, err := s.alternate(ctx, c)
		if err != nil {
			return nil, err
		}
		title := c.title
		baseline := results[len(results)-1]
		for i, runs := range results {
			var rates, ratios, p50, p99, cpu []float64
			for round, m := range runs {
				rates = append(rates, m.PerSecond)
				ratios = append(ratios, m.PerSecond/baseline[round].PerSecond)
				p50 = append(p50, m.P50)
				p99 = append(p99, m.P99)
				cpu = append(cpu, m.CPU)
			}
			ratio := ""
			if i < len(results)-1 {
				ratio = formatMedianAndRange(2, ratios)
			}
			t.addRow(title, c.contenders[i].title, formatMedianAndRange(0, rates), ratio,
				formatWithUnit(median(p50), "ms"), formatWithUnit(median(p99), "ms"), formatWithUnit(median(cpu), "µs"))
			title = ""
		}
	}
	return t, nil
}

const ratioNote = "Ratios compare runs of the same round.\n"

// medianNote returns the paragraph that follows a table of alternating runs of sidelock and etcd.
func (s *suite) medianNote() string {
	return fmt.Sprintf("%s The version of etcd is %s.\n", s.rangeNote(), etcdVersion())
}

// rangeNote starts a paragraph that explains the figures of formatMedianAndRange.
func (s *suite) rangeNote() string {
	return fmt.Sprintf("\nEach figure is the median of %d runs of %v, with the range in parentheses.", s.runsPerRow, s.runDuration)
}

// alternate returns the measurements of a workload by contender and round. The contenders take turns, and a different
// one goes first in each round, so that a change in the machine's speed affects all of them alike.
func (s *suite) alternate(ctx context.Context, c comparison) ([][]measurement, error) {
	results := make([][]measurement, len(c.contenders))
	for round := range s.runsPerRow {
		for turn := range c.contenders {
			i := (round + turn) % len(c.contenders)
			m, err := s.measureOnDisks(ctx, c.contenders[i], c.scenario)
			if err != nil {
				return nil, err
			}
			if m.Count == 0 {
				return nil, fmt.Errorf("%s; %s: no request started during the run", c.title, c.contenders[i].title)
			}
			fmt.Fprintf(os.Stderr, "%s; round %d; %s: p50 %.2f ms\n", c.title, round+1, c.contenders[i].title, m.P50)
			results[i] = append(results[i], m)
		}
	}
	return results, nil
}

func median(values []float64) float64 {
	sorted := slices.Sorted(slices.Values(values))
	return (sorted[(len(sorted)-1)/2] + sorted[len(sorted)/2]) / 2
}

func formatMedianAndRange(decimals int, values []float64) string {
	return fmt.Sprintf("%.*f (%.*f to %.*f)", decimals, median(values), decimals, slices.Min(values), decimals, slices.Max(values))
}
