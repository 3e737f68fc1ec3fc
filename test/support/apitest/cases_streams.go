package apitest

import "strings"

// streamCases covers streaming endpoints, blocking queries and related requests.
func streamCases() []Case {
	cases := []Case{
		badStreamRequest("wait without index", get(lockPath+"?wait=5s"), ""),
		badStreamRequest("wait without index, of an election", get(campaignPath+"?wait=5s"), ""),
		badStreamRequest("wait of a long poll without unit", get(lockPath+"?index=5&wait=5"), "wait"),
		badStreamRequest("wait of a long poll beyond a day", get(campaignPath+"?index=5&wait=25h"), "wait"),
		badStreamRequest("index of a list", get("/v1/locks?index=5"), ""),
		badStreamRequest("index of a lease", get("/v1/leases/"+SecretLeaseID+"?index=5&wait=5s"), ""),
		badStreamRequest("index of a history", get(lockPath+"/history?index=5"), ""),
		badStreamRequest("wait in the renewal of a lock", formRequest("PUT", lockPath, "wait=5s&lease="+SecretLeaseID), ""),
		badStreamRequest("negative wait in the renewal of a candidacy", formRequest("PUT", campaignPath, "wait=-5s&lease="+SecretLeaseID), "wait"),

		badStreamRequest("events of an unknown kind", get("/v1/events?kind=locks"), ""),
		badStreamRequest("events of an empty kind", get("/v1/events?kind="), ""),
		badStreamRequest("events with a prefix that is none", get("/v1/events?prefix=a%0A"), "prefix"),
		badStreamRequest("events with a limit", get("/v1/events?limit=5"), ""),

		badStreamRequest("history of an ill-formed name", get("/v1/locks/%01a/history"), "name"),
		badStreamRequest("history of an ill-formed election", get("/v1/elections/%01a/history"), "name"),
		badStreamRequest("history at an unknown consistency", get(lockPath+"/history?consistency=stale"), "consistency"),
		badStreamRequest("health of an ill-formed name", get("/health/leader/%01a"), "name"),

		{Name: "stream: health of an election without a leader", RawRequest: get("/health/leader/bad-input"), WantStatus: 503,
			WantCode: "not_leader"},
		{Name: "stream: health looks at no parameter", RawRequest: get("/health/leader/bad-input?verbose=1"), WantStatus: 503,
			WantCode: "not_leader"},
		{Name: "stream: hold from another site", RawRequest: rawRequest("POST", holdPath, "", "Sec-Fetch-Site: cross-site"), WantStatus: 403,
			WantCode: "cross_origin"},
		{Name: "stream: events to another site", RawRequest: get("/v1/events", "Sec-Fetch-Site: cross-site"), WantStatus: 403,
			WantCode: "cross_origin"},
		{Name: "stream: events to another host", RawRequest: get("/v1/events", "Host: evil.example"), WantStatus: 403,
			WantCode: "host_not_allowed"},
		{Name: "stream: hold of another type", RawRequest: rawRequest("POST", holdPath, "ttl=15s", "Content-Type: text/xml"), WantStatus: 415,
			WantCode: "unsupported_media_type"},
	}
	for _, index := range []string{"-1", "1.5", "x", "", "+5", "01", "9007199254740992"} {
		cases = append(cases, badStreamRequest("index is "+index, get(lockPath+"?index="+index), ""))
	}
	for _, id := range []string{"", "5", "5.", ".1", "5.1.1", "05.1", "5.01", "-5.1", "x.y", "5.4294967296",
		"99999999999999999999.1"} {
		cases = append(cases,
			badStreamRequest("events after "+id, get("/v1/events?after="+id), ""),
			badStreamRequest("events, last event "+id, get("/v1/events", "Last-Event-ID: "+id), ""))
	}
	for _, call := range []string{"GET " + holdPath, "PUT " + holdPath, "DELETE " + campaignHoldPath, "POST /v1/events",
		"POST " + lockPath + "/history", "POST /health/leader/a"} {
		cases = append(cases, methodNotAllowedCase(call))
	}
	return cases
}

// holdCases covers the endpoints that hold one or several locks.
func holdCases() []Case {
	return []Case{
		badStreamRequest("hold of an ill-formed name", formRequest("POST", "/v1/locks/a%00b/hold", "ttl=15s"), "name"),
		badStreamRequest("hold with a bare number", formRequest("POST", holdPath, "ttl=15"), "ttl"),
		badStreamRequest("hold with a negative wait", formRequest("POST", holdPath, "wait=-1s"), "wait"),
		badStreamRequest("hold with an empty wait", formRequest("POST", holdPath, "wait="), "wait"),
		badStreamRequest("hold with a short lease", formRequest("POST", holdPath, "lease=abc"), "lease"),
		badStreamRequest("hold with a value", formRequest("POST", holdPath, "value=x"), ""),
		badStreamRequest("hold with a consistency", formRequest("POST", holdPath, "consistency=local"), ""),
		badStreamRequest("hold with a parameter twice", formRequest("POST", holdPath+"?ttl=15s", "ttl=15s"), ""),
		badStreamRequest("several locks without names", formRequest("POST", "/v1/locks", "ttl=15s"), "names"),
		badStreamRequest("several locks, one without a name", formRequest("POST", "/v1/locks", "names=a&names=&names=b"), "names"),
		badStreamRequest("several locks, one of them twice", formRequest("POST", "/v1/locks", "names=a&names=b&names=a"), "names"),
		badStreamRequest("several locks, one ill-formed", formRequest("POST", "/v1/locks", "names=a&names=b%00"), "names"),
		badStreamRequest("too many locks", formRequest("POST", "/v1/locks", "names=a"+strings.Repeat("&names=a", 64)), "names"),
		badStreamRequest("several locks separated by a comma", formRequest("POST", "/v1/locks", "names=a,b"), "names"),
		badStreamRequest("several locks in the query and the body", formRequest("POST", "/v1/locks?names=a", "names=b"), ""),
		badStreamRequest("several locks with a long wait", formRequest("POST", "/v1/locks", "names=a&names=b&wait=61s"), "wait"),
		badStreamRequest("several locks with a round", formRequest("POST", "/v1/locks", "names=a&names=b&round=x"), ""),
		badStreamRequest("hold with limit and mode", formRequest("POST", holdPath, "limit=2&mode=shared"), "limit"),
		badStreamRequest("hold with a number in JSON", jsonRequest("POST", holdPath, `{"ttl":15}`), "ttl"),
		badStreamRequest("hold of an election with a limit", formRequest("POST", campaignHoldPath, "limit=2"), ""),
		badStreamRequest("hold of an election with a long value", formRequest("POST", campaignHoldPath, "value=a%07"), "value"),
		badStreamRequest("hold of an ill-formed election", formRequest("POST", "/v1/elections/%01a/hold", ""), "name"),
	}
}

func badStreamRequest(name, raw, param string) Case {
	return Case{Name: "stream: " + name, RawRequest: raw, WantStatus: 400, WantCode: "invalid_request", WantParam: param}
}

// The paths of the hold endpoints.
const (
	holdPath         = lockPath + "/hold"
	campaignHoldPath = campaignPath + "/hold"
)
