package lease

import (
	"encoding/binary"
	"fmt"
	"slices"
)

// entryFormatVersion is the version of the entry format. New fields and operations do not change it.
const entryFormatVersion = 10

// AppendEntry appends the encoding of an entry to b.
func AppendEntry(b []byte, e *Entry) []byte {
	c := codec{out: AppendEntryHeader(b, e.Term, e.Now, e.WallMicros, len(e.Commands))}
	for i := range e.Commands {
		c.command(&e.Commands[i])
	}
	return c.out
}

// AppendEntryHeader appends the header of an entry with n commands to b. The caller must then append exactly n
// commands, each encoded by [AppendMessage]. This lets the caller build an entry from commands that are already
// encoded.
func AppendEntryHeader(b []byte, term uint64, now ClusterTime, wall int64, n int) []byte {
	c := codec{out: append(b, entryFormatVersion)}
	c.entryHeader(&Entry{Term: term, Now: now, WallMicros: wall})
	c.length(n)
	return c.out
}

func (c *codec) entryHeader(e *Entry) {
	codecUvarint(c, &e.Term)
	codecVarint(c, &e.Now)
	codecVarint(c, &e.WallMicros)
}

// DecodeEntry decodes an entry. It returns [ErrNewerVersion] for a format, an operation or a field that
// this build does not know, and [ErrCorrupt] for invalid data.
func DecodeEntry(b []byte) (Entry, error) {
	c := newDecoder(string(b))
	c.cloneStrings = true // so that a retained string does not pin the whole entry in memory
	var version uint8
	codecByte(&c, &version)
	if err := checkFormatVersion(version, entryFormatVersion); err != nil {
		c.fail(err)
	}
	var e Entry
	c.entryHeader(&e)
	codecList(&c, &e.Commands, func(m *Command) { c.command(m) })
	if err := c.finish("entry"); err != nil {
		return Entry{}, err
	}
	return e, nil
}

// command encodes or decodes the operation and command ID, a varint bitmap of the optional fields that are set, and
// the values of those fields. New fields must be added at the end.
func (c *codec) command(m *Command) {
	codecByte(c, &m.Op)
	codecUvarint(c, &m.Session)
	codecUvarint(c, &m.Seq)
	codecUvarint(c, &m.MinPendingSeq)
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
	value(m.FeatureLevel != 0, func() { c.featureLevel(&m.FeatureLevel) })
	value(m.Kind != 0, func() { codecByte(c, &m.Kind) })
	value(m.Name != "", func() { codecString(c, &m.Name) })
	value(m.Lease != "", func() { codecString(c, &m.Lease) })
	value(m.Owner != "", func() { codecString(c, &m.Owner) })
	value(m.TTL != 0, func() { codecVarint(c, &m.TTL) })
	value(m.HolderLimit != 0, func() { codecUvarint(c, &m.HolderLimit) })
	value(m.AcquireAttemptID != 0, func() { codecUvarint(c, &m.AcquireAttemptID) })
	value(m.SpecifiedFields != 0, func() { codecUvarint(c, &m.SpecifiedFields) })
	flag(&m.Wait)
	value(m.Token != 0, func() { codecUvarint(c, &m.Token) })
	value(m.ClaimValue != "", func() { codecString(c, &m.ClaimValue) })
	value(len(m.Renewals) > 0, func() { c.renewals(&m.Renewals) })
	value(m.APIKeyName != "", func() { codecString(c, &m.APIKeyName) })
	value(m.APIKeyQuota != 0, func() { codecUvarint(c, &m.APIKeyQuota) })
	value(m.Round != nil, func() { codecPointer(c, &m.Round, c.roundRequest) })
	value(len(m.Metadata) > 0, func() { c.metadata(&m.Metadata) })
	flag(&m.IsHold)
	flag(&m.GrantDelivered)
	flag(&m.SupersedesEarlierAttempts)
	value(m.AbandonedSeq != 0, func() { codecUvarint(c, &m.AbandonedSeq) })
	value(m.Message != "", func() { codecString(c, &m.Message) })
	flag(&m.FreeImmediately)
	flag(&m.JobNotStarted)
	value(m.NodeName != "", func() { codecString(c, &m.NodeName) })
	value(m.Settings != nil, func() { codecPointer(c, &m.Settings, c.settings) })
	value(len(m.ExtraNames) > 0, func() { c.names(&m.ExtraNames) })
	value(m.ExitCode != nil, func() { codecPointer(c, &m.ExitCode, func(code *uint8) { codecByte(c, code) }) })
	value(m.IfVersion != nil, func() { codecPointer(c, &m.IfVersion, func(v *ValueVersion) { codecUvarint(c, v) }) })
	value(m.NewLockValue != nil, func() { codecPointer(c, &m.NewLockValue, c.lockValueWrite) })
	value(m.IfIndex != nil, func() { codecPointer(c, &m.IfIndex, func(index *uint64) { codecUvarint(c, index) }) })
	flag(&m.ForceRelease)
	flag(&m.DeleteLockValue)
	flag(&m.ReclaimRevoked)
	value(m.LockDelay != 0, func() { codecVarint(c, &m.LockDelay) })
	value(m.SessionNonce != 0, func() { codecUvarint(c, &m.SessionNonce) })
	value(m.MinToken != 0, func() { codecUvarint(c, &m.MinToken) })
	value(m.TombstoneSalt != 0, func() { codecUvarint(c, &m.TombstoneSalt) })
	value(m.Prefix != "", func() { codecString(c, &m.Prefix) })
	value(m.Restore != nil, func() { codecPointer(c, &m.Restore, c.restoreRequest) })
	if !c.decoding {
		var buf [binary.MaxVarintLen64]byte
		c.out = slices.Insert(c.out, start, binary.AppendUvarint(buf[:0], set)...)
	} else if c.err == nil && (set >= bit || !m.Op.isSupported()) {
		c.fail(fmt.Errorf("command has an unknown operation or field (operation %d, field bitmap %#x): %w",
			m.Op, set, ErrNewerVersion))
	}
}

func (c *codec) names(v *[]string) { codecList(c, v, func(name *string) { codecString(c, name) }) }

func (c *codec) lockValueWrite(w *LockValueWrite) {
	codecString(c, &w.Data)
	codecUvarint(c, &w.Flags)
	c.boolean(&w.Ephemeral)
	c.extensionFields()
}

func (c *codec) roundRequest(q *RoundRequest) {
	codecString(c, &q.Name)
	codecUvarint(c, &q.MaxAttempts)
	codecVarint(c, &q.NextRunAtMicros)
	codecString(c, &q.Schedule)
	codecVarint(c, &q.ScheduledAtMicros)
	codecVarint(c, &q.StartDelay)
	codecString(c, &q.PreviousSchedule)
	codecVarint(c, &q.RetryWindow)
	c.boolean(&q.Rerun)
	c.extensionFields()
}

func (c *codec) renewals(v *[]Renewal) {
	codecList(c, v, func(r *Renewal) {
		codecByte(c, &r.Kind)
		codecString(c, &r.Name)
		c.names(&r.ExtraNames)
		codecString(c, &r.Lease)
		codecUvarint(c, &r.AcquireAttemptID)
		c.boolean(&r.IsHold)
		c.extensionFields()
	})
}

func (c *codec) settings(s *Settings) {
	codecVarint(c, &s.MinTTL)
	codecUvarint(c, &s.MaxLeases)
	codecUvarint(c, &s.MaxStateBytes)
	codecUvarint(c, &s.MaxWaiters)
	codecUvarint(c, &s.MaxIdleResources)
	codecUvarint(c, &s.MaxTombstones)
	c.extensionFields()
}

// Message is the set of types that [AppendMessage] and [DecodeMessage] accept: those that nodes send to each other, and
// Event.
type Message interface {
	*Command | *Result | *Query | *QueryResult | *Event
}

// AppendMessage appends the encoding of a message to b.
func AppendMessage[M Message](b []byte, m M) []byte {
	c := codec{out: b}
	c.message(m)
	return c.out
}

// DecodeMessage decodes a message. It returns an error if bytes are left over.
func DecodeMessage[M Message](b []byte, m M) error {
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
	codecString(c, &r.Code)
	codecUvarint(c, &r.Index)
	c.boolean(&r.Created)
	codecByte(c, &r.State)
	codecString(c, &r.Lease)
	codecString(c, &r.Owner)
	codecUvarint(c, &r.Token)
	codecUvarint(c, &r.HolderLimit)
	codecVarint(c, &r.TTL)
	codecVarint(c, &r.RemainingTTL)
	codecString(c, &r.ClaimValue)
	c.metadata(&r.Metadata)
	codecUvarint(c, &r.QueuePosition)
	c.boolean(&r.ExplicitLease)
	c.claimList(&r.Claims)
	codecByte(c, &r.EndReason)
	codecVarint(c, &r.EndedAgo)
	codecString(c, &r.Message)
	c.holders(&r.Holders)
	codecUvarint(c, &r.QueueLength)
	codecVarint(c, &r.RetryAfter)
	codecString(c, &r.InvalidParam)
	codecByte(c, &r.Detail)
	codecUvarint(c, &r.ExceededLimit)
	codecVarint(c, &r.MinTTL)
	codecUvarint(c, &r.UnavailableNameIndex)
	codecUvarint(c, &r.ValueVersion)
	c.boolean(&r.ValueDeleted)
	codecVarint(c, &r.MaxTimeUntilFree)
	codecUvarint(c, &r.RoundHistoriesForgotten)
	codecUvarint(c, &r.Session)
	codecOptional(c, &r.Settings, c.settings)
	codecVarint(c, &r.RemainingBeforeRenewal)
	codecList(c, &r.Renewals, func(k *RenewalResult) {
		codecString(c, &k.Code)
		codecByte(c, &k.State)
		codecUvarint(c, &k.Token)
		codecVarint(c, &k.RemainingTTL)
		codecUvarint(c, &k.QueuePosition)
		codecByte(c, &k.EndReason)
		codecString(c, &k.Message)
		codecString(c, &k.Owner)
		codecUvarint(c, &k.HolderLimit)
		c.extensionFields()
	})
	if c.extensionFields(r.ValueOutcome != RestoreAbsent || r.RoundsOutcome != RestoreAbsent) != 0 {
		codecByte(c, &r.ValueOutcome)
		codecByte(c, &r.RoundsOutcome)
	}
}

func (c *codec) claimList(v *[]Claim) {
	codecList(c, v, func(p *Claim) {
		codecByte(c, &p.Kind)
		codecString(c, &p.Name)
		codecByte(c, &p.State)
		codecUvarint(c, &p.Token)
		codecUvarint(c, &p.QueuePosition)
		c.extensionFields()
	})
}

func (c *codec) holders(v *[]Holder) {
	codecList(c, v, func(h *Holder) {
		codecString(c, &h.Owner)
		codecUvarint(c, &h.Token)
		codecUvarint(c, &h.HolderLimit)
		codecVarint(c, &h.HeldFor)
		codecVarint(c, &h.WaitedFor)
		codecVarint(c, &h.ExpiresIn)
		codecVarint(c, &h.LastRenewedAgo)
		codecVarint(c, &h.GrantedAtMicros)
		codecUvarint(c, &h.GrantIndex)
		codecString(c, &h.ViaNode)
		codecString(c, &h.ClaimValue)
		c.metadata(&h.Metadata)
		codecByte(c, &h.EndReason)
		c.extensionFields()
	})
}

func (c *codec) query(q *Query) {
	codecByte(c, &q.Type)
	codecByte(c, &q.Kind)
	codecString(c, &q.Name)
	codecString(c, &q.Lease)
	codecUvarint(c, &q.Token)
	codecString(c, &q.Prefix)
	codecString(c, &q.StartAfter)
	codecUvarint(c, &q.PageSize)
	c.boolean(&q.OnlyInUse)
	c.boolean(&q.OnlyWithRounds)
	c.boolean(&q.WithLockValues)
	c.boolean(&q.WithTaggedHolders)
	c.boolean(&q.ForBackup)
	c.extensionFields()
}

func (c *codec) queryResult(r *QueryResult) {
	codecString(c, &r.Code)
	codecUvarint(c, &r.Index)
	codecVarint(c, &r.Now)
	codecOptional(c, &r.Resource, c.resourceInfo)
	codecList(c, &r.Resources, c.resourceInfo)
	codecString(c, &r.NextPageCursor)
	codecOptional(c, &r.Lease, c.result)
	codecList(c, &r.History, c.event)
	codecList(c, &r.AbnormalEvents, c.event)
	codecUvarint(c, &r.ClaimCount)
	codecUvarint(c, &r.LockValuesChangeIndex)
	codecUvarint(c, &r.LastToken)
	c.extensionFields()
}

func (c *codec) resourceInfo(in *ResourceInfo) {
	codecByte(c, &in.Kind)
	codecString(c, &in.Name)
	codecUvarint(c, &in.Index)
	codecUvarint(c, &in.HolderLimit)
	c.holders(&in.Holders)
	c.holders(&in.Queue)
	codecUvarint(c, &in.HolderCount)
	codecUvarint(c, &in.QueueLength)
	codecOptional(c, &in.Round, c.round)
	codecOptional(c, &in.Backup, c.backupRecord)
	codecOptional(c, &in.LockValue, func(v *LockValue) {
		codecString(c, &v.Data)
		codecUvarint(c, &v.Size)
		codecUvarint(c, &v.Flags)
		codecUvarint(c, &v.Version)
		codecVarint(c, &v.WrittenAtMicros)
		codecUvarint(c, &v.CreateIndex)
		c.boolean(&v.Ephemeral)
		c.extensionFields()
	})
	c.extensionFields()
}

func (c *codec) round(r *Round) {
	c.roundRequest(&r.RoundRequest)
	codecByte(c, &r.State)
	codecByte(c, &r.ExitCode)
	codecUvarint(c, &r.Attempt)
	codecString(c, &r.Owner)
	codecString(c, &r.ViaNode)
	codecVarint(c, &r.StartedAt)
	codecVarint(c, &r.EndedAt)
	codecString(c, &r.PreviousOwner)
	codecVarint(c, &r.LastSuccessAt)
	codecVarint(c, &r.FailingSince)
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
	codecByte(c, &e.Kind)
	codecString(c, &e.Name)
	codecString(c, &e.Lease)
	codecString(c, &e.ClaimValue)
	codecByte(c, &e.EndReason)
	codecVarint(c, &e.ExpiryDelay)
}

// historyEvent encodes or decodes the fields of an event that are retained in a resource's history.
func (c *codec) historyEvent(e *Event) {
	codecByte(c, &e.Type)
	codecUvarint(c, &e.Token)
	codecString(c, &e.Owner)
	codecString(c, &e.ViaNode)
	codecVarint(c, &e.At)
	codecVarint(c, &e.WallMicros)
	codecVarint(c, &e.WaitedFor)
	codecVarint(c, &e.HeldFor)
	codecVarint(c, &e.LastRenewedAgo)
	codecString(c, &e.Message)
	codecUvarint(c, &e.LockValueVersion)
	codecUvarint(c, &e.LockValueSize)
	c.extensionFields()
}
