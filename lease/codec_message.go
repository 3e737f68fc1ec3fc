package lease

import (
	"encoding/binary"
	"fmt"
	"slices"
)

// entryVersion is the version of the entry format. New fields and operations do not change it.
const entryVersion = 10

// AppendEntry appends the encoding of an entry to b.
func AppendEntry(b []byte, e *Entry) []byte {
	c := codec{out: AppendEntryHead(b, e.Term, e.Now, e.Wall, len(e.Commands))}
	for i := range e.Commands {
		c.command(&e.Commands[i])
	}
	return c.out
}

// AppendEntryHead appends the header of an entry with n commands. Exactly n commands from
// [Append] must follow. A batch can thus be built from encoded commands without decoding them.
func AppendEntryHead(b []byte, term uint64, now Time, wall int64, n int) []byte {
	c := codec{out: append(b, entryVersion)}
	c.entryHead(&Entry{Term: term, Now: now, Wall: wall})
	c.length(n)
	return c.out
}

func (c *codec) entryHead(e *Entry) {
	number(c, &e.Term)
	signed(c, &e.Now)
	signed(c, &e.Wall)
}

// DecodeEntry decodes an entry. It returns [ErrNewer] for a format, an operation or a field that
// this build does not know, and [ErrCorrupt] for invalid data.
func DecodeEntry(b []byte) (Entry, error) {
	c := decoder(string(b))
	c.clones = true // a string that the state or a caller keeps does not keep the whole entry
	var version uint8
	octet(&c, &version)
	if err := checkVersion(version, entryVersion); err != nil {
		c.fail(err)
	}
	var e Entry
	c.entryHead(&e)
	list(&c, &e.Commands, func(m *Command) { c.command(m) })
	if err := c.end("entry"); err != nil {
		return Entry{}, err
	}
	return e, nil
}

// command codes the identity, a varint with one bit for each optional field that is set, and the values
// of those fields. A later release adds its fields at the end.
func (c *codec) command(m *Command) {
	octet(c, &m.Op)
	number(c, &m.Session)
	number(c, &m.Seq)
	number(c, &m.Low)
	start, set, bit := len(c.out), uint64(0), uint64(1)
	if c.decodes {
		set = c.varint()
	}
	value := func(given bool, code func()) {
		if given && !c.decodes {
			set |= bit
		}
		if set&bit != 0 {
			code()
		}
		bit <<= 1
	}
	flag := func(v *bool) {
		value(*v, func() {
			if c.decodes {
				*v = true
			}
		})
	}
	value(m.Level != 0, func() { c.level(&m.Level) })
	value(m.Space != 0, func() { octet(c, &m.Space) })
	value(m.Name != "", func() { text(c, &m.Name) })
	value(m.Lease != "", func() { text(c, &m.Lease) })
	value(m.Owner != "", func() { text(c, &m.Owner) })
	value(m.TTL != 0, func() { signed(c, &m.TTL) })
	value(m.Limit != 0, func() { number(c, &m.Limit) })
	value(m.Attempt != 0, func() { number(c, &m.Attempt) })
	value(m.Given != 0, func() { number(c, &m.Given) })
	flag(&m.Wait)
	value(m.Token != 0, func() { number(c, &m.Token) })
	value(m.Value != "", func() { text(c, &m.Value) })
	value(len(m.Renewals) > 0, func() { c.renewals(&m.Renewals) })
	value(m.Account != "", func() { text(c, &m.Account) })
	value(m.Quota != 0, func() { number(c, &m.Quota) })
	value(m.Round != nil, func() { pointer(c, &m.Round, c.roundRequest) })
	value(len(m.Metadata) > 0, func() { c.pairs(&m.Metadata) })
	flag(&m.Hold)
	flag(&m.Told)
	flag(&m.Latest)
	value(m.Cancel != 0, func() { number(c, &m.Cancel) })
	value(m.Why != "", func() { text(c, &m.Why) })
	flag(&m.Immediate)
	flag(&m.Unused)
	value(m.Node != "", func() { text(c, &m.Node) })
	value(m.Settings != nil, func() { pointer(c, &m.Settings, c.settings) })
	value(len(m.More) > 0, func() { c.names(&m.More) })
	value(m.Exit != nil, func() { pointer(c, &m.Exit, func(code *uint8) { octet(c, code) }) })
	value(m.IfVersion != nil, func() { pointer(c, &m.IfVersion, func(v *Version) { number(c, v) }) })
	value(m.Write != nil, func() { pointer(c, &m.Write, c.write) })
	value(m.IfIndex != nil, func() { pointer(c, &m.IfIndex, func(index *uint64) { number(c, index) }) })
	flag(&m.Force)
	flag(&m.DeleteValue)
	flag(&m.Reclaim)
	value(m.LockDelay != 0, func() { signed(c, &m.LockDelay) })
	value(m.Nonce != 0, func() { number(c, &m.Nonce) })
	value(m.MinToken != 0, func() { number(c, &m.MinToken) })
	value(m.Salt != 0, func() { number(c, &m.Salt) })
	if !c.decodes {
		var buf [binary.MaxVarintLen64]byte
		c.out = slices.Insert(c.out, start, binary.AppendUvarint(buf[:0], set)...)
	} else if c.err == nil && (set >= bit || !m.Op.known()) {
		c.fail(fmt.Errorf("operation %d with fields %#x: %w", m.Op, set, ErrNewer))
	}
}

func (c *codec) names(v *[]string) { list(c, v, func(name *string) { text(c, name) }) }

func (c *codec) write(w *Write) {
	text(c, &w.Data)
	number(c, &w.Flags)
	c.flag(&w.Ends)
	c.added()
}

func (c *codec) roundRequest(q *RoundRequest) {
	text(c, &q.Name)
	number(c, &q.Runs)
	signed(c, &q.Next)
	c.added()
}

func (c *codec) renewals(v *[]Renewal) {
	list(c, v, func(r *Renewal) {
		octet(c, &r.Space)
		text(c, &r.Name)
		c.names(&r.More)
		text(c, &r.Lease)
		number(c, &r.Attempt)
		c.flag(&r.Hold)
		c.added()
	})
}

func (c *codec) settings(s *Settings) {
	signed(c, &s.MinTTL)
	number(c, &s.MaxLeases)
	number(c, &s.MaxBytes)
	number(c, &s.MaxWaiters)
	number(c, &s.MaxFree)
	number(c, &s.MaxRecent)
	c.added()
}

// Message is a type that sidecars send to each other, or an event.
type Message interface {
	*Command | *Result | *Query | *Answer | *Event
}

// Append appends the encoding of a message to b.
func Append[M Message](b []byte, m M) []byte {
	c := codec{out: b}
	c.message(m)
	return c.out
}

// Decode decodes a message. It returns an error if bytes are left over.
func Decode[M Message](b []byte, m M) error {
	c := decoder(string(b))
	c.message(m)
	return c.end("message")
}

func (c *codec) message(m any) {
	switch m := m.(type) {
	case *Command:
		c.command(m)
	case *Result:
		c.result(m)
	case *Query:
		c.query(m)
	case *Answer:
		c.answer(m)
	case *Event:
		c.event(m)
	}
}

func (c *codec) result(r *Result) {
	text(c, &r.Code)
	number(c, &r.Index)
	c.flag(&r.Created)
	octet(c, &r.Standing)
	text(c, &r.Lease)
	text(c, &r.Owner)
	number(c, &r.Token)
	number(c, &r.Limit)
	signed(c, &r.TTL)
	signed(c, &r.Remaining)
	text(c, &r.Value)
	c.pairs(&r.Metadata)
	number(c, &r.Position)
	c.flag(&r.Explicit)
	c.placeList(&r.Places)
	octet(c, &r.Reason)
	signed(c, &r.EndedAgo)
	text(c, &r.Why)
	c.holders(&r.Holders)
	number(c, &r.QueueLength)
	signed(c, &r.RetryAfter)
	text(c, &r.Param)
	octet(c, &r.Detail)
	number(c, &r.Max)
	signed(c, &r.MinTTL)
	number(c, &r.NameIndex)
	number(c, &r.Version)
	c.flag(&r.Deleted)
	signed(c, &r.FreeIn)
	number(c, &r.Session)
	optional(c, &r.Settings, c.settings)
	signed(c, &r.Left)
	list(c, &r.Kept, func(k *Kept) {
		text(c, &k.Code)
		octet(c, &k.Standing)
		number(c, &k.Token)
		signed(c, &k.Remaining)
		number(c, &k.Position)
		octet(c, &k.Reason)
		text(c, &k.Why)
		text(c, &k.Owner)
		number(c, &k.Limit)
		c.added()
	})
	c.added()
}

func (c *codec) placeList(v *[]Place) {
	list(c, v, func(p *Place) {
		octet(c, &p.Space)
		text(c, &p.Name)
		octet(c, &p.Standing)
		number(c, &p.Token)
		number(c, &p.Position)
		c.added()
	})
}

func (c *codec) holders(v *[]Holder) {
	list(c, v, func(h *Holder) {
		text(c, &h.Owner)
		number(c, &h.Token)
		number(c, &h.Limit)
		signed(c, &h.Held)
		signed(c, &h.Waiting)
		signed(c, &h.ExpiresIn)
		signed(c, &h.LastRenewed)
		signed(c, &h.GrantedWall)
		number(c, &h.GrantIndex)
		text(c, &h.Via)
		text(c, &h.Value)
		c.pairs(&h.Metadata)
		octet(c, &h.Ended)
		c.added()
	})
}

func (c *codec) query(q *Query) {
	octet(c, &q.Kind)
	octet(c, &q.Space)
	text(c, &q.Name)
	text(c, &q.Lease)
	number(c, &q.Token)
	text(c, &q.Prefix)
	text(c, &q.After)
	number(c, &q.Limit)
	c.flag(&q.InUse)
	c.flag(&q.Rounds)
	c.flag(&q.Values)
	c.flag(&q.Tagged)
	c.added()
}

func (c *codec) answer(a *Answer) {
	text(c, &a.Code)
	number(c, &a.Index)
	signed(c, &a.Now)
	optional(c, &a.Info, c.info)
	list(c, &a.Infos, c.info)
	text(c, &a.Next)
	optional(c, &a.Lease, c.result)
	list(c, &a.History, c.event)
	list(c, &a.Notable, c.event)
	number(c, &a.Places)
	number(c, &a.Valued)
	c.added()
}

func (c *codec) info(in *Info) {
	octet(c, &in.Space)
	text(c, &in.Name)
	number(c, &in.Index)
	number(c, &in.Limit)
	c.holders(&in.Holders)
	c.holders(&in.Queue)
	number(c, &in.HolderCount)
	number(c, &in.QueueLength)
	optional(c, &in.Round, c.round)
	optional(c, &in.Stored, func(v *StoredValue) {
		text(c, &v.Data)
		number(c, &v.Size)
		number(c, &v.Flags)
		number(c, &v.Version)
		signed(c, &v.Wall)
		number(c, &v.CreateIndex)
		c.flag(&v.Ends)
		c.added()
	})
	c.added()
}

func (c *codec) round(r *Round) {
	c.roundRequest(&r.RoundRequest)
	octet(c, &r.Outcome)
	octet(c, &r.Exit)
	number(c, &r.Run)
	text(c, &r.Owner)
	text(c, &r.Via)
	signed(c, &r.Began)
	signed(c, &r.Ended)
	text(c, &r.Before)
	c.added()
}

// DecodeEvent decodes an event that the same build has encoded. The event shares memory with encoded.
func DecodeEvent(encoded string) (e Event) {
	c := decoder(encoded)
	c.event(&e)
	return e
}

func (c *codec) event(e *Event) {
	c.pastEvent(e)
	octet(c, &e.Space)
	text(c, &e.Name)
	text(c, &e.Lease)
	text(c, &e.Value)
	octet(c, &e.Reason)
	signed(c, &e.Late)
}

// pastEvent codes the fields of an event that the history of its name keeps.
func (c *codec) pastEvent(e *Event) {
	octet(c, &e.Kind)
	number(c, &e.Token)
	text(c, &e.Owner)
	text(c, &e.Via)
	signed(c, &e.At)
	signed(c, &e.Wall)
	signed(c, &e.Waited)
	signed(c, &e.Held)
	signed(c, &e.Quiet)
	text(c, &e.Why)
	number(c, &e.Version)
	number(c, &e.Size)
	c.added()
}
