package keys

import "testing"

func TestKey_AllowsPrefix_RequiresEveryName(t *testing.T) {
	key := &Key{prefixes: []string{"web"}}
	for prefix, want := range map[string]bool{"web.": true, "web:a": true, "web/": true, "web": false, "we": false, "web-": false} {
		if got := key.AllowsPrefix(prefix); got != want {
			t.Errorf("%q: got %v, want %v", prefix, got, want)
		}
	}
}
