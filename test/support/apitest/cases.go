package apitest

import (
	"fmt"
	"strings"
)

// Secret is the lease ID of the cases. It must not appear in any error but outcome_unknown.
const Secret = "Zm9yYmlkZGVuLXNlY3JldC1sZWFzZQ"

const (
	formHeader = "Content-Type: application/x-www-form-urlencoded"
	jsonHeader = "Content-Type: application/json"
	lockPath   = "/v1/locks/bad-input"
	campPath   = "/v1/elections/bad-input"
	holderPath = lockPath + "/holders/5"
)

func form(method, path, body string, headers ...string) string {
	return request(method, path, body, append(headers, formHeader)...)
}
func jsonBody(method, path, body string) string { return request(method, path, body, jsonHeader) }
func get(target string, headers ...string) string {
	return request("GET", target, "", headers...)
}

// refused returns a request that gets status 400.
func refused(name, raw, code string) Case { return Case{Name: name, Raw: raw, Status: 400, Code: code} }

// Cases returns the table. None of them leaves anything behind that a later case could see, but a
// few grants of locks of their own.
func Cases() []Case {
	var all []Case
	for _, group := range [][]Case{
		names(), durations(), numbers(), texts(), leases(), metadata(), places(), values(), jsonSyntax(), jsonTypes(), querySyntax(),
		bodies(), hosts(), origins(), paths(), holds(), streams(), rawHTTP(), consul(), accepted(),
	} {
		all = append(all, group...)
	}
	return all
}

func names() []Case {
	var cases []Case
	for what, escaped := range map[string]string{
		"NUL": "a%00b", "only NUL": "%00", "space": "a%20b", "slash": "a%2Fb", "newline": "a%0A", "dot first": ".a",
		"dash first": "-a",
		"parent":     "..", "escaped parent": "%2e%2e", "invalid UTF-8": "%ff%fe", "letter beyond ASCII": "caf%C3%A9",
		"plus": "a+b", "at": "a@b",
		"129 characters": strings.Repeat("a", 129), "percent": "a%25", "question mark": "a%3Fb",
		"right-to-left": "a%E2%80%AEb", "brackets": "a[0]",
	} {
		cases = append(cases, refused("name with "+what, get("/v1/locks/"+escaped), "invalid_name"))
	}
	return append(cases,
		refused("name in an acquire", form("POST", "/v1/locks/a%00b", "ttl=15s"), "invalid_name"),
		refused("name in a renewal", form("PUT", "/v1/locks/-a", "lease="+Secret), "invalid_name"),
		refused("name in a release", form("DELETE", "/v1/locks/-a", "lease="+Secret), "invalid_name"),
		refused("name in a campaign", form("POST", "/v1/elections/_a", "ttl=15s"), "invalid_name"),
		refused("name of an election", get("/v1/elections/a%00b"), "invalid_name"),
		refused("name of a lease", get("/v1/leases/short"), "invalid_lease"),
		refused("name of a lease with NUL", request("PUT", "/v1/leases/"+Secret+"%00", ""), "invalid_lease"),
		refused("name of a lease with a slash", request("DELETE", "/v1/leases/"+Secret+"%2F", ""), "invalid_lease"),
	)
}

func durations() []Case {
	var cases []Case
	for _, bad := range []string{
		"15", "-5s", "-1ns", "0", "0s", "999ms", "24h1s", "1000000h", "9223372036854775808ns", "99999999999999999999s", "NaN",
		"inf", "1e3s",
		"", "+15s", "15+s", "s", "15 s", "15S", "fifteen", "1d", "0x10s", "15s;", "١٥s", "1m-30s", "15s%00",
	} {
		code := "invalid_ttl"
		if strings.HasSuffix(bad, ";") {
			code = "invalid_request" // a semicolon is refused before anybody looks at values
		}
		cases = append(cases, refused("ttl is "+bad, form("POST", lockPath, "ttl="+bad), code))
	}
	for _, bad := range []string{"5", "-1s", "24h0m1s", "forever", "", "1.5", "null"} {
		cases = append(cases, refused("wait is "+bad, form("POST", lockPath, "wait="+bad), "invalid_wait"))
	}
	return append(cases,
		refused("ttl of a lease", form("POST", "/v1/leases", "ttl=1"), "invalid_ttl"),
		refused("ttl of a campaign", form("POST", campPath, "ttl=25h"), "invalid_ttl"),
		refused("ttl in the query string", request("POST", lockPath+"?ttl=-5s", ""), "invalid_ttl"),
		refused("ttl is a number in JSON", jsonBody("POST", lockPath, `{"ttl":15}`), "invalid_ttl"),
		refused("wait is a number in JSON", jsonBody("POST", lockPath, `{"wait":0}`), "invalid_wait"),
		refused("ttl is negative in JSON", jsonBody("POST", lockPath, `{"ttl":"-15s"}`), "invalid_ttl"),
	)
}

func numbers() []Case {
	var cases []Case
	for _, bad := range []string{"0", "-1", "10001", "1.0", "1e2", "01", "+1", " 1", "", "one", "0x1",
		"18446744073709551617", "4294967297"} {
		cases = append(cases, refused("limit is "+bad, form("POST", lockPath, "limit="+strings.ReplaceAll(bad, "+", "%2B")), "invalid_limit"))
	}
	for _, bad := range []string{"round=", "round=a%0Ab", "round=" + strings.Repeat("x", 129), "attempts=2", "next=24h",
		"round=x&next=5", "round=x&next=-1s", "round=x&attempts=0", "round=x&attempts=101", "round=x&limit=2", "round=x&mode=shared"} {
		cases = append(cases, refused("round: "+bad, form("POST", lockPath, bad), "invalid_round"))
	}
	for _, bad := range []string{"exit=-1", "exit=256", "exit=x", "exit=0&unused=true"} {
		cases = append(cases, refused("round: "+bad, form("DELETE", lockPath, bad+"&lease="+Secret), "invalid_round"))
	}
	for _, bad := range []string{"0", "-1", "9007199254740992", "1.5", "1e3", "x", "", "99999999999999999999"} {
		cases = append(cases, refused("token is "+bad, form("DELETE", lockPath, "token="+bad+"&lease="+Secret), "invalid_token"))
	}
	for _, bad := range []string{"0", "1001", "-5", "all", ""} {
		cases = append(cases, refused("page size is "+bad, get("/v1/locks?page_size="+bad), "invalid_request"))
	}
	return append(cases,
		refused("limit and mode", form("POST", lockPath, "limit=1&mode=exclusive"), "invalid_limit"),
		refused("page size of an election list", get("/v1/elections?page_size=1001"), "invalid_request"),
		refused("token of a holder", get(holderPath+"x"), "invalid_token"),
		refused("token of a forced release", form("DELETE", lockPath+"/holders/0", "reason=x"), "invalid_token"),
		refused("quorum is yes", get("/readyz?quorum=yes"), "invalid_request"),
		refused("quorum is empty", get("/readyz?quorum="), "invalid_request"),
	)
}

// values are the calls about the value of a lock.
func values() []Case {
	const path = "/v1/values/bad-input"
	large := strings.Repeat("x", 32<<10+1)
	var cases []Case
	for what, c := range map[string]struct{ body, code string }{
		"nothing to write": {"token=5", "invalid_value"}, "text and base64": {"value=x&value_base64=eA", "invalid_value"},
		"no base64": {"value_base64=!", "invalid_value"}, "half a byte": {"value_base64=A", "invalid_value"},
		"32 KiB and one": {"value=" + large, "invalid_value"}, "invalid UTF-8": {"value=%ff", "invalid_request"},
		"token is 0": {"value=x&token=0", "invalid_token"}, "version is negative": {"value=x&version=-1", "invalid_request"},
		"version beyond 2^53": {"value=x&version=9007199254740992", "invalid_request"},
		"a lease":             {"value=x&lease=" + Secret, "invalid_request"},
	} {
		cases = append(cases, refused("value: "+what, form("PUT", path, c.body), c.code))
	}
	return append(cases,
		refused("value: a number in JSON", jsonBody("PUT", path, `{"value":4}`), "invalid_value"),
		Case{Name: "value: body over its limit", Raw: request("PUT", path, "value=x", formHeader, "Content-Length: 200705"),
			Status: 413, Code: "body_too_large"},
		refused("value: name", form("PUT", "/v1/values/a%2Fb", "value=x"), "invalid_name"),
		refused("value: wait without version", get(path+"?wait=30s"), "invalid_request"),
		refused("value: index", get(path+"?index=5"), "invalid_request"),
		refused("value: deletion with a value", form("DELETE", path, "value=x"), "invalid_request"),
		refused("value: page size", get("/v1/values?page_size=0"), "invalid_request"),
		Case{Name: "value: none", Raw: get("/v1/values/bad-input-none"), Status: 404, Code: "no_value"},
	)
}

func texts() []Case {
	var cases []Case
	for what, escaped := range map[string]string{
		"empty": "", "NUL": "web%00", "newline": "web%0A0", "escape": "%1B[31m", "DEL": "web%7F",
		"257 bytes":                strings.Repeat("o", 257),
		"129 letters of two bytes": strings.Repeat("%C3%A9", 129), "bidi override": "a%E2%80%AEb",
		"line separator": "a%E2%80%A8b", "C1 control": "a%C2%85",
	} {
		cases = append(cases, refused("owner: "+what, form("POST", lockPath, "owner="+escaped), "invalid_owner"))
	}
	for _, bad := range []string{"", "Shared", "share", "exclusive+", "1"} {
		cases = append(cases, refused("mode is "+bad, form("POST", lockPath, "mode="+bad), "invalid_mode"))
	}
	for _, bad := range []string{"", "Local", "stale", "eventual"} {
		cases = append(cases, refused("consistency is "+bad, get(lockPath+"?consistency="+bad), "invalid_consistency"))
	}
	return append(cases,
		refused("consistency of a lease", get("/v1/leases/"+Secret+"?consistency=no"), "invalid_consistency"),
		refused("consistency of the cluster", get("/v1/cluster?consistency=linearizable"), "invalid_consistency"),
		refused("value of 1025 bytes", form("POST", campPath, "value="+strings.Repeat("v", 1025)), "invalid_value"),
		refused("value with a control character", form("POST", campPath, "value=a%07"), "invalid_value"),
		refused("value of a renewal", form("PUT", campPath, "lease="+Secret+"&value=%00"), "invalid_value"),
		refused("prefix with a star", get("/v1/locks?prefix=a*"), "invalid_name"),
		refused("prefix too long", get("/v1/locks?prefix="+strings.Repeat("a", 129)), "invalid_name"),
		refused("after with NUL", get("/v1/elections?after=%00"), "invalid_name"),
		refused("reason is empty", form("DELETE", holderPath, "reason="), "invalid_reason"),
		refused("reason is too long", form("DELETE", holderPath, "reason="+strings.Repeat("r", 257)), "invalid_reason"),
		refused("immediate is maybe", form("DELETE", holderPath, "reason=x&immediate=maybe"), "invalid_request"),
		refused("unused is maybe", form("DELETE", lockPath, "unused=maybe"), "invalid_request"),
		refused("unused forced release", form("DELETE", holderPath, "reason=x&unused=true"), "invalid_request"),
	)
}

func leases() []Case {
	var cases []Case
	for what, id := range map[string]string{
		"empty": "", "21 characters": strings.Repeat("a", 21), "65 characters": strings.Repeat("a", 65), "dot": Secret + ".",
		"NUL":   Secret + "%00",
		"space": Secret + "+", "beyond ASCII": Secret + "%C3%A9", "newline": Secret + "%0A",
	} {
		cases = append(cases, refused("lease: "+what, form("POST", lockPath, "lease="+id), "invalid_lease"))
	}
	return append(cases,
		refused("lease missing in a renewal", request("PUT", lockPath, ""), "invalid_lease"),
		refused("lease missing in a release", request("DELETE", lockPath, ""), "invalid_lease"),
		refused("lease missing, token alone", form("DELETE", lockPath, "token=5"), "invalid_lease"),
		refused("lease missing in a candidacy", request("PUT", campPath, ""), "invalid_lease"),
		refused("lease missing in resigning", request("DELETE", campPath, ""), "invalid_lease"),
		refused("lease header is short", request("PUT", lockPath, "", "Sidelock-Lease: abc"), "invalid_lease"),
		refused("lease header is empty", request("PUT", lockPath, "", "Sidelock-Lease:"), "invalid_lease"),
		refused("lease in header and query", request("PUT", lockPath+"?lease="+Secret, "", "Sidelock-Lease: "+Secret), "invalid_request"),
		refused("lease in header and body", request("PUT", lockPath, "lease="+Secret, formHeader, "Sidelock-Lease: "+Secret), "invalid_request"),
		refused("lease in header and JSON", request("PUT", lockPath, `{"lease":"`+Secret+`"}`, jsonHeader, "Sidelock-Lease: "+Secret), "invalid_request"),
		refused("lease header twice", request("PUT", lockPath, "", "Sidelock-Lease: "+Secret, "Sidelock-Lease: "+Secret), "invalid_request"),
		refused("lease header where none is taken", get(lockPath, "Sidelock-Lease: "+Secret), "invalid_request"),
		refused("lease given to its own path", form("PUT", "/v1/leases/"+Secret, "lease="+Secret), "invalid_request"),
		refused("lease and reason", form("DELETE", lockPath, "reason=why&lease="+Secret), "invalid_request"),
	)
}

func metadata() []Case {
	big := fmt.Sprintf("metadata.k=%s", strings.Repeat("m", 4096))
	return []Case{
		refused("metadata without key", form("POST", lockPath, "metadata=x"), "invalid_metadata"),
		refused("metadata with an empty key", form("POST", lockPath, "metadata.=x"), "invalid_metadata"),
		refused("metadata key twice", form("POST", lockPath, "metadata.a=1&metadata.a=2"), "invalid_request"),
		refused("metadata key in query and body", form("POST", lockPath+"?metadata.a=1", "metadata.a=2"), "invalid_request"),
		refused("metadata key in query and JSON", jsonBody("POST", lockPath+"?metadata.a=1", `{"metadata":{"a":"2"}}`), "invalid_request"),
		refused("metadata of 4097 bytes", form("POST", lockPath, big), "invalid_metadata"),
		refused("metadata with a control character", form("POST", lockPath, "metadata.a=%01"), "invalid_metadata"),
		refused("metadata key with NUL", form("POST", lockPath, "metadata.%00=x"), "invalid_metadata"),
		refused("metadata is a string in JSON", jsonBody("POST", lockPath, `{"metadata":"x"}`), "invalid_metadata"),
		refused("metadata is an array", jsonBody("POST", lockPath, `{"metadata":[]}`), "invalid_metadata"),
		refused("metadata is null", jsonBody("POST", lockPath, `{"metadata":null}`), "invalid_request"),
		refused("metadata of numbers", jsonBody("POST", lockPath, `{"metadata":{"a":1}}`), "invalid_metadata"),
		refused("metadata of objects", jsonBody("POST", lockPath, `{"metadata":{"a":{}}}`), "invalid_metadata"),
		refused("metadata of nulls", jsonBody("POST", lockPath, `{"metadata":{"a":null}}`), "invalid_request"),
		refused("metadata key twice in JSON", jsonBody("POST", lockPath, `{"metadata":{"a":"1","a":"1"}}`), "invalid_request"),
		refused("metadata twice in JSON", jsonBody("POST", lockPath, `{"metadata":{"a":"1"},"metadata":{"b":"1"}}`), "invalid_request"),
		refused("metadata with a dot in JSON", jsonBody("POST", lockPath, `{"metadata.a":"1"}`), "invalid_request"),
		refused("metadata where none is taken", form("PUT", lockPath, "metadata.a=1&lease="+Secret), "invalid_request"),
	}
}

// places are parameters where they do not belong, twice, or misspelt.
func places() []Case {
	bad := func(name, raw string) Case { return refused(name, raw, "invalid_request") }
	return []Case{
		bad("unknown in the form", form("POST", lockPath, "tll=15s")),
		bad("unknown in the query", request("POST", lockPath+"?tll=15s", "")),
		bad("unknown in JSON", jsonBody("POST", lockPath, `{"tll":"15s"}`)),
		bad("wrong case in the form", form("POST", lockPath, "TTL=15s")),
		bad("wrong case in the query", get(lockPath+"?Consistency=local")),
		bad("wrong case in JSON", jsonBody("POST", lockPath, `{"Ttl":"15s"}`)),
		bad("hyphen for underscore", form("POST", lockPath, "max-leases=1")),
		bad("camel case", jsonBody("POST", lockPath, `{"maxLeases":1}`)),
		bad("brackets", form("POST", lockPath, "ttl[]=15s")),
		bad("empty name", form("POST", lockPath, "=15s")),
		bad("empty name in JSON", jsonBody("POST", lockPath, `{"":"15s"}`)),
		bad("twice in the form", form("POST", lockPath, "ttl=15s&ttl=15s")),
		bad("twice in the query", request("POST", lockPath+"?ttl=15s&ttl=20s", "")),
		bad("twice in JSON", jsonBody("POST", lockPath, `{"ttl":"15s","ttl":"15s"}`)),
		bad("twice in JSON, once escaped", jsonBody("POST", lockPath, `{"ttl":"15s","\u0074tl":"15s"}`)),
		bad("query and form", form("POST", lockPath+"?ttl=15s", "ttl=15s")),
		bad("query and JSON", jsonBody("POST", lockPath+"?ttl=15s", `{"ttl":"15s"}`)),
		bad("limit twice", form("POST", lockPath+"?limit=1", "limit=1")),
		bad("ttl in a renewal", form("PUT", lockPath, "ttl=15s&lease="+Secret)),
		bad("value of a lock", form("POST", lockPath, "value=x")),
		bad("limit of an election", form("POST", campPath, "limit=2")),
		bad("wait of a campaign", form("POST", campPath, "wait=5s")),
		bad("consistency of an acquire", form("POST", lockPath, "consistency=local")),
		bad("wait of a read", get(lockPath+"?wait=5s")),
		bad("token of a lock", get(lockPath+"?token=5")),
		bad("token and reason of a release", form("DELETE", lockPath, "token=5&reason=stuck")),
		bad("owner in a read", get(lockPath+"?owner=me")),
		bad("unknown in a body of a read", request("GET", lockPath, "verbose=1", formHeader)),
		bad("unknown in a list", get("/v1/locks?sort=desc")),
		bad("unknown of the cluster", get("/v1/cluster?verbose=1")),
		bad("unknown of readyz", get("/readyz?verbose=1")),
		bad("prototype", jsonBody("POST", lockPath, `{"__proto__":{}}`)),
		bad("name in the body", jsonBody("POST", lockPath, `{"name":"bad-input"}`)),
	}
}

func jsonSyntax() []Case {
	var cases []Case
	for what, body := range map[string]string{
		"trailing garbage": `{"ttl":"15s"}x`, "trailing object": `{"ttl":"15s"}{}`, "trailing comma": `{"ttl":"15s",}`,
		"trailing bracket":    `{"ttl":"15s"}}`,
		"two values in lines": "{\"ttl\":\"15s\"}\n{\"wait\":\"1s\"}", "cut in a string": `{"ttl":"15`,
		"cut after a key": `{"ttl":`, "cut in an object": `{"ttl":"15s"`,
		"an array": `[{"ttl":"15s"}]`, "a string": `"ttl=15s"`, "a number": `15`, "null": `null`, "true": `true`,
		"white space": "  \n", "single quotes": `{'ttl':'15s'}`,
		"no quotes": `{ttl:"15s"}`, "a comment": `{"ttl":"15s"/*why*/}`, "a byte order mark": "\xef\xbb\xbf{}",
		"a form": `ttl=15s`, "NaN": `{"limit":NaN}`,
		"a raw newline in a string": "{\"owner\":\"a\nb\"}", "a raw NUL": "{\"owner\":\"a\x00\"}",
		"a bad escape": `{"owner":"\x41"}`, "half a surrogate": `{"owner":"\ud800"}`,
		"invalid UTF-8 in an owner": "{\"owner\":\"web\xff\"}", "invalid UTF-8 in a key": "{\"own\xffer\":\"web\"}",
		"overlong UTF-8": "{\"owner\":\"\xc0\xaf\"}",
		"UTF-16":         "\xff\xfe{\x00}\x00", "a leading zero": `{"limit":01}`, "a plus sign": `{"limit":+1}`,
		"deep nesting":     `{"ttl":` + strings.Repeat("[", 20000),
		"null for a value": `{"ttl":null}`, "null for an owner": `{"owner":null}`, "null for a number": `{"limit":null}`,
	} {
		cases = append(cases, refused("JSON: "+what, jsonBody("POST", lockPath, body), "invalid_request"))
	}
	return cases
}

func jsonTypes() []Case {
	bad := func(body, code string) Case {
		return refused("JSON type: "+body, jsonBody("POST", lockPath, body), code)
	}
	return []Case{
		bad(`{"limit":"1"}`, "invalid_limit"), bad(`{"limit":1.0}`, "invalid_limit"), bad(`{"limit":1e2}`, "invalid_limit"),
		bad(`{"limit":-1}`, "invalid_limit"),
		bad(`{"limit":-0}`, "invalid_limit"), bad(`{"limit":true}`, "invalid_limit"), bad(`{"limit":[1]}`, "invalid_limit"),
		bad(`{"limit":1e400}`, "invalid_limit"),
		bad(`{"ttl":true}`, "invalid_ttl"), bad(`{"ttl":{}}`, "invalid_ttl"), bad(`{"ttl":["15s"]}`, "invalid_ttl"),
		bad(`{"owner":5}`, "invalid_owner"),
		bad(`{"owner":["a"]}`, "invalid_owner"), bad(`{"owner":"\u0000"}`, "invalid_owner"),
		bad(`{"owner":""}`, "invalid_owner"), bad(`{"lease":1234567890123456789012}`, "invalid_lease"),
		bad(`{"mode":true}`, "invalid_mode"), bad(`{"round":60}`, "invalid_round"),
		refused("JSON type: token is a string", jsonBody("DELETE", lockPath, `{"token":"5","lease":"`+Secret+`"}`), "invalid_token"),
		refused("JSON type: token beyond doubles", jsonBody("DELETE", lockPath, `{"token":9007199254740993,"lease":"`+Secret+`"}`), "invalid_token"),
		refused("JSON type: immediate is a number", jsonBody("DELETE", holderPath, `{"reason":"x","immediate":1}`), "invalid_request"),
		refused("JSON type: value is a number", jsonBody("POST", campPath, `{"value":5}`), "invalid_value"),
	}
}

func querySyntax() []Case {
	var cases []Case
	for _, body := range []string{
		"ttl=15s;wait=1s", "ttl=%", "ttl=1%5", "ttl=%zz", "%zz=1", "t%ttl=15s", "owner=%ff",
		"owner=%C3", "owner=%C0%AF", "owner=%ED%A0%80",
		"own%ff=x", "owner=a%", "a=1;b=2",
	} {
		cases = append(cases,
			refused("form: "+body, form("POST", lockPath, body), "invalid_request"),
			refused("query: "+body, request("POST", lockPath+"?"+body, ""), "invalid_request"))
	}
	return append(cases,
		refused("form: raw invalid UTF-8 in an owner", form("POST", lockPath, "owner=web\xff"), "invalid_request"),
		refused("query: a second question mark", get(lockPath+"?consistency=local?"), "invalid_consistency"),
	)
}
