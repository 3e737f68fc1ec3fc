package linearizability

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sidelock/sidelock/api"
)

const ttl = time.Second

func acquire(lease string, token uint64) Operation {
	return Operation{Request: Request{Kind: Acquire, Lease: lease, TTL: ttl}, Response: Response{Token: token}}
}

func renew(lease string, token uint64) Operation {
	return Operation{Request: Request{Kind: Renew, Lease: lease, TTL: ttl}, Response: Response{Token: token}}
}

func release(lease string) Operation { return Operation{Request: Request{Kind: Release, Lease: lease}} }

func forceRelease(token uint64, immediate bool) Operation {
	return Operation{Request: Request{Kind: ForceRelease, Token: token, Immediate: immediate}}
}

func put(data string, version uint64) Operation {
	return Operation{Request: Request{Kind: Put, Data: data}, Response: Response{Version: version}}
}

func del() Operation { return Operation{Request: Request{Kind: Delete}} }

func get(data string, version uint64) Operation {
	return Operation{Request: Request{Kind: Get}, Response: Response{Data: data, Version: version}}
}

func getHolder(token uint64) Operation {
	return Operation{Request: Request{Kind: GetHolder}, Response: Response{Token: token}}
}

func getMissing() Operation { return get("", 0).fails(api.CodeNoValue) }

func (op Operation) withToken(token uint64) Operation   { op.Request.Token = token; return op }
func (op Operation) ifVersion(version uint64) Operation { op.Request.IfVersion = &version; return op }
func (op Operation) heldBy(token uint64) Operation      { op.Response.Token = token; return op }
func (op Operation) fails(code string) Operation        { op.Response.Code = code; return op }
func (op Operation) unknown() Operation                 { op.Response = Response{OutcomeUnknown: true}; return op }

// during sets the times of an operation, in milliseconds.
func (op Operation) during(sent, received time.Duration) Operation {
	op.Sent, op.Received = sent*time.Millisecond, received*time.Millisecond
	return op
}

// inOrder makes each operation without explicit times start after the previous one has finished.
func inOrder(ops ...Operation) []Operation {
	ops = slices.Clone(ops)
	var now time.Duration
	for i := range ops {
		if ops[i].Received == 0 {
			ops[i].Sent, ops[i].Received = now+time.Millisecond, now+2*time.Millisecond
		}
		now = ops[i].Received
	}
	return ops
}

// violation is a history with two endings. Checking the correct ending too shows that the history is
// rejected because of the wrong one, and not because of a mistake in the prefix.
type violation struct {
	prefix         []Operation
	correct, wrong Operation
}

func checkViolations(t *testing.T, cases map[string]violation) {
	t.Helper()
	for name, c := range cases {
		if err := Check(inOrder(append(c.prefix, c.correct)...), time.Minute); err != nil {
			t.Errorf("%s: history with last operation %s: %v", name, &c.correct, err)
		}
		if err := Check(inOrder(append(c.prefix, c.wrong)...), time.Minute); !errors.Is(err, ErrNotLinearizable) {
			t.Errorf("%s: history with last operation %s: got %v, want %v", name, &c.wrong, err, ErrNotLinearizable)
		}
	}
}

func TestCheck_StaleRead_IsRejected(t *testing.T) {
	checkViolations(t, map[string]violation{
		"overwritten value": {inOrder(put("x", 1), put("y", 2)), get("y", 2), get("x", 1)},
		"lost write":        {inOrder(put("x", 1)), get("x", 1), getMissing()},
		"wrong data":        {inOrder(put("x", 1)), get("x", 1), get("y", 1)},
		"wrong version":     {inOrder(put("x", 1), put("x", 2)), get("x", 2), get("x", 1)},
		"released holder":   {inOrder(put("x", 1), acquire("a", 2), release("a")), get("x", 1), get("x", 1).heldBy(2)},
		"missing holder":    {inOrder(put("x", 1), acquire("a", 2)), get("x", 1).heldBy(2), get("x", 1)},
		"missed forced release": {inOrder(put("x", 1), acquire("a", 2), forceRelease(2, false)),
			Operation{Request: Request{Kind: Get}, Response: Response{Data: "x", Version: 1, Token: 2, ForceReleased: true}},
			get("x", 1).heldBy(2)},
		"holder read misses a grant":          {inOrder(acquire("a", 1)), getHolder(1), getHolder(0)},
		"holder read misses a release":        {inOrder(acquire("a", 1), release("a")), getHolder(0), getHolder(1)},
		"holder read misses a forced release": {inOrder(acquire("a", 1), forceRelease(1, false)), getHolder(0), getHolder(1)},
		"holder read misses a successor":      {inOrder(acquire("a", 1), release("a"), acquire("b", 2)), getHolder(2), getHolder(1)},
		"older than an earlier read": {inOrder(put("x", 1), put("y", 2).during(10, 100), get("y", 2).during(20, 30)),
			get("y", 2), get("x", 1)},
	})
}

func TestCheck_WriteByFormerHolder_IsRejected(t *testing.T) {
	for name, prefix := range map[string][]Operation{
		"released":             inOrder(acquire("a", 1), release("a")),
		"force-released":       inOrder(acquire("a", 1), forceRelease(1, false)),
		"expired and replaced": inOrder(acquire("a", 1), acquire("b", 2).during(1100, 1101)),
		"expiry was reported":  inOrder(acquire("a", 1), renew("a", 0).fails(api.CodeLeaseEnded).during(1100, 1101)),
		"unknown successor":    inOrder(acquire("a", 1), release("a"), acquire("b", 0).unknown()),
	} {
		write, remove := put("x", 3).withToken(1), del().withToken(1)
		checkViolations(t, map[string]violation{
			name + ", put":    {prefix, write.fails(api.CodeStaleToken), write},
			name + ", delete": {prefix, remove.fails(api.CodeStaleToken), remove},
		})
	}
}

func TestCheck_TwoHolders_IsRejected(t *testing.T) {
	second, held := acquire("b", 2), acquire("b", 1).fails(api.CodeLockHeld)
	checkViolations(t, map[string]violation{
		"while held":         {inOrder(acquire("a", 1)), held, second},
		"concurrent grants":  {inOrder(acquire("a", 1).during(1, 10)), held.during(1, 10), second.during(1, 10)},
		"before the TTL":     {inOrder(acquire("a", 1).during(0, 1)), second.during(998, 1000), second.during(998, 999)},
		"after a renewal":    {inOrder(acquire("a", 1), renew("a", 1).during(500, 501)), second.during(1500, 1501), second.during(1400, 1401)},
		"forced, not free":   {inOrder(acquire("a", 1), forceRelease(1, false)), held, second},
		"release by another": {inOrder(acquire("a", 1), release("c")), held, second},
		"renewal by a former holder": {inOrder(acquire("a", 1), forceRelease(1, true), second),
			renew("a", 0).fails(api.CodeLeaseEnded), renew("a", 1)},
		"hidden by an unknown outcome": {inOrder(acquire("a", 1), acquire("c", 0).unknown()), held, second},
	})
}

func TestCheck_RepeatedVersionOrToken_IsRejected(t *testing.T) {
	checkViolations(t, map[string]violation{
		"same version":             {inOrder(put("x", 5)), put("y", 6), put("y", 5)},
		"smaller version":          {inOrder(put("x", 5)), put("y", 6), put("y", 4)},
		"version after a deletion": {inOrder(put("x", 5), del()), put("y", 7), put("y", 5)},
		"version seen by a read":   {inOrder(put("x", 5), put("y", 0).unknown()), get("y", 6), get("y", 5)},
		"same token":               {inOrder(acquire("a", 5), release("a")), acquire("b", 6), acquire("b", 5)},
	})
}

func TestCheck_ResurrectedValue_IsRejected(t *testing.T) {
	checkViolations(t, map[string]violation{
		"read after a deletion": {inOrder(put("x", 1), del()), getMissing(), get("x", 1)},
		"unknown write applied twice": {inOrder(put("x", 0).unknown(), get("x", 1), del()),
			getMissing(), get("x", 3)},
		"write with the deleted version": {inOrder(put("x", 1), del()),
			put("y", 0).ifVersion(1).fails(api.CodeVersionMismatch), put("y", 3).ifVersion(1)},
		"holder's write with the deleted version": {inOrder(acquire("a", 1), put("x", 2).withToken(1), del().withToken(1)),
			put("y", 3).withToken(1).ifVersion(2).fails(api.CodeVersionMismatch), put("y", 4).withToken(1).ifVersion(2)},
	})
}

func TestCheck_WriteWithoutToken_NeedsFreeLock(t *testing.T) {
	rejected := put("x", 0).fails(api.CodeTokenRequired)
	checkViolations(t, map[string]violation{
		"write while held":    {inOrder(acquire("a", 1)), rejected, put("x", 2)},
		"deletion while held": {inOrder(acquire("a", 1)), del().fails(api.CodeTokenRequired), del()},
		"rejected while free": {inOrder(acquire("a", 1), release("a")), put("x", 2), rejected},
	})
}

func TestCheck_WrongConditionResult_IsRejected(t *testing.T) {
	holding, stored := inOrder(acquire("a", 1)), inOrder(put("x", 1), put("y", 2))
	checkViolations(t, map[string]violation{
		"stale version accepted":   {stored, put("z", 2).ifVersion(1).fails(api.CodeVersionMismatch), put("z", 3).ifVersion(1)},
		"version 0 accepted":       {stored, put("z", 2).ifVersion(0).fails(api.CodeVersionMismatch), put("z", 3).ifVersion(0)},
		"current version rejected": {stored, put("z", 3).ifVersion(2), put("z", 2).ifVersion(2).fails(api.CodeVersionMismatch)},
		"current token rejected":   {holding, put("x", 2).withToken(1), put("x", 0).withToken(1).fails(api.CodeStaleToken)},
		"stale token forced":       {holding, forceRelease(7, true).fails(api.CodeStaleToken), forceRelease(7, true)},
		"current token not forced": {holding, forceRelease(1, true), forceRelease(1, true).fails(api.CodeStaleToken)},
		"free lock reported held":  {nil, acquire("a", 1), acquire("a", 1).fails(api.CodeLockHeld)},
		"unexpected error":         {holding, release("a"), release("a").fails("internal")},
	})
}

func TestCheck_UnknownOutcome_MayApplyLateOrNever(t *testing.T) {
	for name, ops := range map[string][]Operation{
		"never":       inOrder(put("x", 0).unknown(), getMissing()),
		"late":        inOrder(put("x", 0).unknown(), put("y", 1), get("y", 1), get("x", 2)),
		"grant":       inOrder(acquire("a", 0).unknown(), acquire("b", 1).fails(api.CodeLockHeld), put("x", 2).withToken(1)),
		"grant ended": inOrder(acquire("a", 0).unknown(), acquire("b", 1).fails(api.CodeLockHeld), acquire("c", 2)),
		"release":     inOrder(acquire("a", 1), release("a").unknown(), renew("a", 1), acquire("b", 2)),
	} {
		if err := Check(ops, time.Minute); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// A sidecar repeats an acquire whose result arrives after the TTL, and the client then gets lease_ended.
func TestCheck_AcquireFailsWithLeaseEnded_CountsAsGrant(t *testing.T) {
	late := acquire("a", 0).fails(api.CodeLeaseEnded).during(10, 1200)
	held := acquire("b", 1).fails(api.CodeLockHeld)
	checkViolations(t, map[string]violation{
		"lock was held until the TTL": {[]Operation{late, held.during(100, 101)},
			acquire("c", 2).during(1100, 1101), acquire("c", 2).during(900, 901)},
		"lock was never free": {inOrder(acquire("b", 1), renew("b", 1).during(900, 901)),
			held.during(10, 1200), late},
	})
}

// This test covers state.missingValueHasVersion.
func TestCheck_ConditionOnMissingValue_DependsOnToken(t *testing.T) {
	deleted := inOrder(acquire("a", 1), put("x", 2).withToken(1), del().withToken(1))
	released := append(slices.Clone(deleted), release("a"))
	regranted := append(slices.Clone(released), acquire("b", 4))
	create, changed := put("y", 5).ifVersion(0), put("y", 3).ifVersion(0).fails(api.CodeVersionMismatch)
	for name, c := range map[string]struct {
		prefix, ops []Operation
		want        error
	}{
		"token, version 0 succeeds":        {deleted, []Operation{create.withToken(1)}, ErrNotLinearizable},
		"token, version 0 fails":           {deleted, []Operation{changed.withToken(1)}, nil},
		"token, version of the deletion":   {deleted, []Operation{changed.withToken(1), create.withToken(1).ifVersion(3)}, nil},
		"token, deleted twice":             {deleted, []Operation{changed.withToken(1), del().withToken(1), create.withToken(1).ifVersion(4)}, nil},
		"token, another version":           {deleted, []Operation{changed.withToken(1), create.withToken(1).ifVersion(4)}, ErrNotLinearizable},
		"token, deletion before the grant": {regranted, []Operation{create.withToken(4).ifVersion(3)}, ErrNotLinearizable},
		"no token, version 0 succeeds":     {released, []Operation{create}, nil},
		"no token, version 0 fails":        {released, []Operation{changed}, ErrNotLinearizable},
	} {
		if err := Check(inOrder(slices.Concat(c.prefix, c.ops)...), time.Minute); !errors.Is(err, c.want) {
			t.Errorf("%s: got %v, want %v", name, err, c.want)
		}
	}
}

func TestCheck_SearchTimesOut_IsUndecided(t *testing.T) {
	// To reject the read, the search has to try every subset of the concurrent writes.
	var ops []Operation
	for i := range 40 {
		ops = append(ops, put(fmt.Sprint(i), 0).unknown())
	}
	if err := Check(inOrder(append(ops, get("never written", 1))...), 10*time.Millisecond); !errors.Is(err, ErrUndecided) {
		t.Errorf("got %v, want %v", err, ErrUndecided)
	}
}

func TestVisualize_StaleRead_ShowsOperations(t *testing.T) {
	path := filepath.Join(t.TempDir(), "history.html")
	if err := Visualize(inOrder(put("x", 1).ifVersion(0), getMissing()), time.Minute, path); err != nil {
		t.Fatal(err)
	}
	if page, err := os.ReadFile(path); err != nil || !strings.Contains(string(page), "put value=x version=0") {
		t.Errorf("the page does not show the write (error: %v)", err)
	}
}
