package mtls

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/sidelock/sidelock/internal/reload"
)

// howToMake ends every error about a secret.
const howToMake = "make one with: openssl rand -base64 32"

// loadSecret makes terms from a file of secrets, one a line.
func loadSecret(file string) (*terms, error) {
	content, err := reload.Read(file)
	if err != nil {
		return nil, fmt.Errorf("the file of the peer secret cannot be read: %w; correct --peer-secret-file, or %s", err,
			howToMake)
	}
	secrets, err := parseSecrets(string(content))
	if err != nil {
		return nil, fmt.Errorf("%s is no file of peer secrets: %w", file, err)
	}
	n, err := derive(secrets)
	if err != nil {
		return nil, err
	}
	n.permissions = ReadableByAll(file)
	return n, nil
}

// parseSecrets returns the secrets of a file, the issuing one first. Its errors name line numbers
// and never show a secret.
func parseSecrets(content string) ([]string, error) {
	if strings.Contains(content, "-----BEGIN ") {
		return nil,
			errors.New("it is in PEM, as certificates and keys are: those belong to --peer-tls-ca, --peer-tls-cert and --peer-tls-key; " +
				howToMake)
	}
	if i := strings.IndexFunc(content, notText); i >= 0 {
		return nil,
			fmt.Errorf(
				"line %d has something in it that is not printable ASCII: secrets are text, which is the same on every machine; %s",
				1+strings.Count(content[:i], "\n"), howToMake)
	}
	var secrets []string
	number := 0
	for line := range strings.Lines(content) {
		number++
		line = strings.TrimSpace(line)
		if line == "" || strings.HasPrefix(line, "#") || slices.Contains(secrets, line) {
			continue
		}
		if fault := Weakness(line); fault != "" {
			return nil, fmt.Errorf("the secret in line %d %s; %s", number, fault, howToMake)
		}
		secrets = append(secrets, line)
	}
	if len(secrets) == 0 {
		return nil, errors.New("it has no secret in it, only comments or nothing; " + howToMake)
	}
	if len(secrets) > MaxSecrets {
		return nil, fmt.Errorf("it has %d secrets, at most %d: remove those that no node issues with any more", len(secrets),
			MaxSecrets)
	}
	return secrets, nil
}

func notText(r rune) bool { return (r < ' ' || r > '~') && r != '\n' && r != '\r' && r != '\t' }

// Weakness returns an obvious weakness of a secret or API key; "" if it finds none. An attacker who
// reaches the peer port can test guesses offline against this node's certificate. So a secret must be
// random. Weakness cannot prove that, but it finds typical typed secrets.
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
		return "has = in its midst, and looks like two secrets: end every line, the last of a file too, before another file is appended"
	case strings.HasPrefix(s, "replace-this"):
		return "is an example from the documentation"
	case len(s) < MinSecret:
		return fmt.Sprintf("has %d characters, at least %d are needed", len(s), MinSecret)
	case len(distinct) < minDistinct:
		return fmt.Sprintf("has only %d different characters", len(distinct))
	case repeats(s):
		return "repeats itself"
	case steps > len(s)/2:
		return "is mostly a row such as abc or 123"
	}
	return ""
}

// repeats reports whether s consists of one repeated part.
func repeats(s string) bool {
	for period := 1; period <= len(s)/2; period++ {
		if s[period:] == s[:len(s)-period] {
			return true
		}
	}
	return false
}

// ReadableByAll returns the files that every user may read.
func ReadableByAll(files ...string) []string {
	return slices.DeleteFunc(files, func(file string) bool {
		info, err := os.Stat(file)
		return err != nil || info.Mode()&0o007 == 0
	})
}
