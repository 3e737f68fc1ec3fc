package httpapi_test

import (
	"fmt"
	"net/http/httptest"
	"testing"
	"testing/synctest"

	"github.com/sidelock/sidelock/httpapi"
	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode/events"
)

func TestEventStream_StalledInFullState_RetainsOnlyItsFrame(t *testing.T) {
	const streams = 40
	var metadata []lease.MetadataPair
	for i := range lease.MaxMetadataPairs {
		metadata = append(metadata, lease.MetadataPair{Key: fmt.Sprintf("%02d", i)})
	}
	state := events.Delivery{Snapshot: snapshotWithLocks(t, 1000, metadata...)}
	synctest.Test(t, func(t *testing.T) {
		handler := httpapi.New(httpapi.Config{Node: nodeWithDeliveries(state)}).Handler()
		before := heapInUse()
		for range streams {
			w := writeObserver{httptest.NewRecorder(), func(size int) {
				if size > 0 {
					<-t.Context().Done()
				}
			}}
			go handler.ServeHTTP(w, formRequest("GET", "/v1/events", "").WithContext(t.Context()))
		}
		synctest.Wait()
		if each := (heapInUse() - before) / streams; each > 160<<10 {
			t.Errorf("each stream retains %d KiB, far more than its frame", each>>10)
		}
	})
}
