package discover

import "time"

const (
	// LookupTimeout limits one lookup of a source, including all of its DNS queries. Resolvers fall back to the
	// second DNS server after 5 s.
	LookupTimeout = 15 * time.Second
	// MaxAddresses is the maximum number of addresses that Find returns from all sources together. Exceeding it is an
	// error.
	MaxAddresses = 200
	// maxErrors is the maximum number of errors listed for one source. Further errors are only counted.
	maxErrors  = 8
	maxHostLen = 253 // maximum length of a DNS name in bytes
)
