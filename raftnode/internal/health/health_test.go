package health

import (
	"strings"
	"testing"
	"time"

	"github.com/sidelock/sidelock/internal/peer"
	"github.com/sidelock/sidelock/raftnode/internal/peers"
)

// members makes members from words: a name, v for voter, s for spare or a for agent, and what is
// special: ! unreachable, . stopped in order, % lost its data, ? needs an operator, ~ will soon, = hangs,
// ^ has a log that is behind, + is heard by others, | has a closed peer port, # refuses this sidecar, x and y have
// another secret, @ is in another group, $ had to stop.
func members(words ...string) (all []Member) {
	for _, w := range words {
		name, rest, _ := strings.Cut(w, ":")
		role := map[byte]peers.Role{'v': peers.Voter, 's': peers.Spare, 'a': peers.Agent}[rest[0]]
		m := Member{Sidecar: peers.Sidecar{Name: name, Release: "1.0.0", Role: role}, Healthy: true}
		for _, c := range rest[1:] {
			switch c {
			case '!':
				m.Healthy = false
			case '.':
				m.Healthy, m.Ended = false, true
			case '=':
				m.Healthy, m.Hangs = false, true
			case '|':
				m.Healthy, m.Connected = false, true
			case '^':
				m.Healthy, m.Connected, m.Verdict = false, true, peers.Behind
			case '+':
				m.Heard = true
			case '#':
				m.Healthy, m.Refusal = false, "it has another secret"
			case 'x', 'y':
				m.Healthy, m.Refusal, m.Issuer = false, "its certificate comes from another secret", string(c)
			case '@':
				m.Healthy, m.Refusal, m.OtherGroup = false, "it is of cluster b", true
			case '$':
				m.Healthy, m.Failure = false, "the disk is full"
			case '%':
				m.DataLost = true
			case '?':
				m.Trouble = "the disk is gone"
			case '~':
				m.Notice = "a certificate ends soon"
			}
		}
		all = append(all, m)
	}
	return all
}

// led returns a group that has a Raft leader, which this sidecar reaches.
func led(words ...string) Group {
	return Group{Leader: "n1", Reached: true, CaughtUp: true, Voters: 3, Founders: 1, Members: members(words...)}
}

func with(g Group, change func(*Group)) Group {
	change(&g)
	return g
}

var unled = func(g *Group) { g.Leader, g.Reached = "", false }

var cutOff = with(led("n1:v", "n2:v", "n3:v!"), func(g *Group) { g.Members[2].Via = "n2" })

var blocked = with(led("n1:v", "n2:v", "n3:v"), func(g *Group) {
	g.Members[2].Address = "10.0.0.3:5626"
	g.Members[0].Blocked = "10.0.0.3:5626"
	g.Members[1].Blocked = g.Members[0].Blocked
})

// rivals is a group of three in which two have met another group.
func rivals(size int) Group {
	g := led("n1:v", "n2:v", "n3:v")
	g.Members[0].Rival = peer.Rival{Cluster: "c2", Name: "x", Address: "x:1", Size: size}
	g.Members[2].Rival = peer.Rival{Cluster: "c2", Name: "y", Address: "y:1", Size: size}
	return g
}

// situations has what `sidelock status` says first in each of them.
var situations = []struct {
	name  string
	state State
	says  string
	group Group
}{
	{"all three voters answer", Healthy,
		"healthy: 3 voters; survives the loss of 1 voter", led("n1:v", "n2:v", "n3:v")},
	{"a group of one", Healthy,
		"healthy: a group of one, which shares locks with no other sidecar and survives no loss", led("n1:v")},
	{"two voters, and `--cluster-size` is at most 2", Healthy,
		"healthy: 2 voters; survives no loss", led("n1:v", "n2:v")},
	{"one of five voters is dead", Healthy,
		"healthy: 4 of 5 voters; survives the loss of 1 voter", led("n1:v", "n2:v", "n3:v", "n4:v", "n5:v!")},
	{"a spare or a voter of five was stopped in order", Healthy,
		"healthy: 3 voters; survives the loss of 1 voter", led("n1:v", "n2:v", "n3:v", "n4:s.")},
	{"a spare is dead", Healthy,
		"healthy: 3 voters, 0 of 1 spare; survives the loss of 1 voter", led("n1:v", "n2:v", "n3:v", "n4:s!")},
	{"a certificate ends within 14 days: a note names it", Healthy,
		"healthy: 3 voters; survives the loss of 1 voter", led("n1:v", "n2:v", "n3:v~")},
	{"a firewall blocks new connections to a sidecar: a note names it", Healthy,
		"healthy: 3 voters; survives the loss of 1 voter", blocked},
	{"one of three voters is dead", AtRisk,
		"at risk: if one more voter is lost, the group stops", led("n1:v", "n2:v", "n3:v!")},
	{"the link between a voter and the Raft leader is broken", AtRisk,
		"at risk: if one more voter is lost, the group stops", cutOff},
	{"a voter answers, and the log does not reach it", AtRisk,
		"at risk: if one more voter is lost, the group stops", led("n1:v", "n2:v", "n3:v^")},
	{"one of three voters lost its data", AtRisk,
		"at risk: if one more voter is lost, the group stops", led("n1:v", "n2:v", "n3:v!%")},
	{"a spare is about to replace a voter that was lost", AtRisk,
		"at risk: if one more voter is lost, the group stops", led("n1:v", "n2:v", "n3:s")},
	{"fewer voters than `--cluster-size` are left", AtRisk,
		"at risk: if one more voter is lost, the group stops",
		with(led("n1:v", "n2:v"), func(g *Group) { g.Founders = 3 })},
	{"a sidecar reports a problem, such as a deleted data directory", AtRisk,
		"at risk: locks are granted, and a sidecar needs an operator", led("n1:v", "n2:v", "n3:v%?")},
	{"a certificate has ended", AtRisk,
		"at risk: locks are granted, and a sidecar needs an operator", led("n1:v?", "n2:v?", "n3:v?")},
	{"the group has reached one of its limits", Full,
		"full: new locks are refused, and held ones can be renewed",
		with(led("n1:v", "n2:v", "n3:v!"), func(g *Group) { g.Full = "40000 leases" })},
	{"another group was met, for example of a sidecar that was installed anew without `--join`", AtRisk,
		"at risk: another group grants the same locks", rivals(1)},
	{"no majority answers", Stopped,
		"stopped: 1 of 3 voters can be reached, and 2 are needed", with(led("n1:v", "n2:v!", "n3:v!"), unled)},
	{"the log does not reach a majority", Stopped,
		"stopped: the log reaches 1 of 3 voters, and 2 are needed", led("n1:v", "n2:v^", "n3:v!")},
	{"secrets or certificates differ: the causes say whose", Stopped,
		"stopped: the other voters run, and refuse this sidecar", with(led("n1:v", "n2:v#", "n3:v#"), unled)},
	{"most voters belong to another group", Stopped,
		"stopped: n2 and n3 run in another group", with(led("n1:v", "n2:v@", "n3:v@"), unled)},
	{"most voters lost their data", Stopped,
		"stopped: n1 and n2 have lost their data, and with it the majority",
		with(led("n1:v!%", "n2:v!%", "n3:v"), unled)},
	{"an election runs", Stopped,
		"interrupted: the voters have no Raft leader", with(led("n1:v", "n2:v", "n3:v!"), unled)},
	{"the Raft leader cannot be reached from here", Stopped,
		"interrupted: this sidecar does not reach the Raft leader, n1",
		with(led("n1:v", "n2:v", "n3:v"), func(g *Group) { g.Reached = false })},
	{"log entries reach no majority, and this sidecar is the Raft leader", Stopped,
		"interrupted: this sidecar, the Raft leader, cannot write to the log of the group",
		with(led("n1:v", "n2:v", "n3:v"), func(g *Group) { g.Waits = time.Minute })},
	{"the Raft leader cannot serve, and is this sidecar", Stopped,
		"stopped: this sidecar was elected Raft leader and cannot serve: REASON",
		with(led("n1:v"), func(g *Group) { g.Unfit = "REASON" })},
	{"the group refuses this sidecar", Stopped,
		"stopped: the group refuses this sidecar: REASON",
		with(led("n1:v", "n2:v"), func(g *Group) { g.Refusal = "REASON" })},
	{"this sidecar has just started", Stopped,
		"starting: this sidecar has not caught up with its group yet",
		with(led("n1:v", "n2:v", "n3:v"), func(g *Group) { g.CaughtUp = false })},
	{"this sidecar has just started, and others have not answered yet", Stopped,
		"starting: 1 of 3 voters can be reached so far", with(led("n1:v", "n2:v!", "n3:v!"), func(g *Group) {
			unled(g)
			g.Fresh = true
		})},
	{"this sidecar knows no voter, because its group has no Raft leader", Stopped,
		"starting: this sidecar has found its group, and has not heard from a Raft leader yet", with(led("n4:a"), unled)},
	{"this sidecar has no group yet", Stopped,
		"starting: REASON", Group{Waiting: "REASON"}},
	{"this sidecar stops", Stopped,
		"stopping: this sidecar takes no new requests",
		with(led("n1:v", "n2:v", "n3:v"), func(g *Group) { g.Draining = true })},
}

func TestOf_EachSituation_SaysItInOneLine(t *testing.T) {
	for _, s := range situations {
		r := Of(s.group)
		if r.Says != s.says || r.State != s.state {
			t.Errorf("%s: %s, %q, want %s, %q", s.name, r.State, r.Says, s.state, s.says)
		}
		if r.Grants != (r.State == Healthy || r.State == AtRisk) {
			t.Errorf("%s: grants is %v in the state %s", s.name, r.Grants, r.State)
		}
	}
}

func TestOf_Causes_SayWhatToDo(t *testing.T) {
	for name, c := range map[string]struct {
		group         Group
		causes, notes []string
	}{
		"dead":          {led("n1:v", "n2:v", "n3:v!"), []string{"n3 is unreachable: check whether it runs"}, nil},
		"a broken link": {cutOff, []string{"n3 reaches the Raft leader only through n2: mend the network between n3 and n1"}, nil},
		"just started": {with(led("n1:v", "n2:v!", "n3:v!"), func(g *Group) {
			unled(g)
			g.Fresh = true
		}), nil, nil},
		"a link breaks again and again": {with(led("n1:v", "n2:v", "n3:v"), func(g *Group) { g.Members[2].Losses = 40 }),
			[]string{"n3 was lost 40 times within 15 minutes: mend the network between n3 and n1"}, nil},
		"several dead": {led("n1:v", "n2:v", "n3:v", "n4:v!", "n5:v!"),
			[]string{"n4 and n5 are unreachable: check whether they run"}, nil},
		"stopped in order":          {led("n1:v", "n2:v", "n3:v."), nil, []string{"n3 was stopped in order"}},
		"paused":                    {led("n1:v", "n2:v", "n3:v="), []string{"n3 takes connections and does not answer: it is paused"}, nil},
		"paused for this one alone": {led("n1:v", "n2:v", "n3:v=+"), []string{"n3 answers others, and not this sidecar: mend"}, nil},
		"log behind": {led("n1:v", "n2:v", "n3:v^"),
			[]string{"n3 responds but lags behind the log: wait if it has just started. Otherwise check its CPU, and the network between n3 and n1"}, nil},
		"disk hangs":    {led("n1:v", "n2:v", "n3:v^?"), []string{"n3: the disk is gone"}, nil},
		"dead, not ill": {led("n1:v", "n2:v", "n3:v!?"), []string{"n3 is unreachable"}, nil},
		"port closed": {led("n1:v", "n2:v", "n3:v|"),
			[]string{"n3 runs, and the Raft leader gets no answer at its peer port: wait if it has just"}, nil},
		"disk full": {led("n1:v", "n2:v", "n3:v$"), []string{"n3 had to stop: the disk is full"}, nil},
		"returned with another secret": {led("n1:v", "n2:v", "n3:v.#"),
			[]string{"n3 runs, and it and this sidecar refuse each other: it has another secret"}, nil},
		"one has another secret": {led("n1:v", "n2:v", "n3:vx"),
			[]string{"most voters have the secret or CA of this sidecar: copy it from here to n3", "n3 runs"}, nil},
		"this one has another secret": {with(led("n1:v", "n2:vx", "n3:vx"), unled),
			[]string{"n2 and n3 have the same secret or CA, and this sidecar another", "n2 runs", "n3 runs"}, nil},
		"three secrets": {with(led("n1:v", "n2:vx", "n3:vy"), unled),
			[]string{"not known here: which sidecar has the wrong secret or CA", "n2 runs", "n3 runs"}, nil},
		"one in another group": {led("n1:v", "n2:v", "n3:v@"),
			[]string{"n3 runs in another group: to join this one, stop that sidecar, move its data directory away"}, nil},
		"most in another group": {with(led("n1:v", "n2:v@", "n3:v@"), unled),
			[]string{"n2 and n3 run in another group: to join that one, stop this sidecar"}, nil},
		"a spare comes": {led("n1:v", "n2:v", "n3:s"), []string{"a spare becomes a voter in a few seconds: wait"}, nil},
		"voter gone": {with(led("n1:v", "n2:v"), func(g *Group) { g.Founders = 3 }),
			[]string{"the group has 2 voters, and had 3: start the missing sidecars"}, nil},
		"data lost": {led("n1:v", "n2:v", "n3:v!%"), []string{"n3 has lost its data"}, nil},
		"data of most lost": {with(led("n1:v!%", "n2:v!%", "n3:v"), func(g *Group) { unled(g); g.DataDir = "/data" }),
			[]string{"is the data disk mounted on n1 and n2? If not: stop the sidecar there",
				"only if the disks are destroyed: `sidelock recover` continues with the data of n3: (1) stop all sidecars; " +
					"(2) compare the data that is left with `sidelock recover --show --data-dir /data`"}, nil},
		"deleted while it runs": {led("n1:v", "n2:v%?", "n3:v%?"), []string{"n2: the disk is gone", "n3: the disk is gone"}, nil},
		"deleted, then ended":   {led("n1:v", "n2:v", "n3:v.%?"), []string{"n3 has lost its data"}, nil},
		"dead spare":            {led("n1:v", "n2:v", "n3:v", "n4:s!"), []string{"n4 is unreachable: check whether it runs"}, nil},
		"a certificate ends":    {led("n1:v~"), nil, []string{"n1: a certificate ends soon"}},
		"a closed port": {blocked, nil, []string{"n3 takes no new connections from n1 and n2: open port 5626 in its firewall, " +
			"correct --peer-advertise there, or restart it if it has a new address"}},
		"just formed": {with(led("n1:v", "n2:v", "n3:v"), func(g *Group) { g.Founders, g.Age = 3, 40*time.Second }), nil,
			[]string{"this group was formed 40s ago, and knows no older locks"}},
		"just formed, and a voter is dead": {with(led("n1:v", "n2:v", "n3:v!"), func(g *Group) { g.Founders, g.Age = 3, 40*time.Second }),
			[]string{"n3 is unreachable"}, nil},
		"just formed, and a spare is dead": {with(led("n1:v", "n2:v", "n3:v", "n4:s!"), func(g *Group) { g.Founders, g.Age = 3, 40*time.Second }),
			[]string{"n4 is unreachable"}, nil},
		"formed long ago": {with(led("n1:v", "n2:v", "n3:v"), func(g *Group) { g.Founders, g.Age = 3, newFor }), nil, nil},
		"two voters":      {led("n1:v", "n2:v"), nil, []string{"if one of the two voters is lost, the group stops"}},
		"full": {with(led("n1:v", "n2:v", "n3:v!"), func(g *Group) { g.Full = "40000 leases" }),
			[]string{"the group has its limit of 40000 leases: `sidelock locks` shows who holds many", "n3 is unreachable"}, nil},
		"a smaller group": {rivals(1), []string{"x at x:1 is in another group. Give up the smaller one, that of x: stop"}, nil},
		"a greater group": {rivals(5), []string{"x at x:1 is in another group. Give up the smaller one, that of n1, n2 and n3: stop"}, nil},
		"a member that runs there": {with(rivals(1), func(g *Group) {
			g.Members = append(g.Members, members("x:s@")...)
			g.Members[3].Address = "x:1"
		}), []string{"x at x:1 is in another group."}, nil},
		"an equal group": {rivals(3), []string{"x at x:1 is in another group. Give up the one with fewer locks (`sidelock locks`): stop"}, nil},
		"upgraded today": {with(led("n1:v"), func(g *Group) { g.Upgrade = "feature level 1" }), nil, []string{"feature level 1"}},
	} {
		t.Run(name, func(t *testing.T) {
			r := Of(c.group)
			for _, list := range []struct {
				what      string
				got, want []string
			}{{"causes", r.Causes, c.causes}, {"notes", r.Notes, c.notes}} {
				if len(list.got) != len(list.want) {
					t.Fatalf("%s: %q, want %q", list.what, list.got, list.want)
				}
				for i, want := range list.want {
					if !strings.HasPrefix(list.got[i], want) {
						t.Errorf("%s: %q, want %q", list.what, list.got, list.want)
					}
				}
			}
		})
	}
}
