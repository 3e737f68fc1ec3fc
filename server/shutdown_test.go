package server

import (
	"testing"
	"time"

	"github.com/sidelock/sidelock/raftnode"
	"github.com/sidelock/sidelock/server/config"
)

func TestDrainTimeout_GroupOfOne_IsZeroUnlessSet(t *testing.T) {
	const given = 25 * time.Second
	for _, c := range []struct {
		members int
		set     bool
		want    time.Duration
	}{{1, false, 0}, {1, true, given}, {3, false, given}, {3, true, given}} {
		if got := drainTimeout(c.members, config.Serve{DrainTimeout: given, DrainAlone: c.set}); got != c.want {
			t.Errorf("%d members, set %t: %s, want %s", c.members, c.set, got, c.want)
		}
	}
}

func TestMajoritySilence_VotersGone_CountsFromTheLossOfTheMajority(t *testing.T) {
	voter := raftnode.Sidecar{Role: raftnode.Voter}
	self := raftnode.Member{Sidecar: voter, Healthy: true}
	silent := func(d time.Duration) raftnode.Member { return raftnode.Member{Sidecar: voter, LastContact: d} }
	ended := silent(time.Second)
	ended.Ended = true
	spare := raftnode.Member{Sidecar: raftnode.Sidecar{Role: raftnode.Spare}, LastContact: time.Hour}
	for name, c := range map[string]struct {
		members []raftnode.Member
		gone    bool
	}{
		"a majority answers":   {[]raftnode.Member{self, self, silent(time.Hour), spare}, false},
		"lost just now":        {[]raftnode.Member{self, silent(time.Second), silent(time.Hour)}, false},
		"lost long ago":        {[]raftnode.Member{self, silent(time.Minute), silent(time.Hour)}, true},
		"never heard of":       {[]raftnode.Member{self, silent(-1), silent(-1)}, true},
		"stopped in order now": {[]raftnode.Member{self, ended, ended}, true},
		"one stopped in order": {[]raftnode.Member{self, self, ended}, false},
	} {
		if got := majoritySilence(c.members); (got >= majorityWithin) != c.gone {
			t.Errorf("%s: silent for %s", name, got)
		}
	}
}
