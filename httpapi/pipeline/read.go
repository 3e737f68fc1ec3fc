package pipeline

import (
	"context"
	"net/http"
	"sync"

	"github.com/sidelock/sidelock/api"
	"github.com/sidelock/sidelock/httpapi/admission"
	"github.com/sidelock/sidelock/httpapi/apierr"
	"github.com/sidelock/sidelock/httpapi/bind"
	"github.com/sidelock/sidelock/httpapi/service"
	"github.com/sidelock/sidelock/lease"
)

// Reads have pipelines of their own, because they would endanger holds in two ways. A client that crashes with an unread
// response resets its connection, which releases no locks. And a client that is slow to receive large responses may have
// to be disconnected.

// MaxRunningReads is the number of requests that one read pipeline may have in progress.
const MaxRunningReads = 128

// ReadLineSchema describes the parameters that the operations of a read pipeline accept.
var ReadLineSchema = bind.SchemaFor[struct {
	ID   uint64             `param:"id"`
	Op   string             `param:"op"`
	Kind lease.ResourceKind `param:"kind"`
	Name string             `param:"name"`
}]()

var readProtocol = &protocol{
	operations: map[string]*operation{
		"get": {
			group:       groupRead,
			operationID: "lock_get",
			electionID:  "election_get",
			params:      LineSchema.Subset(ReadLineSchema.Names()...),
			start:       (*pipeline).startGet,
			respond:     (*pipeline).respondToGet,
		},
		"keepalive": operations["keepalive"],
	},
	unknownOpDetail: "op must be get or keepalive; send other operations to /v1/pipeline",
	admit:           (*pipeline).admitRead,
}

// ServeReads is like [Server.Serve] for a read pipeline. The caller's key must have the read verb.
func (s *Server) ServeReads(connCtx context.Context, caller service.Caller, conn Conn) {
	s.serve(connCtx, caller, conn, readProtocol)
}

// admitRead charges a line of a read pipeline like a GET request, so that it takes nothing from the budgets of pipelined
// commands. It blocks while the pipeline has too many requests in progress.
func (p *pipeline) admitRead(pr *request, _ operationGroup) *apierr.Problem {
	pr.Ticket = new(p.Admission.NewTicket(p.caller.Ticket.Caller(), admission.CostRequest))
	prob := pr.Ticket.Throttle(p.ctx)
	if prob == nil {
		prob = pr.Ticket.Admit(p.ctx, true, nil)
	}
	limit := MaxRunningReads
	if prob != nil {
		p.Recorder.RecordPipelineRejection()
		limit = 1 // no request slot covers the memory of a rejection
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	for p.runningByGroup[groupRead] >= limit && !p.rejectsNewRequests {
		p.slotFreed.Wait()
	}
	p.runningByGroup[groupRead]++
	pr.group = groupRead
	pr.running = true
	return prob
}

func (p *pipeline) startGet(pr *request) *apierr.Problem {
	p.readWorkers.run(p.ctx, func() {
		pr.problem = p.get(pr)
		p.enqueueCompleted(pr)
	})
	return nil
}

// workerPool reuses goroutines, because growing a new stack takes a tenth of the CPU time of a read. It has about as many
// as were ever busy at the same time. The zero value is ready to use.
type workerPool struct {
	once  sync.Once
	tasks chan func()
}

// run passes task to an idle worker. If there is none, it starts one, which remains available until ctx is done.
func (w *workerPool) run(ctx context.Context, task func()) {
	w.once.Do(func() { w.tasks = make(chan func()) })
	select {
	case w.tasks <- task:
	default:
		go w.work(ctx, task)
	}
}

func (w *workerPool) work(ctx context.Context, task func()) {
	for {
		task()
		select {
		case task = <-w.tasks:
		case <-ctx.Done():
			return
		}
	}
}

// get runs a read and encodes its response immediately, so that a slow client cannot occupy the budget for reads.
func (p *pipeline) get(pr *request) (prob *apierr.Problem) {
	in := service.GetRequest{Name: pr.line.Name}
	out := api.PipelineGetResponse{ID: pr.line.ID, Status: http.StatusOK}
	if pr.line.Kind == lease.KindElection {
		out.Election, prob = p.Service.GetElection(p.ctx, &pr.Call, &in)
	} else {
		out.Lock, prob = p.Service.GetLock(p.ctx, &pr.Call, &in)
	}
	if prob == nil {
		pr.encodedResponse.Encode(&out)
	}
	if memory := pr.Ticket.ChargeResponse(len(pr.encodedResponse.Data)); memory != nil {
		pr.Ticket.AllowEviction(memory, p.conn.Disconnect)
		pr.responseMemory = memory
	}
	return prob
}

func (p *pipeline) respondToGet(pr *request) {
	p.responseBuf.Data = append(p.responseBuf.Data, pr.encodedResponse.Data...)
	pr.encodedResponse.Data = nil // only one copy is charged
	p.recordSuccess(pr)
}
