package apitest

import "strings"

// streamCases covers streaming endpoints, blocking queries and related requests.
func streamCases() []Case {
	cases := []Case{
		badStream("wait without index", get(lockPath+"?wait=5s"), "invalid_request"),
		badStream("wait without index, of an election", get(campPath+"?wait=5s"), "invalid_request"),
		badStream("wait of a long poll without unit", get(lockPath+"?index=5&wait=5"), "invalid_wait"),
		badStream("wait of a long poll beyond a day", get(campPath+"?index=5&wait=25h"), "invalid_wait"),
		badStream("index of a list", get("/v1/locks?index=5"), "invalid_request"),
		badStream("index of a lease", get("/v1/leases/"+Secret+"?index=5&wait=5s"), "invalid_request"),
		badStream("index of a history", get(lockPath+"/history?index=5"), "invalid_request"),
		badStream("wait in the renewal of a lock", formRequest("PUT", lockPath, "wait=5s&lease="+Secret), "invalid_request"),
		badStream("negative wait in the renewal of a candidacy", formRequest("PUT", campPath, "wait=-5s&lease="+Secret), "invalid_wait"),

		badStream("events of an unknown kind", get("/v1/events?kind=locks"), "invalid_request"),
		badStream("events of an empty kind", get("/v1/events?kind="), "invalid_request"),
		badStream("events with a prefix that is none", get("/v1/events?prefix=a*"), "invalid_name"),
		badStream("events with a limit", get("/v1/events?limit=5"), "invalid_request"),

		badStream("history of an ill-formed name", get("/v1/locks/-a/history"), "invalid_name"),
		badStream("history of an ill-formed election", get("/v1/elections/-a/history"), "invalid_name"),
		badStream("history at an unknown consistency", get(lockPath+"/history?consistency=stale"), "invalid_consistency"),
		badStream("health of an ill-formed name", get("/health/leader/-a"), "invalid_name"),

		{Name: "stream: health of an election that nobody leads", Raw: get("/health/leader/bad-input"), Status: 503,
			Code: "not_leader"},
		{Name: "stream: health looks at no parameter", Raw: get("/health/leader/bad-input?verbose=1"), Status: 503,
			Code: "not_leader"},
		{Name: "stream: hold from another site", Raw: rawRequest("POST", holdPath, "", "Sec-Fetch-Site: cross-site"), Status: 403,
			Code: "cross_origin"},
		{Name: "stream: events to another site", Raw: get("/v1/events", "Sec-Fetch-Site: cross-site"), Status: 403,
			Code: "cross_origin"},
		{Name: "stream: events to another host", Raw: get("/v1/events", "Host: evil.example"), Status: 403,
			Code: "host_not_allowed"},
		{Name: "stream: hold of another type", Raw: rawRequest("POST", holdPath, "ttl=15s", "Content-Type: text/plain"), Status: 415,
			Code: "unsupported_media_type"},
	}
	for _, index := range []string{"-1", "1.5", "x", "", "+5", "01", "9007199254740992"} {
		cases = append(cases, badStream("index is "+index, get(lockPath+"?index="+index), "invalid_request"))
	}
	for _, id := range []string{"", "5", "5.", ".1", "5.1.1", "05.1", "5.01", "-5.1", "x.y", "5.4294967296",
		"99999999999999999999.1"} {
		cases = append(cases,
			badStream("events after "+id, get("/v1/events?after="+id), "invalid_request"),
			badStream("events, last event "+id, get("/v1/events", "Last-Event-ID: "+id), "invalid_request"))
	}
	for _, call := range []string{"GET " + holdPath, "PUT " + holdPath, "DELETE " + campaignHold, "POST /v1/events",
		"POST " + lockPath + "/history", "POST /health/leader/a"} {
		cases = append(cases, methodNotAllowed(call))
	}
	return cases
}

// holdCases covers the endpoints that hold one or several locks.
func holdCases() []Case {
	return []Case{
		badStream("hold of an ill-formed name", formRequest("POST", "/v1/locks/a%00b/hold", "ttl=15s"), "invalid_name"),
		badStream("hold with a bare number", formRequest("POST", holdPath, "ttl=15"), "invalid_ttl"),
		badStream("hold with a negative wait", formRequest("POST", holdPath, "wait=-1s"), "invalid_wait"),
		badStream("hold with an empty wait", formRequest("POST", holdPath, "wait="), "invalid_wait"),
		badStream("hold with a short lease", formRequest("POST", holdPath, "lease=abc"), "invalid_lease"),
		badStream("hold with a value", formRequest("POST", holdPath, "value=x"), "invalid_request"),
		badStream("hold with a consistency", formRequest("POST", holdPath, "consistency=local"), "invalid_request"),
		badStream("hold with a parameter twice", formRequest("POST", holdPath+"?ttl=15s", "ttl=15s"), "invalid_request"),
		badStream("several locks without names", formRequest("POST", "/v1/locks", "ttl=15s"), "invalid_name"),
		badStream("several locks, one without a name", formRequest("POST", "/v1/locks", "names=a,,b"), "invalid_name"),
		badStream("several locks, one of them twice", formRequest("POST", "/v1/locks", "names=a,b,a"), "invalid_name"),
		badStream("several locks, one ill-formed", formRequest("POST", "/v1/locks", "names=a,b%00"), "invalid_name"),
		badStream("too many locks", formRequest("POST", "/v1/locks", "names=a"+strings.Repeat(",a", 64)), "invalid_name"),
		badStream("several locks with a long wait", formRequest("POST", "/v1/locks", "names=a,b&wait=61s"), "invalid_wait"),
		badStream("several locks with a round", formRequest("POST", "/v1/locks", "names=a,b&round=x"), "invalid_request"),
		badStream("hold with limit and mode", formRequest("POST", holdPath, "limit=2&mode=shared"), "invalid_limit"),
		badStream("hold with a number in JSON", jsonRequest("POST", holdPath, `{"ttl":15}`), "invalid_ttl"),
		badStream("hold of an election with a limit", formRequest("POST", campaignHold, "limit=2"), "invalid_request"),
		badStream("hold of an election with a long value", formRequest("POST", campaignHold, "value=a%07"), "invalid_value"),
		badStream("hold of an ill-formed election", formRequest("POST", "/v1/elections/-a/hold", ""), "invalid_name"),
	}
}

func badStream(name, raw, code string) Case {
	return Case{Name: "stream: " + name, Raw: raw, Status: 400, Code: code}
}

// The paths of the hold endpoints.
const (
	holdPath     = lockPath + "/hold"
	campaignHold = campPath + "/hold"
)
