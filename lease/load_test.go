package lease

import (
	"encoding/base32"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"
)

// load makes log entries like those of a busy group: 64 clients through 3 sidecars, 20 commands in
// an entry, beside 10,000 leases that others hold.
type load struct {
	s       *State
	random  *rand.ChaCha8
	now     Time
	clients []loadClient
	turn    int
	seq     [3]uint64 // last number of each sidecar
	held    []ID      // leases of the other holders
	buffer  []byte    // of the feed
}

type loadClient struct {
	name  string
	lease ID // "": acquire next
}

const (
	loadBatch   = 20
	loadHeld    = 10_000
	loadClients = 64
	loadWindow  = 64 // results that a sidecar may not have received yet
)

func newLoad() *load {
	l := &load{s: New(), random: rand.NewChaCha8([32]byte{1}), clients: make([]loadClient, loadClients)}
	settings := DefaultSettings()
	commands := []Command{{Op: OpConfigure, Settings: &settings, MinToken: 1_700_000_000_000_000}}
	for i := range l.seq {
		commands = append(commands, Command{Op: OpOpenSession, Node: fmt.Sprint("sidecar-", i)})
	}
	l.apply([][]byte{l.entry(commands)})
	for i := range l.clients {
		l.clients[i].name = fmt.Sprint("own-", i)
	}
	for i := range loadHeld {
		l.held = append(l.held, l.id())
		c := l.acquire(fmt.Sprint("held-", i), l.held[i])
		c.TTL = time.Hour
		l.apply([][]byte{l.entry([]Command{c})})
	}
	return l
}

func (l *load) id() ID {
	b := make([]byte, 16)
	l.random.Read(b)
	return ID(MadePrefix + base32.StdEncoding.EncodeToString(b)[:26])
}

// number gives a command the identity of the sidecar of client i.
func (l *load) number(i int, c Command) Command {
	sidecar := i % len(l.seq)
	l.seq[sidecar]++
	seq := l.seq[sidecar]
	c.Identity = Identity{Session: SessionID(sidecar + 1), Seq: seq, Low: seq - min(seq, loadWindow)}
	return c
}

func (l *load) acquire(name string, id ID) Command {
	var b [8]byte
	l.random.Read(b[:])
	return l.number(l.turn, Command{Op: OpAcquire, Space: Locks, Name: name, Lease: id, Owner: "127.0.0.1:40712",
		TTL: 30 * time.Second, Limit: 1, Attempt: binary.BigEndian.Uint64(b[:])})
}

func (l *load) entry(commands []Command) []byte {
	l.now += Time(4 * time.Millisecond)
	return AppendEntry(nil, &Entry{Term: 1, Now: l.now, Wall: 1_700_000_000_000_000 + int64(l.now)/1000, Commands: commands})
}

// entries returns encoded entries. Each client acquires its own lock, and releases it in its next
// command.
func (l *load) entries(count int) [][]byte {
	list := make([][]byte, count)
	for i := range list {
		commands := make([]Command, loadBatch)
		for j := range commands {
			l.turn++
			c := &l.clients[l.turn%loadClients]
			if c.lease == "" {
				c.lease = l.id()
				commands[j] = l.acquire(c.name, c.lease)
				continue
			}
			commands[j] = l.number(l.turn, Command{Op: OpRelease, Space: Locks, Name: c.name, Lease: c.lease})
			c.lease = ""
		}
		list[i] = l.entry(commands)
	}
	return list
}

// renewals returns encoded entries that renew the held locks in random order.
func (l *load) renewals(count int) [][]byte {
	list := make([][]byte, count)
	for i := range list {
		commands := make([]Command, loadBatch)
		for j := range commands {
			l.turn++
			n := int(l.random.Uint64() % loadHeld)
			commands[j] = l.number(l.turn, Command{Op: OpRenew, Space: Locks, Name: fmt.Sprint("held-", n), Lease: l.held[n]})
		}
		list[i] = l.entry(commands)
	}
	return list
}

// apply does with each entry what a replica does: it decodes and applies it, and encodes the events
// for the feed.
func (l *load) apply(entries [][]byte) {
	for _, b := range entries {
		e, err := DecodeEntry(b)
		if err != nil {
			panic(err)
		}
		results, events := l.s.Apply(l.s.Index()+1, 1, e)
		for i := range results {
			if results[i].Code != OK {
				panic(results[i].Code)
			}
		}
		for i := range events {
			l.buffer = Append(l.buffer[:0], &events[i])
			loadFeed = string(l.buffer)
		}
	}
}

var loadFeed string

// benchmarkLoad measures one command more often than b.N, so that entries are whole.
func benchmarkLoad(b *testing.B, l *load, each int, entries func(int) [][]byte) {
	const chunk = 512
	b.ReportAllocs()
	b.ResetTimer()
	for left := b.N * each; left > 0; left -= chunk * loadBatch {
		b.StopTimer()
		list := entries(min(chunk, (left+loadBatch-1)/loadBatch))
		b.StartTimer()
		l.apply(list)
	}
}

// BenchmarkLoad_AcquireRelease measures one acquire with its release. The group remembers the
// leases that were released in the last minute.
func BenchmarkLoad_AcquireRelease(b *testing.B) {
	l := newLoad()
	for range 30 {
		l.apply(l.entries(512))
	}
	benchmarkLoad(b, l, 2, l.entries)
}

// BenchmarkLoad_Renew measures one renewal.
func BenchmarkLoad_Renew(b *testing.B) {
	l := newLoad()
	benchmarkLoad(b, l, 1, l.renewals)
}
