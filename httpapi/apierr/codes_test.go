package apierr

import "testing"

func TestErrorCodes_HaveHints(t *testing.T) {
	for code, info := range errorCodeTable {
		if info.status != 400 && info.hint == "" {
			t.Errorf("%s does not say what to do", code)
		}
	}
}
