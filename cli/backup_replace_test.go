package cli

import (
	"bytes"
	"strings"
	"testing"
	"time"

	"github.com/sidelock/sidelock/api"
	"github.com/sidelock/sidelock/client/admin"
)

// wantReplaceable checks that next may replace a file with previous if refusal is empty, and else that it is refused
// with that text.
func wantReplaceable(t *testing.T, previous, next admin.Backup, refusal string) {
	t.Helper()
	var file bytes.Buffer
	if _, err := previous.WriteTo(&file); err != nil {
		t.Fatal(err)
	}
	err := checkReplaceable(writeConfigFile(t, file.String()), &next)
	if (err == nil) != (refusal == "") || err != nil && !strings.Contains(err.Error(), refusal) {
		t.Errorf("got the error %v, want %q", err, refusal)
	}
}

func TestCheckReplaceable_ComparesValuesAndOrigin(t *testing.T) {
	value := func(name, data string, version uint64) api.BackupRecord {
		return api.BackupRecord{Name: name, Value: &api.BackupValue{Data: []byte(data), Version: version}}
	}
	of := func(records ...api.BackupRecord) admin.Backup { return admin.Backup{Records: records} }
	a, b := value("a", "1", 5), value("b", "4200", 7)
	job := api.BackupRecord{Name: "b", Rounds: &api.BackupRounds{}}
	stale := new(api.Milliseconds(0))
	for name, c := range map[string]struct {
		previous, next admin.Backup
		refusal        string
	}{
		"unchanged":                         {of(a, b), of(a, b), ""},
		"written":                           {of(a, b), of(a, value("b", "1", 8)), ""},
		"deleted":                           {of(a, b), of(b), ""},
		"all names replaced":                {of(a), of(b), ""},
		"only the rounds remain":            {of(b), of(job), ""},
		"only the value remains":            {of(job), of(b), ""},
		"lower version":                     {of(a, b), of(a, value("b", "1", 6)), "a newer value of b (version 7, not 6)"},
		"lower version, and more":           {of(b), of(a, value("b", "1", 6)), "a newer value of b"},
		"same data, as a restore leaves it": {of(b), of(value("b", "4200", 6)), ""},
		"empty":                             {of(a), of(), "holds 1 value and the rounds of 0 jobs, and the new backup is empty"},
		"empty after a job":                 {of(job), of(), "the new backup is empty"},
		"still empty":                       {of(), of(), ""},
		"no longer empty":                   {of(), of(a), ""},
		"other cluster":                     {admin.Backup{ClusterID: "old"}, admin.Backup{ClusterID: "new"}, "another cluster, old"},
		"higher counter":                    {admin.Backup{LastToken: 7}, admin.Backup{LastToken: 8}, ""},
		"lower counter":                     {admin.Backup{LastToken: 8}, admin.Backup{LastToken: 7}, "a later fencing token"},
		"stale":                             {of(), admin.Backup{Staleness: stale}, "the new one is stale"},
		"stale and partial":                 {admin.Backup{Prefix: "a"}, admin.Backup{Prefix: "a", Staleness: stale}, "the new one is stale"},
		"still stale":                       {admin.Backup{Staleness: stale}, admin.Backup{Staleness: stale}, ""},
		"no longer stale":                   {admin.Backup{Staleness: stale}, of(), ""},
	} {
		t.Run(name, func(t *testing.T) { wantReplaceable(t, c.previous, c.next, c.refusal) })
	}
}

func TestCheckReplaceable_NeedsSameOrWiderScope(t *testing.T) {
	scope := func(prefix string, keyPrefixes ...string) admin.Backup {
		return admin.Backup{Prefix: prefix, KeyPrefixes: keyPrefixes}
	}
	const refused = "and the new backup covers only"
	for name, c := range map[string]struct {
		previous, next admin.Backup
		refusal        string
	}{
		"same prefix":      {scope("web"), scope("web"), ""},
		"wider prefix":     {scope("web"), scope("w"), ""},
		"prefix dropped":   {scope("web"), scope(""), ""},
		"prefix added":     {scope(""), scope("web"), "covers all names, and the new backup covers only the names that start with web"},
		"narrower prefix":  {scope("web"), scope("web."), refused},
		"different prefix": {scope("web"), scope("db"), refused},

		"same key":                 {scope("", "db", "web"), scope("", "web", "db"), ""},
		"key gains a prefix":       {scope("", "web"), scope("", "db", "web"), ""},
		"key gets a parent prefix": {scope("", "web.eu"), scope("", "web"), ""},
		"key gets all names":       {scope("", "web"), scope(""), ""},
		"key becomes limited":      {scope(""), scope("", "web"), "only the names under the API key's prefixes web"},
		"key loses a prefix":       {scope("", "db", "web"), scope("", "web"), refused},
		"key gets a child prefix":  {scope("", "web"), scope("", "web.eu"), refused},
		"key gets a shorter word":  {scope("", "web"), scope("", "w"), refused},

		"key loses an unused prefix":  {scope("web", "db", "web"), scope("web", "web"), ""},
		"prefix covers the key":       {scope("", "web"), scope("web"), ""},
		"key covers the prefix":       {scope("web."), scope("", "web"), ""},
		"key misses web-7":            {scope("web"), scope("", "web"), refused},
		"prefix misses web/7":         {scope("", "web"), scope("web.", "web"), refused},
		"narrower prefix under a key": {scope("web.e", "web"), scope("web.eu", "web"), refused},
	} {
		t.Run(name, func(t *testing.T) { wantReplaceable(t, c.previous, c.next, c.refusal) })
	}
}

func TestCheckReplaceable_RefusesOlderRound(t *testing.T) {
	round := func(name, state string, attempt int, startedAt int64) admin.Backup {
		latest := api.BackupRound{Name: name, State: state, Attempt: attempt, StartedAt: time.Unix(startedAt, 0)}
		return admin.Backup{Records: []api.BackupRecord{{Name: "job", Rounds: &api.BackupRounds{Latest: latest}}}}
	}
	done, failed := round("tue", "done", 1, 20), round("tue", "failed", 2, 20)
	const refused = "a newer round of job"
	for name, c := range map[string]struct {
		previous, next admin.Backup
		refusal        string
	}{
		"unchanged, or the next is running":    {done, done, ""},
		"still failed":                         {failed, failed, ""},
		"next round":                           {done, round("wed", "failed", 1, 30), ""},
		"next attempt":                         {failed, round("tue", "lost", 3, 21), ""},
		"next attempt by a slower clock":       {failed, round("tue", "failed", 3, 19), ""},
		"moved by a new schedule":              {done, round("mon", "done", 1, 20), ""},
		"forgotten and run again":              {done, round("tue", "failed", 1, 21), ""},
		"forgotten, then an earlier name":      {done, round("mon", "done", 1, 21), ""},
		"done earlier, as a restore leaves it": {done, round("tue", "done", 1, 19), ""},
		"previous round":                       {done, round("mon", "done", 1, 10), "a newer round of job (tue, done at attempt 1, not mon, done at attempt 1)"},
		"previous attempt":                     {failed, round("tue", "failed", 1, 19), refused},
		"rolled back while running":            {done, round("tue", "lost", 1, 20), refused},
	} {
		t.Run(name, func(t *testing.T) { wantReplaceable(t, c.previous, c.next, c.refusal) })
	}
}
