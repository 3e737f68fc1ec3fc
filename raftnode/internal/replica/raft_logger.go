package replica

import (
	"context"
	"log/slog"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/sidelock/sidelock/internal/loglimit"
)

// raftLogger forwards hashicorp/raft's log messages to slog, lowering the severity of each by one level. raft logs
// errors for conditions that are routine for sidelock, such as an unreachable peer.
type raftLogger struct {
	logger  *slog.Logger
	limiter *loglimit.Limiter // raft repeats a message on every heartbeat to an unreachable peer
}

const logRepeatInterval = 10 * time.Second

func newRaftLogger(to *slog.Logger) hclog.Logger {
	l := hclog.NewInterceptLogger(&hclog.LoggerOptions{Level: hclog.Off})
	l.RegisterSink(&raftLogger{logger: to.With("component", "raft"), limiter: loglimit.New(1, logRepeatInterval)})
	return l
}

var raftLevels = map[hclog.Level]slog.Level{hclog.Info: slog.LevelDebug, hclog.Warn: slog.LevelInfo,
	hclog.Error: slog.LevelWarn}

// unreachablePeerMessages is the set of raft errors that report an unreachable peer. The leader logs that condition
// itself, with the peer's name.
var unreachablePeerMessages = map[string]bool{"failed to heartbeat to": true, "failed to appendEntries to": true,
	"failed to make requestVote RPC": true}

func (l *raftLogger) Accept(_ string, level hclog.Level, msg string, args ...any) {
	to, ok := raftLevels[level]
	if unreachablePeerMessages[msg] {
		to = slog.LevelInfo
	}
	if !ok {
		return
	}
	if to > slog.LevelDebug {
		if !l.limiter.Allow(msg) {
			return
		}
	}
	l.logger.Log(context.Background(), to, msg, args...)
}
