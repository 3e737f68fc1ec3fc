package client

import (
	"testing"
)

func mustNew(t *testing.T, base string, options ...Option) *Client {
	t.Helper()
	c, err := New(base, options...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return c
}
