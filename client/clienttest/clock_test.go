package clienttest

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestIsFakeClock(t *testing.T) {
	if isFakeClock() {
		t.Error("the real clock was taken for a fake one")
	}
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(50 * 365 * 24 * time.Hour) // a test may move its clock past the real date
		if !isFakeClock() {
			t.Error("the fake clock was taken for the real one")
		}
	})
}
