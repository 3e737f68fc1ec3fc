package mtls

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/sidelock/sidelock/internal/reload"
)

const (
	// MinSecretLength is the minimum length of a secret in bytes.
	MinSecretLength = 32

	// minDistinctChars is the minimum number of distinct characters in a secret. A random secret of 32 hexadecimal
	// digits fails this check with a probability of less than one in ten million.
	minDistinctChars = 8

	// MaxSecrets is the maximum number of secrets in a file. A rotation needs two.
	MaxSecrets = 8
)

// generateSecretHint is appended to errors about a secret.
const generateSecretHint = "generate one with: openssl rand -base64 32"

// loadSecret builds a tlsState from a file with one secret per line.
func loadSecret(file string) (*tlsState, error) {
	content, err := reload.ReadFile(file)
	if errors.Is(err, os.ErrPermission) { // the file may be right, and a new secret would lock this node out
		return nil, fmt.Errorf("the peer secret file cannot be read: %w", err)
	}
	if err != nil {
		return nil, fmt.Errorf("the peer secret file cannot be read: %w; correct --peer-secret-file, or %s", err,
			generateSecretHint)
	}
	secrets, err := parseSecrets(string(content))
	if err != nil {
		return nil, fmt.Errorf("%s is not a valid peer secret file: %w", file, err)
	}
	s, err := tlsStateFromSecrets(secrets)
	if err != nil {
		return nil, err
	}
	s.worldReadableFiles = WorldReadableFiles(file)
	return s, nil
}

// parseSecrets returns the secrets in the content of a secret file, in order. This node's certificate is issued
// from the first one. Errors refer to line numbers and never reveal a secret.
func parseSecrets(content string) ([]string, error) {
	if strings.Contains(content, "-----BEGIN ") {
		return nil,
			errors.New("it contains PEM data: pass certificates and keys to --peer-tls-ca, " +
				"--peer-tls-cert and --peer-tls-key; " +
				generateSecretHint)
	}
	var secrets []string
	lineNum := 0
	for line := range strings.Lines(content) {
		lineNum++
		line = strings.TrimSpace(strings.TrimPrefix(line, "\ufeff")) // each part of a concatenation may have a mark
		if line == "" || strings.HasPrefix(line, "#") || slices.Contains(secrets, line) {
			continue
		}
		if extra := describeExtraText(line); extra != "" { // a new secret would lock this node out, so do not suggest one
			return nil, fmt.Errorf("the secret in line %d %s; if running nodes use this very text, rotate it first", lineNum, extra)
		}
		if strings.ContainsFunc(line, isNonPrintableASCII) {
			return nil, fmt.Errorf("line %d contains a character that is not printable ASCII: "+
				"secrets must be text that is identical on every machine; %s", lineNum, generateSecretHint)
		}
		if weakness := DescribeWeakSecret(line); weakness != "" {
			return nil, fmt.Errorf("the secret in line %d %s; %s", lineNum, weakness, generateSecretHint)
		}
		secrets = append(secrets, line)
	}
	if len(secrets) == 0 {
		return nil, errors.New("it contains no secret, only comments or blank lines; " + generateSecretHint)
	}
	if len(secrets) > MaxSecrets {
		return nil, fmt.Errorf("it has %d secrets, but at most %d are allowed. "+
			"To fix: remove the old secrets that no longer come first in any node's file", len(secrets),
			MaxSecrets)
	}
	return secrets, nil
}

// describeExtraText describes what a line has besides its secret, or returns "". Some tools remove such text and others
// keep it, so nodes would derive different secrets from one file.
func describeExtraText(line string) string {
	words := strings.Fields(line)
	switch {
	case strings.IndexAny(line, `"'`) == 0 && strings.Contains(line[1:], line[:1]):
		return "is in quotes: remove them (`docker run --env-file` keeps them)"
	case len(words) > 1 && strings.HasPrefix(words[1], "#"):
		return "is followed by a comment: move that to a line of its own"
	case len(words) > 1:
		return "contains white space: write one secret per line, and end each line with a newline"
	}
	return ""
}

func isNonPrintableASCII(r rune) bool { return r < ' ' || r > '~' }

// DescribeWeakSecret describes an obvious weakness of a secret or API key, or returns "" if it finds none. A secret
// must be random, because an attacker who can reach the peer port can test guesses offline against this node's
// certificate. The check cannot prove that a secret is random, but it catches typical hand-typed secrets.
func DescribeWeakSecret(s string) string {
	distinct := map[byte]bool{}
	sequential := 0
	for i := range len(s) {
		distinct[s[i]] = true
		if i > 0 && max(s[i], s[i-1])-min(s[i], s[i-1]) <= 1 {
			sequential++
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
	case isRepeatingPattern(s):
		return "is a repeating pattern"
	case sequential > len(s)/2:
		return "is mostly a sequence such as abc or 123"
	}
	return ""
}

// isRepeatingPattern reports whether s consists of one repeated part.
func isRepeatingPattern(s string) bool {
	for period := 1; period <= len(s)/2; period++ {
		if s[period:] == s[:len(s)-period] {
			return true
		}
	}
	return false
}

// WorldReadableFiles returns those of the files that are accessible to all users. It omits the files of a Kubernetes
// volume, such as a Secret: only the containers that mount it can reach them, and chmod cannot change their mode.
func WorldReadableFiles(files ...string) []string {
	return slices.DeleteFunc(files, func(file string) bool {
		info, err := os.Stat(file)
		return err != nil || info.Mode()&0o007 == 0 || isWrittenByKubelet(file)
	})
}

// isWrittenByKubelet reports whether a file is a link into "..data", through which the kubelet updates a volume. A
// read-only mount would prove less, because systemd and Docker mount the host's own files that way.
func isWrittenByKubelet(file string) bool {
	target, err := os.Readlink(file)
	return err == nil && filepath.Dir(target) == "..data"
}
