package clientconn

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestCancelWhen_PollsUntilConditionHolds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		calls := 0
		ctx, cancel := cancelWhen(t.Context(), time.Second, func() bool {
			calls++
			return calls == 3
		})
		defer cancel()
		<-ctx.Done()
		time.Sleep(time.Minute)
		if calls != 3 {
			t.Errorf("polled %d times, want 3", calls)
		}
	})
}
