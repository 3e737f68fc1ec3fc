package cli

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// formatName formats the name of a lock or an election for a terminal. It quotes a name that has spaces, commas,
// quotes or invisible characters, so that the reader can tell where the name ends and how it differs from similar ones.
func formatName(name string) string {
	if strings.ContainsFunc(name, func(r rune) bool { return r == ' ' || r == ',' || r == '"' || isUnprintable(r) }) {
		return escapeUnprintable(strconv.Quote(name))
	}
	return name
}

// formatNames formats the names of locks that are acquired together.
func formatNames(names []string) string {
	formatted := make([]string, len(names))
	for i, name := range names {
		formatted[i] = formatName(name)
	}
	return strings.Join(formatted, ",")
}

// quoteForShell puts text in single quotes. Backslashes go outside the quotes, because fish, unlike other shells,
// treats them as escapes inside. Unprintable characters are produced by printf, so that the reader can see them.
func quoteForShell(text string) string {
	quoted := "'" + strings.NewReplacer(`'`, `'\''`, `\`, `'\\'`).Replace(text) + "'"
	return escapeWith(quoted, func(char string) string {
		octal := ""
		for _, b := range []byte(char) {
			octal += fmt.Sprintf(`\%03o`, b)
		}
		return `'"$(printf '` + octal + `')"'`
	})
}

var shellSafePattern = regexp.MustCompile(`^[\w/.:@+,-]+$`)

// nameAsArgument returns name as the last argument of a sidelock command that the user may paste into a shell.
func nameAsArgument(name string) string {
	quoted := name
	if !shellSafePattern.MatchString(name) {
		quoted = quoteForShell(name)
	}
	if strings.HasPrefix(name, "-") {
		return "-- " + quoted
	}
	return quoted
}

// nameListItemPattern matches the first item of a comma-separated list, and the comma that follows it.
var nameListItemPattern = regexp.MustCompile(`^\s*(?:("(?:[^"\\]|\\.)*")|([^",\s][^,]*?))\s*(,|$)`)

func hasInnerAsterisk(item string) bool { return strings.Contains(strings.TrimSuffix(item, "*"), "*") }

// appendNames is like appendCommaSeparated, but an item may be quoted as by [formatName]. An asterisk before the end
// requires quotes, because it is more likely meant as a wildcard, which is supported only at the end.
func appendNames(list *[]string, text string) (err error) {
	for rest := text; ; {
		m := nameListItemPattern.FindStringSubmatch(rest)
		if m == nil {
			return fmt.Errorf("%q has an empty item or misplaced quotes", text)
		}
		name := m[2]
		if hasInnerAsterisk(name) {
			return fmt.Errorf("%q has a wildcard before its end: use a prefix such as order-*, or put"+
				" a literal name in double quotes", name)
		}
		if m[1] != "" {
			if name, err = strconv.Unquote(m[1]); err != nil {
				return fmt.Errorf(`%s has an invalid escape: within quotes, write \\ for a backslash`, m[1])
			}
		}
		if !slices.Contains(*list, name) {
			*list = append(*list, name)
		}
		if rest = rest[len(m[0]):]; m[3] == "" {
			return nil
		}
	}
}
