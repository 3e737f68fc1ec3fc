package apitest

import "strings"

const (
	keyPath          = "/v1/kv/bad/input"
	unknownSessionID = "00000000-0000-4000-8000-000000000000" // no session has this ID
	noTxnMessage     = "sidelock supports only transactions that consist of a single KV operation with the verb set or cas; " +
		"change one key at a time, with cas=INDEX if it must not have changed"
	noServicesMessage = "sidelock does not register services; remove service_registration from Vault's configuration, " +
		"and register other programs in Consul itself"
	noSessionMessage = "invalid session: it has expired, was destroyed, or never existed; create a new one"
	badTTLMessage    = "ttl: a session needs a TTL from 10s to 24h0m0s: " +
		"sidelock does not run health checks, so a session expires only if it is not renewed"
	otherChecksMessage = "sidelock does not run health checks: a session may specify serfHealth " +
		"or no checks, and expires if it is not renewed"
)

// consulCases covers the Consul-compatible endpoints.
func consulCases() []Case {
	return append(append(consulKeyCases(), consulSessionCases()...),
		Case{Name: "Consul: transaction", RawRequest: rawRequest("PUT", "/v1/txn", "[]"), WantStatus: 400, WantBody: noTxnMessage},
		Case{Name: "Consul: service", RawRequest: rawRequest("PUT", "/v1/agent/service/register", "{}"), WantStatus: 400, WantBody: noServicesMessage},
		Case{Name: "Consul: other method", RawRequest: rawRequest("POST", keyPath, ""), WantStatus: 405, WantCode: "method_not_allowed"},
		Case{Name: "Consul: another part of its API", RawRequest: get("/v1/catalog/nodes"), WantStatus: 404, WantCode: "not_found"},
		Case{Name: "Consul: from a web page", RawRequest: get(keyPath, "Origin: http://evil.example"), WantStatus: 403,
			WantBody: "cross-origin browser requests are not allowed"},
		Case{Name: "lease of a Consul session, renewed", RawRequest: rawRequest("PUT", "/v1/leases/sl_consul-"+unknownSessionID, ""),
			WantStatus: 400, WantCode: "invalid_lease"},
		Case{Name: "lease of a Consul session, released", RawRequest: formRequest("DELETE", lockPath, "token=1&lease=sl_consul-"+unknownSessionID),
			WantStatus: 400, WantCode: "invalid_lease"},
	)
}

func consulKeyCases() []Case {
	var cases []Case
	for key, message := range map[string]string{
		"":                       "must not be empty",
		"%ff":                    "must be valid UTF-8",
		"..":                     `must not be "." or "..", which cannot be part of a URL`,
		"%00":                    "must not contain control characters, bidirectional controls or other unprintable characters, got U+0000",
		strings.Repeat("a", 256): "must be at most 255 bytes, got 256",
	} {
		for _, method := range []string{"GET", "PUT", "DELETE"} {
			cases = append(cases, Case{Name: "Consul: " + method + " the key " + key, RawRequest: rawRequest(method, "/v1/kv/"+key, ""),
				WantStatus: 400, WantBody: "key name " + message})
		}
	}
	for _, c := range []struct {
		method, query string
		status        int
		text          string
	}{
		{"GET", "index=-1", 400, "index must be an integer from 0 to 2^64-1"},
		{"GET", "index=1&wait=5", 400, "wait must be a duration such as 15s"},
		{"GET", "index=1&wait=-5s", 400, "wait must be a duration such as 15s"},
		{"GET", "consistent=%zz", 400, "invalid escaping in query string"},
		{"PUT", "cas=one", 400, "cas must be an integer from 0 to 2^64-1"},
		{"PUT", "cas=0&acquire=" + unknownSessionID, 400, "acquire, release and cas are mutually exclusive and cannot be repeated"},
		{"PUT", "acquire=", 400, "acquire and release require a session ID"},
		{"PUT", "acquire=" + unknownSessionID + "&release=" + unknownSessionID, 400,
			"acquire, release and cas are mutually exclusive and cannot be repeated"},
		{"PUT", "acquire=" + unknownSessionID + "&flags=18446744073709551616", 400, "flags must be an integer from 0 to 2^64-1"},
		{"PUT", "acquire=" + unknownSessionID, 500, noSessionMessage},
		{"PUT", "acquire=" + strings.ToUpper("abcdef00-0000-4000-8000-000000000000"), 500, noSessionMessage},
		{"PUT", "acquire=" + SecretLeaseID, 500, noSessionMessage},
		{"PUT", "release=" + unknownSessionID, 200, "false"},
		{"DELETE", "cas=x", 400, "cas must be an integer from 0 to 2^64-1"},
		{"DELETE", "", 200, "true"},
	} {
		cases = append(cases, Case{Name: "Consul: " + c.method + " key?" + c.query,
			RawRequest: rawRequest(c.method, keyPath+"?"+c.query, ""), WantStatus: c.status, WantBody: c.text})
	}
	return append(cases, Case{Name: "Consul: large value", RawRequest: rawRequest("PUT", keyPath+"?acquire="+unknownSessionID,
		strings.Repeat("a", 32<<10+1)), WantStatus: 400, WantBody: "lock value must be at most 32768 bytes, got 32769"})
}

func consulSessionCases() []Case {
	var cases []Case
	for _, c := range []struct {
		body   string
		status int
		text   string
	}{
		{``, 500, badTTLMessage},
		{`{}`, 500, badTTLMessage},
		{`{"ttl": "9s"}`, 500, badTTLMessage},
		{`{"TTL": "24h1s"}`, 500, badTTLMessage},
		{`{"TTL": "15"}`, 500, badTTLMessage},
		{`{"TTL": "15s"} {}`, 400, "unexpected data after the session in the request body"},
		{`{"TTL": "15s", "Behavior": "keep"}`, 400, "session Behavior must be release or delete"},
		{`{"TTL": "15s", "LockDelay": "soon"}`, 400, `the session is not valid JSON: LockDelay must be a duration such as "15s"`},
		{`{"TTL": "15s", "LockDelay": -1}`, 400, "the session is not valid JSON: LockDelay is negative"},
		{`{"TTL": "15s", "Checks": ["serfHealth", "disk"]}`, 400, otherChecksMessage},
		{`{"TTL": "15s", "NodeChecks": ["disk"]}`, 400, otherChecksMessage},
		{`{"TTL": "15s", "ServiceChecks": [{"ID": "web"}]}`, 400, otherChecksMessage},
		{`{"TTL": "15s", "Name": "a\u0000b"}`, 400, "keys and values must be printable UTF-8, and keys must not be empty"},
		{`{"TTL": "15s", "Node": "a\nb"}`, 400, "owner must be 1 to 256 bytes of printable UTF-8"},
	} {
		cases = append(cases, Case{Name: "Consul: session " + c.body, RawRequest: rawRequest("PUT", "/v1/session/create", c.body),
			WantStatus: c.status, WantBody: c.text})
	}
	return append(cases,
		Case{Name: "Consul: renew an unknown session", RawRequest: rawRequest("PUT", "/v1/session/renew/"+unknownSessionID, ""), WantStatus: 404,
			WantBody: "session has expired, was destroyed, or never existed"},
		Case{Name: "Consul: renew no session ID", RawRequest: rawRequest("PUT", "/v1/session/renew/..%2Fa", ""), WantStatus: 404,
			WantBody: "session has expired, was destroyed, or never existed"},
		Case{Name: "Consul: destroy an unknown session", RawRequest: rawRequest("PUT", "/v1/session/destroy/"+unknownSessionID, ""), WantStatus: 200,
			WantBody: "true"},
		Case{Name: "Consul: wait for a session wrongly", RawRequest: get("/v1/session/info/" + unknownSessionID + "?index=-1"), WantStatus: 400,
			WantBody: "index must be an integer from 0 to 2^64-1"},
		Case{Name: "Consul: describe an unknown session", RawRequest: get("/v1/session/info/" + unknownSessionID), WantStatus: 200, WantBody: "[]"},
	)
}

// consulTokenCases covers API keys sent in the forms that Consul clients use.
func consulTokenCases() []Case {
	const reach = "API key team has no access to the name "
	return []Case{
		{Name: "Consul: no token", RawRequest: get("/v1/kv/team-a/x"), WantStatus: 401,
			WantBody: "missing API key; pass it as the Consul token: CONSUL_HTTP_TOKEN=KEY"},
		{Name: "Consul: wrong token", RawRequest: get("/v1/kv/team-a/x", "X-Consul-Token: "+wrongKey), WantStatus: 401,
			WantBody: "unknown API key: it is mistyped or no longer in this sidecar's auth file"},
		{Name: "Consul: token header", RawRequest: rawRequest("PUT", "/v1/kv/team-a/x?release="+unknownSessionID, "", "X-Consul-Token: "+
			TeamReadWriteKey), WantStatus: 200, WantBody: "false"},
		{Name: "Consul: bearer token", RawRequest: rawRequest("PUT", "/v1/kv/team-a/x?release="+unknownSessionID, "", bearer(TeamReadWriteKey)),
			WantStatus: 200, WantBody: "false"},
		{Name: "Consul: token in the query string", RawRequest: rawRequest("PUT", "/v1/kv/team-a/x?release="+unknownSessionID+"&token="+TeamReadWriteKey,
			""), WantStatus: 200, WantBody: "false"},
		{Name: "Consul: key with a leading slash", RawRequest: rawRequest("PUT", "/v1/kv//team-a/x?release="+unknownSessionID, "",
			bearer(TeamReadWriteKey)), WantStatus: 200, WantBody: "false"},
		{Name: "Consul: key out of reach", RawRequest: get("/v1/kv/team-b/x", "X-Consul-Token: "+TeamReadWriteKey), WantStatus: 403,
			WantBody: reach + `"team-b/x": its prefixes are shared.config, team-a`},
		{Name: "Consul: recursive delete of a slash", RawRequest: rawRequest("DELETE", "/v1/kv//?recurse", "", bearer(AdminKey)),
			WantStatus: 400, WantBody: "the prefix consists only of slashes; to delete all keys, use /v1/kv/?recurse"},
		{Name: "Consul: an administrator deletes a free key", RawRequest: rawRequest("DELETE", "/v1/kv/team-a/x", "", bearer(AdminKey)),
			WantStatus: 200, WantBody: "true"},
		{Name: "Consul: a reader acquires", RawRequest: rawRequest("PUT", "/v1/kv/team-a/x?acquire="+unknownSessionID, "", "X-Consul-Token: "+
			ReadKey), WantStatus: 403,
			WantBody: "API key reader does not have the required verb write (it has: read)"},
	}
}
