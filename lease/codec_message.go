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
	c := codec{out: AppendEntryHeader(b, e.Term, e.Now, e.Wall, len(e.Commands))}
	for i := range e.Commands {
		c.command(&e.Commands[i])
	}
	return c.out
}

// AppendEntryHeader appends the header of an entry with n commands. Exactly n commands from
// [Append] must follow. A batch can thus be built from encoded commands without decoding them.
func AppendEntryHeader(b []byte, term uint64, now Time, wall int64, n int) []byte {
	c := codec{out: append(b, entryVersion)}
	c.entryHeader(&Entry{Term: term, Now: now, Wall: wall})
	c.length(n)
	return c.out
}

func (c *codec) entryHeader(e *Entry) {
	uvarint(c, &e.Term)
	varint(c, &e.Now)
	varint(c, &e.Wall)
}

// DecodeEntry decodes an entry. It returns [ErrNewer] for a format, an operation or a field that
// this build does not know, and [ErrCorrupt] for invalid data.
func DecodeEntry(b []byte) (Entry, error) {
	c := newDecoder(string(b))
	c.cloneStrings = true // so that a retained string does not pin the whole entry in memory
	var version uint8
	u8(&c, &version)
	if err := checkVersion(version, entryVersion); err != nil {
		c.fail(err)
	}
	var e Entry
	c.entryHeader(&e)
	list(&c, &e.Commands, func(m *Command) { c.command(m) })
	if err := c.finish("entry"); err != nil {
		return Entry{}, err
	}
	return e, nil
}

// command encodes or decodes the operation and command ID, a varint bitmap of the optional fields that are set, and
// the values of those fields. New fields must be added at the end.
func (c *codec) command(m *Command) {
	u8(c, &m.Op)
	uvarint(c, &m.Session)
	uvarint(c, &m.Seq)
	uvarint(c, &m.MinPendingSeq)
	start, set, bit := len(c.out), uint64(0), uint64(1)
	if c.decoding {
		set = c.readUvarint()
	}
	value := func(present bool, code func()) {
		if present && !c.decoding {
			set |= bit
		}
		if set&bit != 0 {
			code()
		}
		bit <<= 1
	}
	flag := func(v *bool) {
		value(*v, func() {
			if c.decoding {
				*v = true
			}
		})
	}
	value(m.Level != 0, func() { c.level(&m.Level) })
	value(m.Space != 0, func() { u8(c, &m.Space) })
	value(m.Name != "", func() { str(c, &m.Name) })
	value(m.Lease != "", func() { str(c, &m.Lease) })
	value(m.Owner != "", func() { str(c, &m.Owner) })
	value(m.TTL != 0, func() { varint(c, &m.TTL) })
	value(m.Limit != 0, func() { uvarint(c, &m.Limit) })
	value(m.Attempt != 0, func() { uvarint(c, &m.Attempt) })
	value(m.Fields != 0, func() { uvarint(c, &m.Fields) })
	flag(&m.Wait)
	value(m.Token != 0, func() { uvarint(c, &m.Token) })
	value(m.Value != "", func() { str(c, &m.Value) })
	value(len(m.Renewals) > 0, func() { c.renewals(&m.Renewals) })
	value(m.KeyName != "", func() { str(c, &m.KeyName) })
	value(m.Quota != 0, func() { uvarint(c, &m.Quota) })
	value(m.Round != nil, func() { pointer(c, &m.Round, c.roundRequest) })
	value(len(m.Metadata) > 0, func() { c.pairs(&m.Metadata) })
	flag(&m.Hold)
	flag(&m.GrantDelivered)
	flag(&m.SupersedesEarlier)
	value(m.CancelSeq != 0, func() { uvarint(c, &m.CancelSeq) })
	value(m.Message != "", func() { str(c, &m.Message) })
	flag(&m.Immediate)
	flag(&m.NotStarted)
	value(m.Node != "", func() { str(c, &m.Node) })
	value(m.Settings != nil, func() { pointer(c, &m.Settings, c.settings) })
	value(len(m.ExtraNames) > 0, func() { c.names(&m.ExtraNames) })
	value(m.ExitCode != nil, func() { pointer(c, &m.ExitCode, func(code *uint8) { u8(c, code) }) })
	value(m.IfVersion != nil, func() { pointer(c, &m.IfVersion, func(v *Version) { uvarint(c, v) }) })
	value(m.Write != nil, func() { pointer(c, &m.Write, c.write) })
	value(m.IfIndex != nil, func() { pointer(c, &m.IfIndex, func(index *uint64) { uvarint(c, index) }) })
	flag(&m.Force)
	flag(&m.DeleteValue)
	flag(&m.Reclaim)
	value(m.LockDelay != 0, func() { varint(c, &m.LockDelay) })
	value(m.Nonce != 0, func() { uvarint(c, &m.Nonce) })
	value(m.MinToken != 0, func() { uvarint(c, &m.MinToken) })
	value(m.Salt != 0, func() { uvarint(c, &m.Salt) })
	if !c.decoding {
		var buf [binary.MaxVarintLen64]byte
		c.out = slices.Insert(c.out, start, binary.AppendUvarint(buf[:0], set)...)
	} else if c.err == nil && (set >= bit || !m.Op.known()) {
		c.fail(fmt.Errorf("operation %d with fields %#x: %w", m.Op, set, ErrNewer))
	}
}

func (c *codec) names(v *[]string) { list(c, v, func(name *string) { str(c, name) }) }

func (c *codec) write(w *Write) {
	str(c, &w.Data)
	uvarint(c, &w.Flags)
	c.flag(&w.Ephemeral)
	c.extensionFields()
}

func (c *codec) roundRequest(q *RoundRequest) {
	str(c, &q.Name)
	uvarint(c, &q.MaxRuns)
	varint(c, &q.NextDue)
	c.extensionFields()
}

func (c *codec) renewals(v *[]Renewal) {
	list(c, v, func(r *Renewal) {
		u8(c, &r.Space)
		str(c, &r.Name)
		c.names(&r.ExtraNames)
		str(c, &r.Lease)
		uvarint(c, &r.Attempt)
		c.flag(&r.Hold)
		c.extensionFields()
	})
}

func (c *codec) settings(s *Settings) {
	varint(c, &s.MinTTL)
	uvarint(c, &s.MaxLeases)
	uvarint(c, &s.MaxBytes)
	uvarint(c, &s.MaxWaiters)
	uvarint(c, &s.MaxIdle)
	uvarint(c, &s.MaxTombstones)
	c.extensionFields()
}

// Message is the set of types that nodes send to each other, plus Event.
type Message interface {
	*Command | *Result | *Query | *QueryResult | *Event
}

// Append appends the encoding of a message to b.
func Append[M Message](b []byte, m M) []byte {
	c := codec{out: b}
	c.message(m)
	return c.out
}

// Decode decodes a message. It returns an error if bytes are left over.
func Decode[M Message](b []byte, m M) error {
	c := newDecoder(string(b))
	c.message(m)
	return c.finish("message")
}

func (c *codec) message(m any) {
	switch m := m.(type) {
	case *Command:
		c.command(m)
	case *Result:
		c.result(m)
	case *Query:
		c.query(m)
	case *QueryResult:
		c.queryResult(m)
	case *Event:
		c.event(m)
	}
}

func (c *codec) result(r *Result) {
	str(c, &r.Code)
	uvarint(c, &r.Index)
	c.flag(&r.Created)
	u8(c, &r.State)
	str(c, &r.Lease)
	str(c, &r.Owner)
	uvarint(c, &r.Token)
	uvarint(c, &r.Limit)
	varint(c, &r.TTL)
	varint(c, &r.Remaining)
	str(c, &r.Value)
	c.pairs(&r.Metadata)
	uvarint(c, &r.Position)
	c.flag(&r.Explicit)
	c.claimList(&r.Claims)
	u8(c, &r.Reason)
	varint(c, &r.EndedAgo)
	str(c, &r.Message)
	c.holders(&r.Holders)
	uvarint(c, &r.QueueLength)
	varint(c, &r.RetryAfter)
	str(c, &r.Param)
	u8(c, &r.Detail)
	uvarint(c, &r.Max)
	varint(c, &r.MinTTL)
	uvarint(c, &r.NameIndex)
	uvarint(c, &r.Version)
	c.flag(&r.Deleted)
	varint(c, &r.FreeIn)
	uvarint(c, &r.Session)
	optional(c, &r.Settings, c.settings)
	varint(c, &r.RemainingBefore)
	list(c, &r.Renewals, func(k *RenewalResult) {
		str(c, &k.Code)
		u8(c, &k.State)
		uvarint(c, &k.Token)
		varint(c, &k.Remaining)
		uvarint(c, &k.Position)
		u8(c, &k.Reason)
		str(c, &k.Message)
		str(c, &k.Owner)
		uvarint(c, &k.Limit)
		c.extensionFields()
	})
	c.extensionFields()
}

func (c *codec) claimList(v *[]Claim) {
	list(c, v, func(p *Claim) {
		u8(c, &p.Space)
		str(c, &p.Name)
		u8(c, &p.State)
		uvarint(c, &p.Token)
		uvarint(c, &p.Position)
		c.extensionFields()
	})
}

func (c *codec) holders(v *[]Holder) {
	list(c, v, func(h *Holder) {
		str(c, &h.Owner)
		uvarint(c, &h.Token)
		uvarint(c, &h.Limit)
		varint(c, &h.Held)
		varint(c, &h.Waiting)
		varint(c, &h.ExpiresIn)
		varint(c, &h.LastRenewed)
		varint(c, &h.GrantedWall)
		uvarint(c, &h.GrantIndex)
		str(c, &h.Via)
		str(c, &h.Value)
		c.pairs(&h.Metadata)
		u8(c, &h.EndReason)
		c.extensionFields()
	})
}

func (c *codec) query(q *Query) {
	u8(c, &q.Kind)
	u8(c, &q.Space)
	str(c, &q.Name)
	str(c, &q.Lease)
	uvarint(c, &q.Token)
	str(c, &q.Prefix)
	str(c, &q.After)
	uvarint(c, &q.Limit)
	c.flag(&q.InUse)
	c.flag(&q.Rounds)
	c.flag(&q.Values)
	c.flag(&q.Tagged)
	c.extensionFields()
}

func (c *codec) queryResult(r *QueryResult) {
	str(c, &r.Code)
	uvarint(c, &r.Index)
	varint(c, &r.Now)
	optional(c, &r.Info, c.resourceInfo)
	list(c, &r.Infos, c.resourceInfo)
	str(c, &r.Next)
	optional(c, &r.Lease, c.result)
	list(c, &r.History, c.event)
	list(c, &r.Abnormal, c.event)
	uvarint(c, &r.ClaimCount)
	uvarint(c, &r.ValuesIndex)
	c.extensionFields()
}

func (c *codec) resourceInfo(in *ResourceInfo) {
	u8(c, &in.Space)
	str(c, &in.Name)
	uvarint(c, &in.Index)
	uvarint(c, &in.Limit)
	c.holders(&in.Holders)
	c.holders(&in.Queue)
	uvarint(c, &in.HolderCount)
	uvarint(c, &in.QueueLength)
	optional(c, &in.Round, c.round)
	optional(c, &in.Value, func(v *StoredValue) {
		str(c, &v.Data)
		uvarint(c, &v.Size)
		uvarint(c, &v.Flags)
		uvarint(c, &v.Version)
		varint(c, &v.Wall)
		uvarint(c, &v.CreateIndex)
		c.flag(&v.Ephemeral)
		c.extensionFields()
	})
	c.extensionFields()
}

func (c *codec) round(r *Round) {
	c.roundRequest(&r.RoundRequest)
	u8(c, &r.State)
	u8(c, &r.ExitCode)
	uvarint(c, &r.Run)
	str(c, &r.Owner)
	str(c, &r.Via)
	varint(c, &r.StartedAt)
	varint(c, &r.EndedAt)
	str(c, &r.PreviousOwner)
	c.extensionFields()
}

// DecodeEvent decodes an event that the same build has encoded. The event shares memory with encoded.
func DecodeEvent(encoded string) (e Event) {
	c := newDecoder(encoded)
	c.event(&e)
	return e
}

func (c *codec) event(e *Event) {
	c.historyEvent(e)
	u8(c, &e.Space)
	str(c, &e.Name)
	str(c, &e.Lease)
	str(c, &e.Value)
	u8(c, &e.Reason)
	varint(c, &e.ExpiryDelay)
}

// historyEvent encodes or decodes the fields of an event that are retained in a resource's history.
func (c *codec) historyEvent(e *Event) {
	u8(c, &e.Kind)
	uvarint(c, &e.Token)
	str(c, &e.Owner)
	str(c, &e.Via)
	varint(c, &e.At)
	varint(c, &e.Wall)
	varint(c, &e.Waited)
	varint(c, &e.Held)
	varint(c, &e.SinceRenewal)
	str(c, &e.Message)
	uvarint(c, &e.Version)
	uvarint(c, &e.Size)
	c.extensionFields()
}
