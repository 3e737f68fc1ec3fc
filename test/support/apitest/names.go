package apitest

import "strings"

// UnusualNames lists valid names that a URL parser, a proxy, a shell or a list separator could turn into other names.
var UnusualNames = []string{
	"a//b", "a/hold", "a/history", "/b", "a/", "a/../b", "./a", "...", "a,b", "a%2Fb", "a%2Fhold", "100%", "a+b", "a b",
	" a ", "a?b", "a#b", "a;b", "a&b=c", `a\b`, `"a"`, "it's $(true)", "<b>", "-x", "*", "caf\u00e9", "cafe\u0301", "🔒",
	"https://example.com/feed?page=2", strings.Repeat("€", 85),
}
