// Package alarm tracks the lasting problems of a node. It is not intended for use by other modules, and any release
// may change it.
//
// A component that finds a problem which will not go away by itself raises an alarm in the node's [Set], and clears it
// when the problem is gone. Active alarms appear in `sidelock status` on every node, in GET /v1/cluster and in the
// metric sidelock_alarm. They never affect readiness or rolling updates, because a restart rarely helps, and a node
// with a broken credentials file would not start again.
package alarm

import (
	"cmp"
	"maps"
	"slices"
	"sync"
	"time"
)

// RecurrenceWindow is how long an alarm stays active after a failure, for failures that keep recurring until their
// cause is fixed. It is shorter than the delay of the SidelockAlarm alert, so an isolated failure does not fire the
// alert.
const RecurrenceWindow = time.Minute

// Alarm is an active problem.
type Alarm struct {
	Type Type `json:"type"`
	// Message describes the problem and its remedy. It is sent to all nodes, so it must not quote a secret. If the
	// problem explains an outage, it can also appear in the unauthenticated response of /readyz.
	Message string `json:"message"`
}

// Set holds at most one alarm of each type. The zero value is an empty set, and a nil *Set discards all alarms. All
// methods are safe for concurrent use.
type Set struct {
	mu     sync.Mutex
	checks map[Type]func() string
}

// Register makes check the source of the alarm t, replacing any earlier state. check returns the alarm's message, or ""
// if there is no problem. [Set.Active] calls it every time, so it must be fast and safe for concurrent use.
func (s *Set) Register(t Type, check func() string) {
	if s == nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.checks == nil {
		s.checks = map[Type]func() string{}
	}
	s.checks[t] = check
}

// Raise activates the alarm t until it is cleared.
func (s *Set) Raise(t Type, message string) { s.Register(t, func() string { return message }) }

// RaiseFor activates the alarm t until it is cleared or d has passed since the last call.
func (s *Set) RaiseFor(t Type, d time.Duration, message string) {
	deadline := time.Now().Add(d)
	s.Register(t, func() string {
		if time.Now().Before(deadline) {
			return message
		}
		return ""
	})
}

// Clear deactivates the alarm t, if it is active.
func (s *Set) Clear(t Type) { s.Raise(t, "") }

// ReportReload raises the alarm t if a reload of the credentials in files failed with err, and clears it if err is nil.
// stillInEffect names what the node continues to use, in the plural. The message omits err, which may quote the files.
func (s *Set) ReportReload(t Type, err error, files, stillInEffect string) {
	if err == nil {
		s.Clear(t)
		return
	}
	s.Raise(t, "failed to reload "+files+": "+stillInEffect+" remain in effect, and the node would fail to restart. "+
		"Fix the error that its log shows")
}

// Active returns the active alarms, sorted by type, or nil if there are none.
func (s *Set) Active() (alarms []Alarm) {
	if s == nil {
		return nil
	}
	s.mu.Lock()
	checks := maps.Clone(s.checks) // checks take other locks, whose holders may raise alarms
	s.mu.Unlock()
	for t, check := range checks {
		if message := check(); message != "" {
			alarms = append(alarms, Alarm{t, message})
		}
	}
	slices.SortFunc(alarms, func(a, b Alarm) int { return cmp.Compare(a.Type, b.Type) })
	return alarms
}

// Contains reports whether alarms includes one of type t.
func Contains(alarms []Alarm, t Type) bool {
	return slices.ContainsFunc(alarms, func(a Alarm) bool { return a.Type == t })
}
