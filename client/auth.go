package client

import (
	"errors"
	"fmt"
	"net/http"
	"os"
	"regexp"
	"strings"
)

// maxKeyFileBytes is the maximum size of a file that contains an API key.
const maxKeyFileBytes = 1 << 10

// WithAPIKey sends an API key with every request. A sidecar started with --api-auth-file requires one. The key is
// sent to whichever address the client is configured with, so over plain HTTP to another machine it is visible to
// anyone on the network path.
func WithAPIKey(key string) Option {
	key = strings.TrimSpace(key) // keys read from a file usually have a trailing newline
	return func(c *Client) {
		c.optionErr = errors.Join(c.optionErr, validateAPIKey(key))
		c.apiKey = func() (string, error) { return key, nil }
	}
}

// WithAPIKeyFile is like [WithAPIKey] but reads the key from a file, which must contain only the key and optional
// surrounding white space. The file is reread for every HTTP request, so the key can be rotated while the program is
// running. Locks acquired with the old key remain held under the new one.
func WithAPIKeyFile(path string) Option {
	path = absolutePath(path)
	return func(c *Client) {
		c.apiKey = func() (string, error) { return readAPIKey(path) }
		_, err := c.apiKey()
		c.optionErr = errors.Join(c.optionErr, err)
	}
}

// apiKeyPattern matches a valid bearer token.
var apiKeyPattern = regexp.MustCompile(`^[A-Za-z0-9._~+/-]+=*$`)

func validateAPIKey(key string) error {
	if !apiKeyPattern.MatchString(key) {
		// The key is a secret, so leave it out of the error.
		return errors.New("API key is empty or contains invalid characters")
	}
	return nil
}

func readAPIKey(path string) (string, error) {
	raw, err := os.ReadFile(path)
	if err != nil {
		return "", fmt.Errorf("failed to read API key: %w", err)
	}
	key := strings.TrimSpace(string(raw))
	if len(raw) > maxKeyFileBytes || validateAPIKey(key) != nil {
		return "", fmt.Errorf("%s must contain exactly one API key and nothing else", path)
	}
	return key, nil
}

// setAuthHeader adds the API key to req. It also reloads the TLS files. If they have changed, it closes the idle
// connections, which still have the old certificates. A pipeline is never idle.
func (c *Client) setAuthHeader(req *http.Request) error {
	if c.tlsFiles != nil && c.tlsFiles.reload() {
		c.httpClient.CloseIdleConnections()
	}
	if c.apiKey == nil {
		return nil
	}
	key, err := c.apiKey()
	if err != nil {
		return err
	}
	req.Header.Set("Authorization", "Bearer "+key)
	return nil
}
