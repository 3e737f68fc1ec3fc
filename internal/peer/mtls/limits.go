package mtls

import "time"

const (
	// MinSecret is the least length of a secret in bytes of text, and minDistinct how many different
	// characters it has at least. 32 hexadecimal digits drawn at random have fewer with a chance below
	// one in ten million.
	MinSecret   = 32
	minDistinct = 8
	MaxSecrets  = 8 // how many secrets a file may hold: two during a rotation

	// ExpiryWarning is how long before the end of a certificate the log begins to warn, once a day.
	// For a certificate with a short life, warnings begin in the last third of its life.
	ExpiryWarning = 14 * 24 * time.Hour

	maxQuoted = 80 // how many bytes of text from an unknown peer a message repeats
)
