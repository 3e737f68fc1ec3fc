package consul

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/http"

	"github.com/sidelock/sidelock/api"
	"github.com/sidelock/sidelock/lease"
)

// txnOp is one operation in the body of PUT /v1/txn.
type txnOp struct {
	KV *struct {
		Verb, Key, Session   string
		Value                []byte
		Flags, Index         uint64
		Namespace, Partition string
	}
	Node, Service, Check, Session *struct{} // unsupported
}

// validate rejects an operation that is unsupported, or has a condition that would not be evaluated.
func (op *txnOp) validate() error {
	switch kv := op.KV; {
	case kv == nil, kv.Verb != "set" && kv.Verb != "cas", cmp.Or(op.Node, op.Service, op.Check, op.Session) != nil:
		return errUnsupportedTxn
	case kv.Verb == "set" && kv.Index != 0:
		return invalidRequest("the verb set does not check Index; omit it or use the verb cas")
	case kv.Session != "":
		return invalidRequest("a transaction cannot check a Session; omit it or use PUT /v1/kv/KEY?acquire=SESSION")
	}
	return requireDefaultNamespace(op.KV.Namespace, op.KV.Partition)
}

// txnResponse is the response to PUT /v1/txn. One of its lists is null.
type txnResponse struct {
	Results []txnResult
	Errors  []txnError
}

type txnResult struct{ KV KeyEntry }

type txnError struct {
	OpIndex int
	What    string
}

var errUnsupportedTxn = invalidRequest("sidelock supports only transactions that consist of a single KV operation " +
	"with the verb set or cas; change one key at a time, with cas=INDEX if it must not have changed")

// HandleTransaction executes a transaction that consists of a single set or cas. OpenTofu and Terraform write their state
// with such a transaction in order to learn the new index. All other transactions are rejected.
func HandleTransaction(c *RequestContext) (*Response, error) {
	var ops []txnOp
	if err := json.Unmarshal(c.Body, &ops); err != nil {
		return nil, invalidRequest("the transaction is not valid JSON: %v", err)
	}
	if len(ops) != 1 {
		return nil, errUnsupportedTxn
	}
	if err := ops[0].validate(); err != nil {
		return nil, err
	}
	op := ops[0].KV
	lock := NormalizeKey(op.Key)
	if f := lease.ValidateName(lock); f != nil {
		return nil, invalidKeyError(f)
	}
	if !c.APIKey.AllowsName(lock) { // package httpapi checks only keys in the path
		return nil, newError(api.CodeForbidden, fmt.Sprintf("the prefixes of API key %s do not cover %q", c.APIKey.Name, lock))
	}
	if f := lease.ValidateLockValue(string(op.Value)); f != nil {
		return nil, newError(f.Code, f.Detail)
	}
	var cas *uint64
	if op.Verb == "cas" {
		cas = &op.Index
	}
	result, err := c.writeKey(lock, &lease.LockValueWrite{Data: string(op.Value), Flags: op.Flags}, cas)
	if err != nil {
		return nil, err
	}
	if result.Code != lease.OK {
		stale := txnError{What: fmt.Sprintf("failed to set key %q, index is stale", op.Key)}
		return &Response{
			Index:  IndexFromLogIndex(result.Index),
			Body:   txnResponse{Errors: []txnError{stale}},
			Status: http.StatusConflict,
		}, nil
	}
	entry := c.entryAfterWrite(lock, &result)
	entry.Key = lock
	entry.Flags = op.Flags
	entry.Value = nil
	return &Response{
		Index: IndexFromLogIndex(result.Index),
		Body:  txnResponse{Results: []txnResult{{entry}}},
	}, nil
}

// entryAfterWrite returns the entry that a transaction reports for the key that it has just written.
//
// One Raft log entry can contain several writes, so the log index alone does not identify this write. entryAfterWrite
// therefore reads the key back. If the read fails or shows a different write, the entry deliberately has outdated
// indexes. The client's next cas then fails, instead of overwriting a value that the client has not seen.
func (c *RequestContext) entryAfterWrite(lock string, write *lease.Result) KeyEntry {
	s, err := c.readKey(c.Request.Context(), keyQuery(lock))
	if err == nil && s.storedValue != nil && s.storedValue.Version == write.ValueVersion {
		return s.toKeyEntry("")
	}
	stale := IndexFromLogIndex(write.Index - 1)
	return KeyEntry{CreateIndex: stale, ModifyIndex: stale}
}
