// Package keys implements API keys: the auth file that lists them, and the permissions of each key. It is not
// intended for use by other modules, and any release may change it.
//
//	keys:
//	  - name: web
//	    sha256: 1c0a…                 # or key: the key itself
//	    verbs: [read, write]
//	    prefixes: [web, shared.config] # web, web.7 and web:7, but not web-7; "*" is every name
//	    max_leases: 500                # concurrent leases; unlimited if omitted
//	    expires: 2027-01-31            # rejected from this day on (UTC); never if omitted
//	  - name: billing
//	    uri_san: spiffe://example.org/billing # or dns_san; a client certificate takes the place of the secret
//	    verbs: [read, write]
//	    prefixes: [billing]
//
// [Keyring.Load] loads a file and may be called while requests are being served. [Keyring.Find] looks up the key that
// a request presents. A file with an error is rejected as a whole, and the previous keys stay in effect.
//
// [ClientCAs.Verify] and [Keyring.FindByCertificate] look up the key for a client certificate.
//
// Streams and blocking requests must not outlive the permissions of their key. Each [Key] therefore has a Context,
// which is canceled when the key expires or when a new file omits it or changes its permissions.
//
// Keys are secrets. The package stores only their SHA-256 digests, and its errors never contain text that could be a
// key.
package keys
