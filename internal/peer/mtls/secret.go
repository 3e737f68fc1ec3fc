package mtls

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/sidelock/sidelock/internal/reload"
)

// secretHint is appended to errors about a secret.
const secretHint = "generate one with: openssl rand -base64 32"

// loadSecret builds a tlsState from a file with one secret per line.
func loadSecret(file string) (*tlsState, error) {
	content, err := reload.Read(file)
	if err != nil {
		return nil, fmt.Errorf("the peer secret file cannot be read: %w; correct --peer-secret-file, or %s", err,
			secretHint)
	}
	secrets, err := parseSecrets(string(content))
	if err != nil {
		return nil, fmt.Errorf("%s is not a valid peer secret file: %w", file, err)
	}
	s, err := deriveState(secrets)
	if err != nil {
		return nil, err
	}
	s.worldReadable = WorldReadable(file)
	return s, nil
}

// parseSecrets returns the secrets in a file, starting with the one used for issuing. Its errors refer to line
// numbers and never reveal a secret.
func parseSecrets(content string) ([]string, error) {
	if strings.Contains(content, "-----BEGIN ") {
		return nil,
			errors.New("it contains PEM data: pass certificates and keys to --peer-tls-ca, " +
				"--peer-tls-cert and --peer-tls-key; " +
				secretHint)
	}
	if i := strings.IndexFunc(content, isNonText); i >= 0 {
		return nil,
			fmt.Errorf(
				"line %d contains a character that is not printable ASCII: "+
					"secrets must be text that is identical on every machine; %s",
				1+strings.Count(content[:i], "\n"), secretHint)
	}
	var secrets []string
	lineNum := 0
	for line := range strings.Lines(content) {
		lineNum++
		line = strings.TrimSpace(line)
		if line == "" || strings.HasPrefix(line, "#") || slices.Contains(secrets, line) {
			continue
		}
		if weakness := Weakness(line); weakness != "" {
			return nil, fmt.Errorf("the secret in line %d %s; %s", lineNum, weakness, secretHint)
		}
		secrets = append(secrets, line)
	}
	if len(secrets) == 0 {
		return nil, errors.New("it contains no secret, only comments or blank lines; " + secretHint)
	}
	if len(secrets) > MaxSecrets {
		return nil, fmt.Errorf("it has %d secrets, at most %d are allowed: "+
			"remove those that no node uses for issuing any longer", len(secrets),
			MaxSecrets)
	}
	return secrets, nil
}

func isNonText(r rune) bool { return (r < ' ' || r > '~') && r != '\n' && r != '\r' && r != '\t' }

// Weakness describes an obvious weakness of a secret or API key, or returns "" if it finds none. A secret must be
// random, because an attacker who can reach the peer port can test guesses offline against this node's certificate.
// Weakness cannot prove randomness, but it catches typical hand-typed secrets.
func Weakness(s string) string {
	distinct := map[byte]bool{}
	steps := 0
	for i := range len(s) {
		distinct[s[i]] = true
		if i > 0 && max(s[i], s[i-1])-min(s[i], s[i-1]) <= 1 {
			steps++
		}
	}
	switch {
	case strings.Contains(strings.TrimRight(s, "="), "="):
		return "contains = in the middle and looks like two secrets: " +
			"make sure that each file ends with a newline before concatenating files"
	case strings.HasPrefix(s, "replace-this"):
		return "is an example from the documentation"
	case len(s) < MinSecretLength:
		return fmt.Sprintf("has %d characters, at least %d are needed", len(s), MinSecretLength)
	case len(distinct) < minDistinctChars:
		return fmt.Sprintf("has only %d different characters", len(distinct))
	case isPeriodic(s):
		return "is a repeating pattern"
	case steps > len(s)/2:
		return "is mostly a sequence such as abc or 123"
	}
	return ""
}

// isPeriodic reports whether s consists of one repeated part.
func isPeriodic(s string) bool {
	for period := 1; period <= len(s)/2; period++ {
		if s[period:] == s[:len(s)-period] {
			return true
		}
	}
	return false
}

// WorldReadable returns those of the files that are accessible to all users.
func WorldReadable(files ...string) []string {
	return slices.DeleteFunc(files, func(file string) bool {
		info, err := os.Stat(file)
		return err != nil || info.Mode()&0o007 == 0
	})
}
