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
	wantRejection(t, doRequest(t, h, formRequest("POST", "/v1/restore", "")), 400, "invalid_token")
	const latest = `"latest":{"name":"mon","owner":"a","attempt":1,"state":"failed"}`
	for _, record := range []string{
		`null`, `{"name":"a"}`, `{"name":"..","value":{"value_base64":"","version":1}}`,
		`{"name":"a","value":{"version":1}}`,
		`{"name":"a","value":{"value_base64":"","version":10}}`,
		`{"name":"a","value":{"value_base64":"","version":1,"flags":"-1"}}`,
		`{"name":"a","value":{"value_base64":"","version":1,"ephemeral":true}}`,
		`{"name":"a","value":{"value_base64":"` + strings.Repeat("AAAA", 11000) + `","version":1}}`,
		`{"name":"a","rounds":{` + strings.Replace(latest, "failed", "running", 1) + `}}`,
		`{"name":"a","rounds":{` + latest + `,"earlier":[{"name_hash":"0000000000000001","state":"done"}]}}`,
	} {
		body := "last_token=9&record=" + url.QueryEscape(record)
		wantRejection(t, doRequest(t, h, formRequest("POST", "/v1/restore", body)), 400, "invalid_request")
	}
}
