package keys

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/sidelock/sidelock/internal/textfile"
	"github.com/sidelock/sidelock/lease"
	"github.com/sidelock/sidelock/raftnode/peer/mtls"
	"go.yaml.in/yaml/v3"
)

// authFileEntry is one key in the auth file. MaxLeases and Expires are yaml.Nodes, so that a field with an empty value
// can be rejected instead of being treated as omitted.
type authFileEntry struct {
	Name      string
	Key       string
	SHA256    string
	URISAN    string `yaml:"uri_san"`
	DNSSAN    string `yaml:"dns_san"`
	Verbs     []string
	Prefixes  []string
	MaxLeases yaml.Node `yaml:"max_leases"`
	Expires   yaml.Node
}

// parseAuthFile parses an auth file, rejecting unknown fields. If several keys are invalid, the error describes the
// first problem of each.
func parseAuthFile(file []byte) ([]*Key, error) {
	if err := textfile.CheckYAML(file); err != nil {
		return nil, err
	}
	decoder := yaml.NewDecoder(bytes.NewReader(file))
	decoder.KnownFields(true)
	var content struct{ Keys []authFileEntry }
	if err := decoder.Decode(&content); err != nil && !errors.Is(err, io.EOF) {
		return nil, redactYAMLError(err)
	}
	if err := decoder.Decode(new(yaml.Node)); !errors.Is(err, io.EOF) {
		return nil, errors.New("unexpected YAML document after the list of keys")
	}
	if n := len(content.Keys); n == 0 || n > MaxKeys {
		return nil, fmt.Errorf("the file has %d keys under `keys:`, expected 1 to %d; to run without API keys, do not "+
			"specify a file", n, MaxKeys)
	}
	keys := make([]*Key, 0, len(content.Keys))
	errs := []error{}
	for i, e := range content.Keys {
		k, err := e.toKey()
		if err == nil {
			err = checkUnique(k, keys)
		}
		if err != nil {
			errs = append(errs, fmt.Errorf("key %d%s: %w", i+1, quoteUnlessSecret(e.Name), err))
			continue
		}
		keys = append(keys, k)
	}
	return keys, errors.Join(errs...)
}

// redactYAMLError replaces an error from the YAML library with one that does not quote the file, because the quoted
// text could be a key.
func redactYAMLError(err error) error {
	line := regexp.MustCompile(`line \d+`).FindString(err.Error())
	return fmt.Errorf("%s: invalid YAML, an unknown or duplicate field, or a value of the wrong type; "+
		"valid fields are name, key, sha256, uri_san, dns_san, verbs, prefixes, max_leases and expires",
		cmp.Or(line, "the file"))
}

// checkUnique returns an error if another key has the same name or the same credential.
func checkUnique(k *Key, others []*Key) error {
	for _, other := range others {
		if k.san != "" && k.san == other.san {
			return fmt.Errorf("has the same `uri_san` or `dns_san` as another key%s", quoteUnlessSecret(other.Name))
		}
		if k.Name == other.Name || k.credential == other.credential {
			return fmt.Errorf("has the same name or secret as another key%s", quoteUnlessSecret(other.Name))
		}
	}
	return nil
}

func (e *authFileEntry) toKey() (k *Key, err error) {
	k = &Key{Name: e.Name, maxLeases: new(atomic.Uint32), hasOtherWriters: new(atomic.Bool)}
	if len(e.Name) > MaxKeyNameBytes || lease.ValidateIdentifier(e.Name) != nil {
		return nil, fmt.Errorf("`name` must be 1 to %d characters from A-Z a-z 0-9 . _ : - and start with a letter or digit",
			MaxKeyNameBytes)
	}
	if k.credential, err = e.credential(); err != nil {
		return nil, err
	}
	if k.Verbs, err = parseVerbs(e.Verbs); err != nil {
		return nil, err
	}
	if k.prefixes, err = parsePrefixes(e.Prefixes); err != nil {
		return nil, err
	}
	if !e.MaxLeases.IsZero() {
		limit, err := strconv.ParseUint(e.MaxLeases.Value, 10, 32)
		if err != nil || limit == 0 {
			return nil, errors.New("`max_leases` must be a positive integer; omit it for no limit")
		}
		k.maxLeases.Store(uint32(limit))
	}
	if !e.Expires.IsZero() {
		k.Expires, err = parseExpiry(e.Expires.Value)
	}
	return k, err
}

// dnsNamePattern matches a DNS name without a wildcard or a trailing dot.
var dnsNamePattern = regexp.MustCompile(`^[\w-]+(\.[\w-]+)*$`)

func (e *authFileEntry) credential() (c credential, err error) {
	given := slices.DeleteFunc([]string{e.Key, e.SHA256, e.URISAN, e.DNSSAN}, func(s string) bool { return s == "" })
	switch {
	case len(given) != 1:
		return c, errors.New("specify exactly one of `key` and `sha256` (its hex-encoded SHA-256), " +
			"or instead one of `uri_san` and `dns_san` (a name in a client certificate)")
	case e.URISAN != "":
		uri, err := url.Parse(e.URISAN)
		if err != nil || !uri.IsAbs() || strings.ContainsAny(e.URISAN, "* ") {
			return c, errors.New("`uri_san` must be a complete URI without wildcards, such as spiffe://example.org/web")
		}
		c.san = uriSAN(uri.String())
	case e.DNSSAN != "":
		if !dnsNamePattern.MatchString(e.DNSSAN) {
			return c, errors.New("`dns_san` must be a DNS name without wildcards, such as web.example.org")
		}
		c.san = dnsSAN(e.DNSSAN)
	default:
		c.digest, err = e.digest()
	}
	return c, err
}

// bearerTokenPattern matches a valid bearer token (RFC 6750).
var bearerTokenPattern = regexp.MustCompile(`^[A-Za-z0-9._~+/-]+=*$`)

func (e *authFileEntry) digest() (sum [sha256.Size]byte, err error) {
	if e.Key == "" {
		raw, err := hex.DecodeString(e.SHA256)
		if err != nil || len(raw) != sha256.Size {
			return sum, fmt.Errorf("`sha256` must be the %d hex digits that `printf %%s \"$KEY\" | sha256sum` prints",
				2*sha256.Size)
		}
		return [sha256.Size]byte(raw), nil
	}
	if len(e.Key) < MinKeyBytes || len(e.Key) > MaxKeyBytes || !bearerTokenPattern.MatchString(e.Key) {
		return sum, fmt.Errorf("`key` must be %d to %d random characters from A-Z a-z 0-9 . _ ~ + / - (and trailing =); "+
			"generate one with `openssl rand -hex 32`", MinKeyBytes, MaxKeyBytes)
	}
	if weakness := mtls.DescribeWeakSecret(e.Key); weakness != "" {
		return sum, fmt.Errorf("`key` %s; generate one with `openssl rand -hex 32`", weakness)
	}
	return sha256.Sum256([]byte(e.Key)), nil
}

func parseVerbs(words []string) (set Verb, err error) {
	for _, word := range words {
		i := slices.IndexFunc(verbNames, func(known namedVerb) bool { return known.name == word })
		if i < 0 {
			return 0, fmt.Errorf("verb must be read, write or admin%s", quoteUnlessSecret(word))
		}
		set |= verbNames[i].verb
	}
	if set == 0 {
		return 0, errors.New("`verbs` must list what the key may do: [read], [read, write] or [read, write, admin]")
	}
	return set, nil
}

// parsePrefixes returns the prefixes in sorted order, or nil if they cover every name.
func parsePrefixes(list []string) ([]string, error) {
	if len(list) == 0 || len(list) > MaxPrefixes {
		return nil, fmt.Errorf("`prefixes` must list the names that the key may access (at most %d), "+
			`such as [web, jobs.nightly], or ["*"] for every name`, MaxPrefixes)
	}
	if len(list) == 1 && list[0] == wildcardPrefix {
		return nil, nil
	}
	for _, p := range list {
		if !isValidPrefix(p) {
			return nil, fmt.Errorf("prefix must be the start of a name, without a trailing . or : or /, "+
				"surrounding spaces or wildcards%s; "+`"*" matches every name and must be the only prefix`, quoteUnlessSecret(p))
		}
	}
	return removeRedundantPrefixes(list), nil
}

// isValidPrefix reports whether p may be one of a key's prefixes. A name may contain an asterisk, but in a prefix it
// is most likely meant as a wildcard. Surrounding spaces would be lost in the HTTP header that carries the prefixes from
// a proxy node to a member, which would then apply a different prefix.
func isValidPrefix(p string) bool {
	return lease.ValidateName(p) == nil && strings.IndexByte(lease.PrefixDelimiters, p[len(p)-1]) < 0 &&
		!strings.Contains(p, wildcardPrefix) && strings.TrimSpace(p) == p
}

// removeRedundantPrefixes sorts prefixes and removes those that another prefix covers.
func removeRedundantPrefixes(prefixes []string) []string {
	slices.Sort(prefixes)
	prefixes = slices.Compact(prefixes)
	return slices.DeleteFunc(slices.Clone(prefixes), func(p string) bool {
		return slices.ContainsFunc(prefixes, func(other string) bool { return other != p && lease.PrefixCovers(other, p) })
	})
}

// parseExpiry parses the time from which a key is rejected.
func parseExpiry(s string) (expires time.Time, err error) {
	if expires, err = time.Parse(time.DateOnly, s); err != nil {
		expires, err = time.Parse(time.RFC3339, s)
	}
	if err != nil || expires.IsZero() { // the zero time would mean that the key never expires
		return expires, errors.New("`expires` must be the first day on which the key is rejected, such as 2027-01-31, " +
			"or a time, such as 2027-01-31T18:00:00Z")
	}
	return expires, nil
}

// quoteUnlessSecret quotes a word from the auth file for use in an error message. It returns "" if the word is long
// enough to be a secret key, which must not appear in logs.
func quoteUnlessSecret(word string) string {
	if word == "" || len(word) > MaxKeyNameBytes {
		return ""
	}
	return " (" + strconv.QuoteToGraphic(word) + ")"
}
