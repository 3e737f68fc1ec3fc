package mtls

import (
	"bytes"
	"encoding/hex"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

func TestParseSecrets_OnePerLine(t *testing.T) {
	for name, m := range map[string]struct {
		content string
		want    []string
	}{
		"one":                   {oldSecret, []string{oldSecret}},
		"newline at the end":    {oldSecret + "\n", []string{oldSecret}},
		"two":                   {newSecret + "\n" + oldSecret + "\n", []string{newSecret, oldSecret}},
		"comments and spaces":   {"# of May\n\n  " + newSecret + "\t \r\n#" + otherSecret + "\n" + oldSecret, []string{newSecret, oldSecret}},
		"the same one twice":    {newSecret + "\n" + oldSecret + "\n" + newSecret, []string{newSecret, oldSecret}},
		"hexadecimal":           {"9f86d081884c7d659a2feaa0c55ad015a3bf4f1b2b0b822cd15d6c15b0f00a08", []string{"9f86d081884c7d659a2feaa0c55ad015a3bf4f1b2b0b822cd15d6c15b0f00a08"}},
		"as short as it may be": {"4f1b2b0b822cd15d6c15b0f00a089f86", []string{"4f1b2b0b822cd15d6c15b0f00a089f86"}},
	} {
		t.Run(name, func(t *testing.T) {
			if got, err := parseSecrets(m.content); err != nil || !slices.Equal(got, m.want) {
				t.Errorf("%q, %v", got, err)
			}
		})
	}
}

func TestFromSecret_InvalidSecret_IsRejectedWithHint(t *testing.T) {
	many := ""
	for i := range MaxSecrets + 1 {
		many += strings.Replace(oldSecret, "q8", "q"+string(rune('A'+i)), 1) + "\n"
	}
	for name, m := range map[string]struct{ content, want string }{
		"empty":                    {"", "no secret"},
		"comments":                 {"# " + oldSecret + "\n\n", "no secret"},
		"short":                    {oldSecret + "\n" + oldSecret[:31], "line 2 has 31 characters, at least 32"},
		"one character":            {strings.Repeat("x", 64), "line 1 has only 1 different"},
		"few characters":           {strings.Repeat("1001101000111", 4) + "abc", "only 5 different characters"},
		"two in one line":          {strings.Repeat("Kx0", 3) + "9vTq7LmN2wRz5bYcE8hJ4sDfG6aUe1oP3iV=" + "Zq8Wn3Xe7Rk2Tm6Yb1Uc5Ip9Oa4Sd0Fg8Hj7Lv3Mx=", "looks like two secrets"},
		"a word over and over":     {strings.Repeat("changeme-", 5), "is a repeating pattern"},
		"a word over, and a piece": {strings.Repeat("correct-horse", 3) + "corr", "is a repeating pattern"},
		"the alphabet":             {"abcdefghijklmnopqrstuvwxyz0123456789", "is mostly a sequence"},
		"backwards":                {"zyxwvutsrqponmlkjihgfedcba9876543210", "is mostly a sequence"},
		"bytes":                    {oldSecret + "\n\x8f\x02" + strings.Repeat("\xfe", 40), "line 2 contains a character that is not printable"},
		"NUL":                      {oldSecret + "\x00", "line 1 contains a character"},
		"another script":           {strings.Repeat("Schlüssel", 4), "not printable ASCII"},
		"a private key":            {"-----BEGIN PRIVATE KEY-----\n" + oldSecret, "PEM"},
		"too many":                 {many, "9 secrets, but at most 8"},
	} {
		t.Run(name, func(t *testing.T) {
			file := filepath.Join(t.TempDir(), "s")
			must(t, os.WriteFile(file, []byte(m.content), 0o600))
			_, err := FromSecret(t.Context(), file, nil)
			if err == nil {
				t.Fatal("accepted")
			}
			want := []string{file, m.want}
			if name != "too many" {
				want = append(want, "openssl rand -base64 32")
			}
			if gap := missingSubstrings(err.Error(), want); len(gap) > 0 {
				t.Errorf("%q is missing from the error: %v", gap, err)
			}
			if strings.Contains(err.Error(), oldSecret[:12]) || strings.Contains(err.Error(), "changeme") {
				t.Errorf("the secret is in the error: %v", err)
			}
		})
	}
	if _, err := FromSecret(t.Context(), filepath.Join(t.TempDir(), "none"), nil); err == nil ||
		len(missingSubstrings(err.Error(), []string{"cannot be read", "none", "--peer-secret-file", "openssl rand"})) > 0 {
		t.Errorf("%v", err)
	}
}

// Nodes of every release must derive the same CA, or a rolling upgrade would partition the cluster.
func TestDeriveCA_IsStableAcrossReleases(t *testing.T) {
	ca, key, err := deriveCA(oldSecret)
	must(t, err)
	if got := hex.EncodeToString(key.Seed()); got != goldenSeed {
		t.Errorf("the seed is %s now, and was %s", got, goldenSeed)
	}
	again, _, err := deriveCA(oldSecret)
	must(t, err)
	if !bytes.Equal(ca.Raw, again.Raw) {
		t.Error("one secret has two CAs")
	}
	if fingerprint(t, newSecret) == fingerprint(t, oldSecret) {
		t.Error("two secrets have one CA")
	}
}

// goldenSeed was computed by another program: HKDF-SHA-256 of oldSecret, without salt.
const goldenSeed = "3b9cd05a09377c2106f432345b693f3036a77e78df1981f3386afb4d88c8af3b"

func TestFromSecret_WorldReadableFile_Warns(t *testing.T) {
	file := secretFile(t, oldSecret)
	opened := func() *logRecorder {
		_, log, _ := openManager(t, func(log *slog.Logger) (*Manager, error) { return FromSecret(t.Context(), file, log) })
		return log
	}
	if log := opened(); log.count("WARN") != 0 || log.count("INFO peer connections are encrypted", "issuing="+
		fingerprint(t, oldSecret)) != 1 {
		t.Errorf("want no warning about a file that only its owner can read, got:\n%s", log.text())
	}
	for _, mode := range []os.FileMode{0o644, 0o604} {
		must(t, os.Chmod(file, mode))
		if log := opened(); log.count("WARN", file, "chmod 600") != 1 {
			t.Errorf("want one warning about a file with mode %o, got:\n%s", mode, log.text())
		}
	}
}

func TestWorldReadableFiles_KubernetesVolume_IsOmitted(t *testing.T) {
	for dirName, want := range map[string]int{"..data": 0, "data": 1} {
		volume := t.TempDir()
		link, target := filepath.Join(volume, "peer.secret"), filepath.Join(dirName, "peer.secret")
		must(t, os.Mkdir(filepath.Join(volume, dirName), 0o700))
		must(t, os.WriteFile(filepath.Join(volume, target), []byte(oldSecret), 0o600))
		must(t, os.Symlink(target, link))
		must(t, os.Chmod(link, 0o644))
		if got := WorldReadableFiles(link); len(got) != want {
			t.Errorf("a link to %s: got %q, want %d files", target, got, want)
		}
	}
}

func TestParseSecrets_MarksAndCommentLines_AreIgnored(t *testing.T) {
	got, err := parseSecrets("\ufeff# für Zürich\r\n" + oldSecret + "\r\n\ufeff" + newSecret + "\r\n  # 'x' y\r\n")
	if err != nil || !slices.Equal(got, []string{oldSecret, newSecret}) {
		t.Errorf("got %q, %v", got, err)
	}
}

func TestParseSecrets_ExtraText_IsRejectedAsSuch(t *testing.T) {
	const hex = "9f3c1a7be0d24c58a6b1f07e93d5c2481b6e0fa7d39c5e82"
	for text, want := range map[string]string{
		`"` + hex + `"`:       "in quotes",
		`'` + oldSecret + `'`: "in quotes",
		hex + " # rotated":    "followed by a comment",
		hex + "\t#":           "followed by a comment",
		hex + " " + hex:       "white space",
		hex + "\r" + hex:      "white space",
	} {
		_, err := parseSecrets(text)
		if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "generate") ||
			strings.Contains(err.Error(), hex[:8]) {
			t.Errorf("%q: got %v, want %q without the secret, and without the advice to generate one", text, err, want)
		}
	}
}
