package lease

import (
	"strconv"
	"testing"
	"time"
)

func TestHistory_ManyValueChanges_KeepsLosses(t *testing.T) {
	r := newFixture(t)
	r.wantHeld(r.do(campaign("mail", "a")))
	r.advance(time.Minute)
	r.wantHeld(r.do(campaign("mail", "b")))
	r.want(r.do(release("mail", "b", election, func(c *Release) { c.LossReason = LossDeadline })), OK)
	r.wantHeld(r.do(campaign("mail", "c")))
	for i := range 2 * HistoryLength {
		r.want(r.do(renew("mail", "c", election, newValue(strconv.Itoa(i)))), OK)
	}
	events := r.s.Query(Query{Type: QueryHistory, Kind: KindElection, Name: "mail"}).AbnormalEvents
	if len(events) != 2 || events[0].Type != EventExpired || events[1].LossReason != LossDeadline {
		t.Errorf("abnormal events = %+v, want the losses of a and b", events)
	}
}
