package replica

import (
	"testing"
	"time"
)

func TestQueue_SlowCommands_ShrinkBatches(t *testing.T) {
	q := NewQueue() // shared, so that each case starts with the limit of the previous one
	for _, tt := range []struct {
		name               string
		commit, perCommand time.Duration
		atLeast, atMost    int
	}{
		{"slow commands", time.Millisecond, 50 * time.Microsecond, 50, 113},
		{"ordinary commands", time.Millisecond, 4 * time.Microsecond, maxBatchCommands, maxBatchCommands},
		{"very slow commands", time.Millisecond, time.Millisecond, minBatchCommands, minBatchCommands},
		{"slow commands between regions", 80 * time.Millisecond, 50 * time.Microsecond, maxBatchCommands, maxBatchCommands},
	} {
		size := 0
		for range 40 {
			for q.len() < maxBatchCommands {
				q.Push(newTestProposal(1), QueueOptions{})
			}
			size = len(q.TakeBatch())
			q.adaptBatchLimit(tt.commit, time.Duration(size)*tt.perCommand)
		}
		if size < tt.atLeast || size > tt.atMost {
			t.Errorf("%s: got batches of %d, want %d to %d", tt.name, size, tt.atLeast, tt.atMost)
		}
	}
}
