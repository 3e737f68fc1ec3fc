package httpapi

import (
	"strings"
	"testing"
)

func TestRoutes_EachDeclaresItsCost(t *testing.T) {
	for _, r := range routes {
		keepsLock := strings.HasSuffix(r.operationID, "_renew") || strings.HasSuffix(r.operationID, "_release")
		switch {
		case r.cost == 0:
			t.Errorf("%s %s declares no cost", r.method, r.path)
		case keepsLock && !(&request{route: &r}).isEssential():
			t.Errorf("%s %s can be rejected under overload", r.method, r.path)
		}
	}
}
