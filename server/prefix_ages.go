package server

import (
	"iter"
	"maps"
	"sync"
	"time"

	"github.com/sidelock/sidelock/metrics"
)

// prefixScanInterval is the minimum time between two scans. It bounds their cost, however often the node is scraped.
const prefixScanInterval = 15 * time.Second

// prefixAges measures the age of the oldest grant for each prefix in --metrics-names. It is safe for concurrent use.
type prefixAges struct {
	items     []string                                                 // the value of --metrics-names
	nameLabel func(lock string) string                                 // see [metrics.Metrics.NameLabel]
	scan      func(prefixes []string) iter.Seq2[string, time.Duration] // see raftnode.Node.LockAges

	mu       sync.Mutex
	nextScan time.Time
	seconds  map[string]float64
}

// read returns a new map with the ages in seconds, by item. The ages do not grow between scans, because the grants may
// have ended.
func (p *prefixAges) read() map[string]float64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	if now := time.Now(); !now.Before(p.nextScan) {
		p.seconds = p.measure()
		p.nextScan = now.Add(prefixScanInterval)
	}
	return maps.Clone(p.seconds)
}

// measure scans the locks. As in the counters, each lock counts only under the most specific item that covers it.
func (p *prefixAges) measure() map[string]float64 {
	seconds := map[string]float64{}
	var prefixes []string
	for _, item := range p.items {
		if prefix, isPrefix := metrics.ParsePrefix(item); isPrefix {
			prefixes = append(prefixes, prefix)
			seconds[item] = 0
		}
	}
	if len(prefixes) == 0 {
		return seconds
	}
	for lock, age := range p.scan(prefixes) {
		item := p.nameLabel(lock)
		if oldest, isPrefix := seconds[item]; isPrefix {
			seconds[item] = max(oldest, age.Seconds())
		}
	}
	return seconds
}
