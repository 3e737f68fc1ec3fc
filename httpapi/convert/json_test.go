package convert

import (
	"encoding/json"
	"testing"
	"unicode/utf8"

	"github.com/sidelock/sidelock/api"
	"github.com/sidelock/sidelock/lease"
)

func FuzzEncode_AnyText_IsValidJSON(f *testing.F) {
	for _, s := range []string{"", "web-0", `"`, `\`, "a\nb", "\x00", "\x1b[31m", "\x7f", "é", "\u2028", "\xff",
		"</script>"} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, s string) {
		var e Buffer
		e.Encode(api.Standby{Owner: s, Metadata: Metadata([]lease.MetadataPair{{Key: s, Value: s}, {Key: s + "\xff"}})})
		var got api.Standby
		if err := json.Unmarshal(e.Data, &got); err != nil {
			t.Fatalf("%v: %s", err, e.Data)
		}
		if utf8.ValidString(s) && (got.Owner != s || got.Metadata[s] != s) {
			t.Fatalf("%q became %s", s, e.Data)
		}
	})
}
