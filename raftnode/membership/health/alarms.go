package health

import (
	"slices"

	"github.com/sidelock/sidelock/internal/alarm"
)

// currentAlarms returns the alarms of a running member. Those of any other member may be out of date.
func (m MemberStatus) currentAlarms() []alarm.Alarm {
	if m.Healthy || m.ConnectedToLeader {
		return m.Alarms
	}
	return nil
}

// alarmExplainsOutage reports whether an alarm of type t accounts for a member being unreachable or lagging.
func alarmExplainsOutage(t alarm.Type) bool {
	return t == alarm.DiskSlow || t == alarm.DiskStalled || t == alarm.DataDirMissing || t == alarm.CertificateExpired
}

// NotReadyReason is like the text of [Evaluate], but omits the alarms that do not explain an outage. The reason is served
// without authentication, and those alarms name credentials files and other details that a probe has no use for.
func NotReadyReason(in Input) string {
	in.Members = slices.Clone(in.Members)
	for i, m := range in.Members {
		in.Members[i].Alarms = slices.DeleteFunc(slices.Clone(m.Alarms), func(a alarm.Alarm) bool {
			return !alarmExplainsOutage(a.Type)
		})
	}
	report := Evaluate(in)
	return report.Text()
}

func alarmDegradesNode(t alarm.Type) bool { return !t.IsAdvisory() && !t.IsClusterWide() }

// describeAlarms returns the messages of a member's alarms whose type matches. Each starts with the member's name,
// unless it concerns the whole cluster.
func (m MemberStatus) describeAlarms(match func(alarm.Type) bool) (messages []string) {
	for _, a := range m.currentAlarms() {
		switch {
		case !match(a.Type):
		case a.Type.IsClusterWide():
			messages = append(messages, a.Message)
		default:
			messages = append(messages, m.Name+": "+a.Message)
		}
	}
	return messages
}

// describeAlarms returns the distinct messages of all members' alarms whose type matches.
func (s *memberSummary) describeAlarms(match func(alarm.Type) bool) (messages []string) {
	for _, m := range s.members {
		for _, message := range m.describeAlarms(match) {
			if !slices.Contains(messages, message) {
				messages = append(messages, message)
			}
		}
	}
	return messages
}

func (s *memberSummary) hasAlarm(match func(alarm.Type) bool) bool {
	return len(s.describeAlarms(match)) > 0
}
