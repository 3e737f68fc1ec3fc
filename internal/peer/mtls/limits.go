package mtls

import "time"

const (
	// MinSecretLength is the minimum length of a secret in bytes, and minDistinctChars is the minimum number of
	// distinct characters in it. The probability that 32 random hexadecimal digits have fewer is below one in ten
	// million.
	MinSecretLength  = 32
	minDistinctChars = 8
	MaxSecrets       = 8 // maximum number of secrets in a file; a rotation needs two

	// ExpiryWarning is how long before a certificate expires the daily log warnings start. For a short-lived
	// certificate, they start in the last third of its lifetime.
	ExpiryWarning = 14 * 24 * time.Hour

	maxQuotedBytes = 80 // maximum length of untrusted text in a message
)
