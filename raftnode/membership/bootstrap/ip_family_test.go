package bootstrap

import (
	"strings"
	"testing"
)

func TestUnreachableFamilyHint_OneFamilyFails_GivesAdvice(t *testing.T) {
	for _, tc := range []struct {
		answers map[string]bool
		want    string
	}{
		{map[string]bool{"10.0.0.1:1": true, "10.0.0.2:1": true, "[fd00::1]:1": false, "[fd00::2]:1": false}, "no IPv6 address is reachable"},
		{map[string]bool{"10.0.0.1:1": false, "[fd00::1]:1": true, "web:1": false}, "no IPv4 address is reachable"},
		{map[string]bool{"10.0.0.1:1": true, "10.0.0.2:1": false, "[fd00::1]:1": false}, ""},
		{map[string]bool{"10.0.0.1:1": true, "[fd00::1]:1": true, "[fd00::2]:1": false}, ""},
		{map[string]bool{"10.0.0.1:1": false, "10.0.0.2:1": false}, ""},
		{map[string]bool{"10.0.0.1:1": true, "web:1": false}, ""},
	} {
		if got := UnreachableIPFamilyHint(tc.answers); got != tc.want && (tc.want == "" || !strings.HasPrefix(got, tc.want)) {
			t.Errorf("%v: %q, want %q", tc.answers, got, tc.want)
		}
	}
}

func TestAgreementBlocker_OneFamilyFails_ReportsItFirst(t *testing.T) {
	f := &observations{self: Status{ID: "a", ExpectedNodes: 2}, probes: map[string]probeResult{
		"10.0.0.1:1": {status: Status{ID: "a"}}, "[fd00::1]:1": {err: errNet},
	}}
	f.classifyProbeResults()
	if why := f.noAgreementReason(); !strings.HasPrefix(why, "not all candidates agree: no IPv6 address is reachable") {
		t.Error(why)
	}
}
