package config

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"
)

func TestMissingLoopbacks_OneIsBound_ReturnsOther(t *testing.T) {
	for addrs, want := range map[string]string{
		"127.0.0.1:1":                     "[[::1]:1]",
		"[::1]:1":                         "[127.0.0.1:1]",
		"0.0.0.0:1":                       "[[::1]:1]",
		"[::]:1":                          "[]",
		"127.0.0.1:1 [::1]:1":             "[]",
		"127.0.0.1:1 [::1]:2":             "[[::1]:1 127.0.0.1:2]",
		"127.0.0.1:1 10.0.0.1:1":          "[[::1]:1]",
		"127.0.0.2:1 10.0.0.1:1 [fe::]:1": "[]", // no client reaches these as localhost
	} {
		var list []netip.AddrPort
		for word := range strings.FieldsSeq(addrs) {
			list = append(list, netip.MustParseAddrPort(word))
		}
		if got := fmt.Sprint(MissingLoopbacks(list)); got != want {
			t.Errorf("%s: %s, want %s", addrs, got, want)
		}
	}
}
