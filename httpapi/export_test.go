package httpapi

import (
	"os"
	"regexp"
	"slices"

	"github.com/sidelock/sidelock/internal/budget"
	"github.com/sidelock/sidelock/lease"
)

// Routes exposes the route table to tests.
var Routes = routes

// NopRecorder lets a test implement only some methods of [Recorder].
var NopRecorder Recorder = nopRecorder{}

// ExhaustBudgets makes another caller take all of the named budgets.
func (a *API) ExhaustBudgets(names ...string) {
	for _, b := range a.admission.Budgets() {
		if slices.Contains(names, b.Name()) {
			b.ForceReserve("other", b.Limit())
		}
	}
}

// FillRunQueue takes the caller's share of the slots for yielding the processor.
func (a *API) FillRunQueue(c budget.Caller) *budget.Reservation {
	all := a.admission.Budgets()
	b := all[slices.IndexFunc(all, func(b *budget.Budget) bool { return b.Name() == "run_queue" })]
	return b.ForceReserve(c, b.Limit()*3/4)
}

var codeOf = regexp.MustCompile(`(?m)^\t\w+ +(?:lease\.)?Code += "(\w+)"`)

// CodesIn lists the codes that a source file declares.
func CodesIn(file string) (codes []lease.Code) {
	source, err := os.ReadFile(file)
	if err != nil {
		panic(err)
	}
	for _, code := range codeOf.FindAllSubmatch(source, -1) {
		codes = append(codes, lease.Code(code[1]))
	}
	return codes
}

// The files that declare the error codes of the state machine and of replication.
const (
	LeaseCodes   = "../lease/types.go"
	ReplicaCodes = "../raftnode/internal/replica/errors.go"
)

// PipelineStats returns three counts of pipelined requests: those that are running, those that are waiting for a lock,
// and those that hold a lock.
func (a *API) PipelineStats() (running, waiting, held int) {
	b := a.admission
	return b.PipelineRunning.Used(), b.PipelineWaiting.Used(), b.PipelineHolds.Used()
}
