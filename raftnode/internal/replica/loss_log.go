package replica

import (
	"log/slog"
	"time"

	"github.com/sidelock/sidelock/internal/loglimit"
	"github.com/sidelock/sidelock/lease"
)

// maxLossLinesPerMinute applies to each kind and reason. A limit per name would not bound the log, because clients
// choose the names.
const maxLossLinesPerMinute = 60

// lossLog logs the grants that end in any way other than an ordinary release. The history also has them, but traffic on
// other names can evict the history of a free resource within minutes.
type lossLog struct {
	log     *slog.Logger
	limiter *loglimit.Limiter
}

func newLossLog(log *slog.Logger) *lossLog {
	return &lossLog{log: log, limiter: loglimit.New(maxLossLinesPerMinute, time.Minute)}
}

// record logs the end of a grant, or counts it if it exceeds the limit. It omits the lease ID, which is a secret.
func (l *lossLog) record(e *lease.Event, reason string) {
	kind := e.Kind.Singular()
	report := func(suppressed int) {
		l.log.Info("too many lost grants to log", "kind", kind, "reason", reason, "not_logged", suppressed)
	}
	if l.limiter.AllowOrReport(kind+" "+reason, report) {
		l.log.Info("grant lost", "kind", kind, "name", e.Name, "owner", e.Owner, "token", uint64(e.Token),
			"reason", reason, "via", e.ViaNode, "held", e.HeldFor.Round(time.Millisecond),
			"last_renewed_ago", e.LastRenewedAgo.Round(time.Millisecond))
	}
}

// flush logs the pending counts and stops their timers.
func (l *lossLog) flush() { l.limiter.Flush() }
