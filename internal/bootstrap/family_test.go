package bootstrap

import (
	"strings"
	"testing"
)

func TestSilentFamily_OneFamilyFails_SaysWhatToDo(t *testing.T) {
	for _, tc := range []struct {
		answers map[string]bool
		want    string
	}{
		{map[string]bool{"10.0.0.1:1": true, "10.0.0.2:1": true, "[fd00::1]:1": false, "[fd00::2]:1": false}, "no IPv6 address answers"},
		{map[string]bool{"10.0.0.1:1": false, "[fd00::1]:1": true, "web:1": false}, "no IPv4 address answers"},
		{map[string]bool{"10.0.0.1:1": true, "10.0.0.2:1": false, "[fd00::1]:1": false}, ""},
		{map[string]bool{"10.0.0.1:1": true, "[fd00::1]:1": true, "[fd00::2]:1": false}, ""},
		{map[string]bool{"10.0.0.1:1": false, "10.0.0.2:1": false}, ""},
		{map[string]bool{"10.0.0.1:1": true, "web:1": false}, ""},
	} {
		if got := SilentFamily(tc.answers); got != tc.want && (tc.want == "" || !strings.HasPrefix(got, tc.want)) {
			t.Errorf("%v: %q, want %q", tc.answers, got, tc.want)
		}
	}
}

func TestObstacle_OneFamilyFails_NamesItFirst(t *testing.T) {
	f := &findings{self: Status{ID: "a", ClusterSize: 2}, seen: map[string]answer{
		"10.0.0.1:1": {status: Status{ID: "a"}}, "[fd00::1]:1": {err: errNet},
	}}
	f.gather()
	if why := f.obstacle(); !strings.HasPrefix(why, "not all candidates agree: no IPv6 address answers") {
		t.Error(why)
	}
}
