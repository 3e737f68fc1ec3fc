package keys

// Limits on the auth file and its keys.
const (
	MinKeyBytes = 32  // minimum key length, that of `openssl rand -hex 16`
	MaxKeyBytes = 256 // maximum key length
	// MaxNameBytes is the maximum length of a key's name. It is less than MinKeyBytes, so a key that is mistakenly
	// given as the name is rejected rather than logged.
	MaxNameBytes     = 31
	MaxKeys          = 256     // per file; each request is compared with all of them
	MaxPrefixes      = 32      // per key; a list needs separate queries for each
	MaxFileBytes     = 1 << 20 // size of the auth file
	maxPrefixesShown = 8       // prefixes listed in an error; the rest are only counted
)
