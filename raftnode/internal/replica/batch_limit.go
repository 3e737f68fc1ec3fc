package replica

import "time"

const (
	minBatchCommands = 32                   // the lowest limit on the number of commands in one log entry
	slowApplyTime    = 5 * time.Millisecond // an entry that is applied faster never lowers that limit
)

// adaptBatchLimit shrinks later batches if an entry took longer to apply than to commit, and otherwise lets them grow.
//
// Some commands cost many times as much as others. Full batches of those would make other callers wait long for their
// turn. They would also keep the leader's state machine busy without a break, so that a follower with slightly less CPU
// time could never catch up (issue 66).
func (q *Queue) adaptBatchLimit(commitTime, applyTime time.Duration) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if applyTime > max(commitTime, slowApplyTime) {
		q.batchLimit = max(q.batchLimit/2, minBatchCommands)
	} else {
		q.batchLimit = min(q.batchLimit+q.batchLimit/8, maxBatchCommands)
	}
}
