package apitest

import "strings"

// This file holds the cases that test HTTP itself rather than the API's parameters.

func bodyCases() []Case {
	typed := func(name, contentType string) Case {
		return Case{Name: "type: " + name, RawRequest: rawRequest("POST", lockPath, "ttl=15s", contentType), WantStatus: 415,
			WantCode: "unsupported_media_type"}
	}
	big := strings.Repeat("a", 64<<10)
	return []Case{
		typed("multipart", "Content-Type: multipart/form-data; boundary=x"),
		typed("XML", "Content-Type: application/xml"), typed("octets", "Content-Type: application/octet-stream"),
		typed("a JSON dialect", "Content-Type: application/merge-patch+json"),
		typed("JSON text", "Content-Type: text/json"),
		typed("UTF-16", "Content-Type: application/json; charset=utf-16"),
		typed("malformed", "Content-Type: application/json;;"), typed("a list", "Content-Type: application/json, text/plain"),
		{Name: "type: compressed", RawRequest: rawRequest("POST", lockPath, "{}", jsonHeader, "Content-Encoding: gzip"), WantStatus: 415,
			WantCode: "unsupported_media_type"},
		{Name: "type: XML of a read", RawRequest: rawRequest("GET", lockPath, "x", "Content-Type: text/xml"), WantStatus: 415,
			WantCode: "unsupported_media_type"},
		{Name: "body over 64 KiB", RawRequest: formRequest("POST", lockPath, "owner="+big), WantStatus: 413, WantCode: "body_too_large"},
		{Name: "body over 64 KiB, announced only", RawRequest: rawRequest("POST", lockPath, "owner=a", formHeader,
			"Content-Length: 1000000000"), WantStatus: 413, WantCode: "body_too_large"},
		{Name: "body over 64 KiB in chunks", RawRequest: rawRequest("POST", lockPath, encodeChunk("owner="+big)+encodeChunk(big)+encodeChunk(""),
			formHeader, "Transfer-Encoding: chunked"), WantStatus: 413, WantCode: "body_too_large"},
		{Name: "body over 64 KiB of a renewal", RawRequest: jsonRequest("PUT", lockPath, `{"lease":"`+big+`"}`), WantStatus: 413,
			WantCode: "body_too_large"},
		{Name: "body shorter than announced", RawRequest: rawRequest("POST", lockPath, "ttl=15s", formHeader, "Content-Length: 20"),
			WantStatus: 400, WantCode: "invalid_request", HalfClose: true},
		{Name: "body shorter than announced, JSON", RawRequest: rawRequest("POST", lockPath, `{"ttl":"15s"}`, jsonHeader,
			"Content-Length: 20"), WantStatus: 400, WantCode: "invalid_request", HalfClose: true},
		{Name: "body missing", RawRequest: rawRequest("POST", lockPath, "", formHeader, "Content-Length: 7"), WantStatus: 400,
			WantCode: "invalid_request", HalfClose: true},
		{Name: "chunks cut off", RawRequest: rawRequest("POST", lockPath, "7\r\nttl=1", formHeader, "Transfer-Encoding: chunked"),
			WantStatus: 400, WantCode: "invalid_request", HalfClose: true},
		{Name: "chunks without end", RawRequest: rawRequest("POST", lockPath, encodeChunk("ttl=15s"), formHeader,
			"Transfer-Encoding: chunked"), WantStatus: 400, WantCode: "invalid_request", HalfClose: true},
		{Name: "chunk of nonsense", RawRequest: rawRequest("POST", lockPath, "zz\r\nttl=15s\r\n", formHeader,
			"Transfer-Encoding: chunked"), WantStatus: 400, WantCode: "invalid_request"},
	}
}

func encodeChunk(s string) string {
	const hex = "0123456789abcdef"
	n := len(s)
	digits := ""
	for n > 0 || digits == "" {
		digits = string(hex[n%16]) + digits
		n /= 16
	}
	return digits + "\r\n" + s + "\r\n"
}

func hostCases() []Case {
	var cases []Case
	for _, host := range []string{
		"evil.example", "evil.example:5625", "localhost.", "localhost.:5625", "localhost.evil.example", "evil.localhost",
		"127.0.0.1.evil.example", "127.0.0.1.",
		"127.1", "0x7f000001", "2130706433", "localhost:5625:5625", "[localhost]", "[::1].evil.example",
		"",
	} {
		cases = append(cases,
			Case{Name: "host " + host, RawRequest: get(lockPath, "Host: "+host), WantStatus: 403, WantCode: "host_not_allowed"})
	}
	return append(cases,
		Case{Name: "host of the metrics", RawRequest: get("/metrics", "Host: evil.example"), WantStatus: 403, WantCode: "host_not_allowed"},
		Case{Name: "host of the index", RawRequest: get("/", "Host: evil.example"), WantStatus: 403, WantCode: "host_not_allowed"},
		Case{Name: "host of an acquire", RawRequest: rawRequest("POST", lockPath, "ttl=15s", formHeader, "Host: evil.example"),
			WantStatus: 403, WantCode: "host_not_allowed"},
		Case{Name: "host of no route", RawRequest: get("/nothing", "Host: evil.example"), WantStatus: 403, WantCode: "host_not_allowed"},
		Case{Name: "no host, HTTP/1.0", RawRequest: "GET " + lockPath + " HTTP/1.0\r\n\r\n", WantStatus: 403, WantCode: "host_not_allowed"},
		Case{Name: "no host, HTTP/1.1", RawRequest: "GET " + lockPath + " HTTP/1.1\r\n\r\n", WantStatus: 400},
		Case{Name: "two hosts", RawRequest: get(lockPath, "Host: localhost", "Host: evil.example"), WantStatus: 400},
		Case{Name: "another host in the request line", RawRequest: get("http://evil.example" + lockPath), WantStatus: 403,
			WantCode: "host_not_allowed"},
		Case{Name: "forwarded host does not help", RawRequest: get(lockPath, "Host: evil.example", "X-Forwarded-Host: localhost",
			"Forwarded: host=localhost"), WantStatus: 403, WantCode: "host_not_allowed"},
		Case{Name: "forwarded address does not help", RawRequest: get(lockPath, "Host: evil.example", "X-Forwarded-For: 127.0.0.1",
			"X-Real-Ip: 127.0.0.1"), WantStatus: 403, WantCode: "host_not_allowed"},
	)
}

func originCases() []Case {
	cross := func(name, raw string) Case {
		return Case{Name: "origin: " + name, RawRequest: raw, WantStatus: 403, WantCode: "cross_origin"}
	}
	return []Case{
		cross("another site posts", rawRequest("POST", lockPath, "", "Sec-Fetch-Site: cross-site")),
		cross("another site reads", get(lockPath, "Sec-Fetch-Site: cross-site")),
		cross("another site lists", get("/v1/locks", "Sec-Fetch-Site: cross-site")),
		cross("another port reads", get(lockPath, "Sec-Fetch-Site: same-site")),
		cross("unknown relation", get(lockPath, "Sec-Fetch-Site: whatever")),
		cross("two relations", get(lockPath, "Sec-Fetch-Site: same-origin", "Sec-Fetch-Site: cross-site")),
		cross("old browser posts", rawRequest("POST", lockPath, "", "Origin: http://evil.example")),
		cross("old browser reads", get(lockPath, "Origin: http://evil.example")),
		cross("null origin", rawRequest("PUT", lockPath, "", "Origin: null")),
		cross("another port", rawRequest("DELETE", lockPath, "", "Host: localhost:5625", "Origin: http://localhost:3000")),
		cross("of the cluster", get("/v1/cluster", "Sec-Fetch-Site: cross-site")),
		cross("a preflight", rawRequest("OPTIONS", lockPath, "", "Origin: http://evil.example",
			"Access-Control-Request-Method: PUT")),
		cross("a post elsewhere", rawRequest("POST", "/livez", "", "Sec-Fetch-Site: cross-site")),
		cross("forwarded origin does not help", rawRequest("POST", lockPath, "", "Origin: http://evil.example",
			"X-Forwarded-Host: evil.example")),
	}
}

func pathCases() []Case {
	var cases []Case
	for _, path := range []string{
		"/v1", "/v1/", "/v2/locks/a", "/v1/lock/a", "/V1/locks/a", "/v1/Locks/a", "/v1/locks/", "/v1/locks/a/",
		"/v1//locks/a", "//v1/locks/a", "/v1/locks/a/b",
		"/v1/elections/", "/v1/leases/", "/favicon.ico", "/debug/pprof/", "/v1/cluster/", "/v1/cluster/members",
		"/v1/cluster/members/", "/../v1/locks/a", "/v1/locks/a/../b",
		"/v1/locks/a/holds", "/v1/locks/a/hold/b", "/v1/leases/a/history", "/v1/event", "/health/leader", "/health/leader/",
		"/health", "/ui/", "/ui/none", "/ui/index.html", "/ui/a/b",
	} {
		cases = append(cases, Case{Name: "path " + path, RawRequest: get(path), WantStatus: 404, WantCode: "not_found"})
	}
	for _, call := range []string{
		"PATCH " + lockPath, "OPTIONS " + lockPath, "TRACE " + lockPath, "PURGE " + lockPath, "PUT /v1/locks",
		"DELETE /v1/locks", "DELETE /v1/leases", "POST /v1/leases/" + strings.Repeat("a", 22),
		"PUT /v1/leases", "POST /v1/cluster", "DELETE /v1/cluster/leader", "GET /v1/cluster/members/n_a",
		"PUT /v1/cluster/members/n_a", "POST /livez", "PUT /metrics", "DELETE /", "get " + lockPath,
	} {
		cases = append(cases, methodNotAllowedCase(call))
	}
	return append(cases,
		Case{Name: "forced release", RawRequest: formRequest("DELETE", holderPath+"?message=stuck", ""), WantStatus: 403,
			WantCode: "forbidden"},
		Case{Name: "immediate force release", RawRequest: formRequest("DELETE", holderPath, "message=stuck&immediate=true"),
			WantStatus: 403, WantCode: "forbidden"},
		Case{Name: "forced resignation", RawRequest: jsonRequest("DELETE", campaignPath+"/holders/5", `{"message":"stuck","immediate":true}`),
			WantStatus: 403, WantCode: "forbidden"},
		Case{Name: "removal of a member", RawRequest: rawRequest("DELETE", "/v1/cluster/members/n_nobody", ""), WantStatus: 403,
			WantCode: "forbidden"},
		Case{Name: "change of limits", RawRequest: formRequest("PUT", "/v1/cluster/limits", "max_leases=1000"), WantStatus: 403,
			WantCode: "forbidden"},
		Case{Name: "removal of what is no ID", RawRequest: rawRequest("DELETE", "/v1/cluster/members/%00", ""), WantStatus: 403,
			WantCode: "forbidden"},
		Case{Name: "removal with a parameter", RawRequest: formRequest("DELETE", "/v1/cluster/members/n_nobody", "message=gone"),
			WantStatus: 403, WantCode: "forbidden"},
		Case{Name: "HEAD is rejected like GET", RawRequest: rawRequest("HEAD", "/v1/locks/%01a", ""), WantStatus: 400,
			WantCode: "not JSON: unexpected end of JSON input"},
	)
}

// methodNotAllowedCase returns a case for a path that exists but does not support the method.
func methodNotAllowedCase(call string) Case {
	method, path, _ := strings.Cut(call, " ")
	return Case{Name: "method " + call, RawRequest: rawRequest(method, path, ""), WantStatus: 405, WantCode: "method_not_allowed"}
}

func rawHTTPCases() []Case {
	return []Case{
		{Name: "raw: not HTTP", RawRequest: "hello\r\n\r\n", WantStatus: 400},
		{Name: "raw: a bad escape in the path", RawRequest: get("/v1/locks/%zz"), WantStatus: 400},
		{Name: "raw: a control character in the path", RawRequest: get("/v1/locks/a\x01b"), WantStatus: 400},
		{Name: "raw: a space in a header name", RawRequest: get(lockPath, "Sidelock Lease: x"), WantStatus: 400},
		{Name: "raw: NUL in a header", RawRequest: get(lockPath, "Sidelock-Lease: a\x00b"), WantStatus: 400},
		{Name: "raw: two lengths", RawRequest: rawRequest("POST", lockPath, "ttl=15s", formHeader, "Content-Length: 7",
			"Content-Length: 8"), WantStatus: 400},
		{Name: "raw: a negative length", RawRequest: rawRequest("POST", lockPath, "ttl=15s", formHeader, "Content-Length: -7"),
			WantStatus: 400},
		{Name: "raw: an unknown encoding", RawRequest: rawRequest("POST", lockPath, "ttl=15s", formHeader, "Transfer-Encoding: gzip"),
			WantStatus: 501},
		{Name: "raw: headers over 16 KiB", RawRequest: get(lockPath, "X-Filler: "+strings.Repeat("x", 17<<10)), WantStatus: 431},
		{Name: "raw: a request line over 16 KiB", RawRequest: get(lockPath + "?prefix=" + strings.Repeat("x", 17<<10)), WantStatus: 431},
		{Name: "raw: an unknown expectation", RawRequest: get(lockPath, "Expect: miracles"), WantStatus: 417},
		{Name: "raw: HTTP/3.0", RawRequest: "GET / HTTP/3.0\r\nHost: localhost\r\n\r\n", WantStatus: 505},
	}
}

// validLookalikeCases covers valid requests that resemble invalid ones and must keep working.
func validLookalikeCases() []Case {
	ok := func(name, raw string, status int) Case {
		return Case{Name: "accepted: " + name, RawRequest: raw, WantStatus: status}
	}
	return []Case{
		ok("no body", rawRequest("POST", "/v1/locks/bad-input-ok-1", ""), 201),
		ok("an empty body of any type", rawRequest("POST", "/v1/locks/bad-input-ok-2", "", "Content-Type: text/plain",
			"Content-Length: 0"), 201),
		ok("an empty object", jsonRequest("POST", "/v1/locks/bad-input-ok-3", "{}"), 201),
		ok("charset utf-8", rawRequest("POST", "/v1/locks/bad-input-ok-4", `{"ttl":"15s"}`,
			"Content-Type: application/json; charset=UTF-8"), 201),
		ok("empty pairs", formRequest("POST", "/v1/locks/bad-input-ok-5", "&ttl=15s&"), 201),
		ok("white space around JSON", jsonRequest("POST", "/v1/locks/bad-input-ok-6", "\n {\"ttl\" : \"1m30s\"} \n"), 201),
		ok("chunks", rawRequest("POST", "/v1/locks/bad-input-ok-7", encodeChunk("ttl=")+encodeChunk("15s")+encodeChunk(""), formHeader,
			"Transfer-Encoding: chunked"), 201),
		ok("query, form and JSON names mixed", jsonRequest("POST", "/v1/locks/bad-input-ok-8?ttl=15s&metadata.a=1",
			`{"owner":"web-0 é","limit":2,"metadata":{"b":"2"}}`), 201),
		ok("several locks", formRequest("POST", "/v1/locks", "names=bad-input-ok-20&names=bad-input-ok-21"), 201),
		ok("one of several locks", jsonRequest("POST", "/v1/locks", `{"names":["bad-input-ok-22"]}`), 201),
		ok("an escaped colon", rawRequest("POST", "/v1/locks/bad%3Ainput-ok-9", ""), 201),
		ok("255 bytes", rawRequest("POST", "/v1/locks/bad-input-ok-10."+strings.Repeat("a", 239), ""), 201),
		ok("a campaign with an empty value", formRequest("POST", "/v1/elections/bad-input-ok-11", "value="), 201),
		ok("IPv4 and a port", get("/v1/locks/bad-input-ok-12", "Host: 192.0.2.1:80"), 200),
		ok("IPv6", get("/v1/locks/bad-input-ok-12", "Host: [2001:db8::1]:5625"), 200),
		ok("IPv6 without port", get("/v1/locks/bad-input-ok-12", "Host: [::1]"), 200),
		ok("localhost in capitals", get("/v1/locks/bad-input-ok-12", "Host: LOCALHOST:5625"), 200),
		ok("an empty port", get("/v1/locks/bad-input-ok-12", "Host: localhost:"), 200),
		ok("same origin", get("/v1/locks/bad-input-ok-12", "Sec-Fetch-Site: same-origin"), 200),
		ok("typed into a browser", get("/v1/locks/bad-input-ok-12", "Sec-Fetch-Site: none"), 200),
		ok("old browser, same origin", get("/v1/locks/bad-input-ok-12", "Host: localhost:5625",
			"Origin: http://localhost:5625"), 200),
		ok("a link to the index", get("/", "Sec-Fetch-Site: cross-site"), 200),
		ok("a spoofed address is ignored", get("/v1/locks/bad-input-ok-12", "X-Forwarded-For: 6.6.6.6",
			"X-Forwarded-Host: evil.example", "Forwarded: for=6.6.6.6"), 200),
		ok("HEAD", rawRequest("HEAD", "/v1/locks/bad-input-ok-12", ""), 200),
		ok("parameters in the body of GET", rawRequest("GET", "/v1/locks/bad-input-ok-12", "consistency=linearizable",
			formHeader), 200),
		ok("livez looks at no parameter", get("/livez?verbose=1"), 200),
	}
}
