package cli

import (
	"testing"
	"time"

	"github.com/sidelock/sidelock/api"
)

func TestShow_ReleaseWithLossReason_IsShownAsLost(t *testing.T) {
	e := api.HistoryEvent{Event: "released", Token: 7, LossReason: "max_hold_exceeded"}
	mustContain(t, eventDetail(e, time.Time{}), "max_hold_exceeded")
	if rows := timelineRows([]api.HistoryEvent{e}); len(rows) != 1 || rows[0].endMark != "?" {
		t.Errorf("timeline = %+v, want one lost grant", rows)
	}
}
