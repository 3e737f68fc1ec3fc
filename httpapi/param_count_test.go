package httpapi_test

import (
	"fmt"
	"net/http"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/sidelock/sidelock/lease"
)

func TestParams_TooMany_AreRejected(t *testing.T) {
	metadata := func(count int) string {
		var form strings.Builder
		for i := range count {
			fmt.Fprintf(&form, "metadata.%d=v&", i)
		}
		return form.String()
	}
	namesLimit := regexp.MustCompile(`\b(64|128)\b`)
	synctest.Test(t, func(t *testing.T) {
		s := newSharedSidecar(t, newFakeNode(), 0)
		s.wantServedAtOnce(victimKey, formRequest("POST", "/v1/locks/team-a", metadata(lease.MaxMetadataPairs)))
		for name, r := range map[string]*http.Request{
			"metadata": formRequest("POST", "/v1/locks/team-a", metadata(lease.MaxMetadataPairs+1)),
			"form":     formRequest("POST", "/v1/locks/team-a", strings.Repeat("a&", 200)),
		} {
			if w := s.do(greedyKey, r); w.Code != http.StatusBadRequest || !namesLimit.Match(w.Body.Bytes()) {
				t.Errorf("%s: got status %d and %s, want 400 and the limit", name, w.Code, w.Body)
			}
		}
	})
}
