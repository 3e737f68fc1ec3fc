package alarm

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

func TestSet_AlarmsEndWithTheirCause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var s Set
		want := func(alarms ...Alarm) {
			t.Helper()
			if got := s.Active(); !slices.Equal(got, alarms) {
				t.Errorf("got alarms %v, want %v", got, alarms)
			}
		}
		checked := "full"
		s.Register(ValuesFull, func() string { return checked })
		s.Raise(DiskStalled, "stalled")
		s.RaiseFor(LogLinesDropped, time.Minute, "first")
		time.Sleep(40 * time.Second)
		s.RaiseFor(LogLinesDropped, time.Minute, "second")
		time.Sleep(40 * time.Second)
		want(Alarm{DiskStalled, "stalled"}, Alarm{LogLinesDropped, "second"}, Alarm{ValuesFull, "full"})
		time.Sleep(20 * time.Second)
		want(Alarm{DiskStalled, "stalled"}, Alarm{ValuesFull, "full"})
		s.Clear(DiskStalled)
		checked = ""
		want()
	})
}
