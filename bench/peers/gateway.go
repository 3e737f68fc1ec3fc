package main

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"
)

// writeGatewayComparison compares the two systems for callers that have no client library.
func (s *suite) writeGatewayComparison(ctx context.Context) error {
	sc := scenario{clients: 64}
	return s.writeComparison(ctx, "gateway", []comparison{
		{"Acquire and release, 64 clients", sc, []contender{viaNetHTTP("acquire"), viaGateway("gateway-acquire")}},
		{"Read 10,000 locks, 64 clients", sc, []contender{viaNetHTTP("read"), viaGateway("gateway-read")}},
		{"Renew 10,000 leases, 64 clients", sc, []contender{viaNetHTTP("renew"), viaGateway("gateway-renew")}},
	})
}

// gatewayClient sends one caller's requests to etcd's JSON gateway. It mirrors the -net-http client in the parent
// directory: it keeps one connection open, formats its requests by hand, and decodes one field of each response.
type gatewayClient struct {
	httpClient *http.Client
	addr       string
}

func newGatewayClient(member int) gatewayClient {
	return gatewayClient{httpClient: &http.Client{Transport: &http.Transport{}}, addr: endpoint(member)}
}

// gatewayResponse contains the field that shows success for each kind of request. The status is 200 even if a
// comparison fails, or if the key or lease does not exist.
type gatewayResponse struct {
	Succeeded bool
	Deleted   int `json:",string"`
	Count     int `json:",string"`
	Result    struct {
		TTL int `json:",string"`
	}
}

// post sends a request. It returns an error unless the status is 200 and the response satisfies succeeded.
func (g gatewayClient) post(ctx context.Context, path, body string, succeeded func(gatewayResponse) bool) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+g.addr+path, strings.NewReader(body))
	if err != nil {
		return err
	}
	req.Header.Set("Content-Type", "application/json")
	resp, err := g.httpClient.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err != nil {
		return err
	}
	var decoded gatewayResponse
	if resp.StatusCode != http.StatusOK || json.Unmarshal(text, &decoded) != nil || !succeeded(decoded) {
		return fmt.Errorf("%s: unexpected response: %d %.300s", path, resp.StatusCode, text)
	}
	return nil
}

// keyField returns the member of a JSON object that names key.
func keyField(key string) string {
	return `"key":"` + base64.StdEncoding.EncodeToString([]byte(key)) + `"`
}

// acquireViaGateway sends the same two requests as acquire.
func acquireViaGateway(ctx context.Context, c *client) (time.Duration, error) {
	key := keyField(c.key())
	txn := fmt.Sprintf(`{"compare":[{%s,"target":"CREATE","createRevision":0}],"success":[{"requestPut":{%s,"lease":"%d"}}]}`,
		key, key, c.lease)
	start := time.Now()
	if err := c.gateway.post(ctx, "/v3/kv/txn", txn, func(r gatewayResponse) bool { return r.Succeeded }); err != nil {
		return 0, err
	}
	took := time.Since(start)
	return took, c.gateway.post(ctx, "/v3/kv/deleterange", "{"+key+"}", func(r gatewayResponse) bool { return r.Deleted == 1 })
}

// acquireAssignedLocks acquires this client's share of the locks that readViaGateway reads.
func acquireAssignedLocks(ctx context.Context, c *client) error {
	if err := grantLease(ctx, c); err != nil {
		return err
	}
	for i := c.number; i < readLockCount; i += c.clientCount {
		key := fmt.Sprintf("held-%d", i)
		if err := putIfAbsent(ctx, c.Client, key, c.lease); err != nil {
			return err
		}
		c.heldKeys = append(c.heldKeys, key)
	}
	return nil
}

// readViaGateway reads the client's next lock. The read is linearizable, which is etcd's default.
func readViaGateway(ctx context.Context, c *client) (time.Duration, error) {
	c.next++
	body := "{" + keyField(c.heldKeys[c.next%len(c.heldKeys)]) + "}"
	start := time.Now()
	err := c.gateway.post(ctx, "/v3/kv/range", body, func(r gatewayResponse) bool { return r.Count == 1 })
	return time.Since(start), err
}

// renewViaGateway sends the same request as renew.
func renewViaGateway(ctx context.Context, c *client) (time.Duration, error) {
	c.next++
	body := fmt.Sprintf(`{"ID":"%d"}`, c.leases[c.next%len(c.leases)])
	start := time.Now()
	err := c.gateway.post(ctx, "/v3/lease/keepalive", body, func(r gatewayResponse) bool { return r.Result.TTL > 0 })
	return time.Since(start), err
}
