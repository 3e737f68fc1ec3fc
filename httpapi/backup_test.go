package httpapi_test

import (
	"net/url"
	"strings"
	"testing"

	"github.com/sidelock/sidelock/httpapi"
	"github.com/sidelock/sidelock/test/support/apitest"
)

func TestRestore_WithoutClusterAdmin_IsForbidden(t *testing.T) {
	const narrowAdmin, wideWriter = "narrow-admin-5c1d8e0f3a7b4926d1c8e5f2a9b3", "wide-writer-5c1d8e0f3a7b4926d1c8e5f2a9b3"
	h := httpapi.New(httpapi.Config{Node: newFakeNode(), Keys: newKeyring(t, apitest.AuthFile+
		"  - {name: narrow, key: "+narrowAdmin+", verbs: [read, write, admin], prefixes: [team-a]}\n"+
		"  - {name: wide, key: "+wideWriter+`, verbs: [read, write], prefixes: ["*"]}`+"\n")}).Handler()
	const body = "last_token=4000000000000000"
	for _, key := range []string{narrowAdmin, wideWriter, apitest.AdminKey} {
		wantRejection(t, doRequest(t, h, withKey(formRequest("POST", "/v1/restore", body), key)), 403, "forbidden")
	}
	withoutKeys := httpapi.New(httpapi.Config{Node: newFakeNode()}).Handler()
	wantRejection(t, doRequest(t, withoutKeys, formRequest("POST", "/v1/restore", body)), 403, "forbidden")
}

func TestRestore_InvalidRecord_IsRejected(t *testing.T) {
	h := httpapi.New(httpapi.Config{Node: newFakeNode()}).AdminHandler()
	wantInvalid(t, doRequest(t, h, formRequest("POST", "/v1/restore", "")), "last_token")
	for _, id := range []string{"", "&cluster_id=", "&cluster_id=" + strings.Repeat("x", 65)} {
		wantRejection(t, doRequest(t, h, formRequest("POST", "/v1/restore", "last_token=9"+id)), 400, "invalid_request")
	}
	const latest = `"latest":{"name":"mon","owner":"a","attempt":1,"state":"failed"}`
	for _, record := range []string{
		`null`, `{"name":"a"}`, `{"name":"..","value":{"value_base64":"","version":1}}`,
		`{"name":"a","value":{"version":1}}`,
		`{"name":"a","value":{"value_base64":"","version":10}}`,
		`{"name":"a","value":{"value_base64":"","version":1,"unknown":true}}`,
		`{"name":"a","value":{"value_base64":"` + strings.Repeat("AAAA", 11000) + `","version":1}}`,
		`{"name":"a","rounds":{` + strings.Replace(latest, "failed", "running", 1) + `}}`,
		`{"name":"a","rounds":{` + latest + `,"earlier":[{"name_hash":"0000000000000001","state":"done"}]}}`,
	} {
		body := "cluster_id=c-1&last_token=9&record=" + url.QueryEscape(record)
		wantRejection(t, doRequest(t, h, formRequest("POST", "/v1/restore", body)), 400, "invalid_request")
	}
}

func TestRestore_TimeOutOfRange_IsRejected(t *testing.T) {
	h := httpapi.New(httpapi.Config{Node: newFakeNode()}).AdminHandler()
	records := []string{`{"name":"a","value":{"value_base64":"","version":1,"written_at":"TIME"}}`}
	for _, field := range []string{"started_at", "ended_at", "next_run_at", "scheduled_at", "last_success_at", "failing_since"} {
		records = append(records,
			`{"name":"a","rounds":{"latest":{"name":"mon","owner":"a","attempt":1,"state":"failed","`+field+`":"TIME"}}}`)
	}
	for at, want := range map[string]int{
		"2026-12-22T02:00:00Z":      200,
		"9999-12-31T23:59:59-23:00": 400, // the year 10000 in UTC
		"9990-01-01T00:00:00Z":      400, // a start delay can move the deadline beyond the year 9999
		"0000-01-01T00:00:00+23:00": 400,
	} {
		for _, record := range records {
			record = strings.Replace(record, "TIME", at, 1)
			resp := doRequest(t, h, formRequest("POST", "/v1/restore", "cluster_id=c-1&last_token=9&record="+url.QueryEscape(record)))
			if resp.StatusCode != want {
				t.Errorf("%s: status %d, want %d", record, resp.StatusCode, want)
			}
		}
	}
}
