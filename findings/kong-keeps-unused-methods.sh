#!/usr/bin/env bash
# Topic: Go runtime and libraries
# kong 1.17.0: a program that parses its flags with kong contains all exported methods of every
# library.
#
# Expected by most people: the Go linker drops what a program does not use. A library for flags adds
# its own size.
#
# Observed: the program below sends one HTTP request. With kong it has twice as many exported
# methods of net/http as with cobra, and is 2.3 MB larger. A program with more libraries grows more:
# sidelock shrank from 36.8 to 25.6 MB when it changed to cobra.
#
# Source: kong finds hooks, such as AfterApply, with reflect's MethodByName and a name that is not
# constant. The linker cannot know which methods this will call, so it keeps every exported method
# of every type that the program uses. Any template of text/template has the same effect.
set -euo pipefail

kong=v1.17.0 cobra=v1.10.2
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
mkdir kong cobra
cat >kong/main.go <<'GO'
package main

import (
	"net/http"

	"github.com/alecthomas/kong"
)

func main() {
	var flags struct{ URL string }
	kong.Parse(&flags)
	http.Get(flags.URL)
}
GO
cat >cobra/main.go <<'GO'
package main

import (
	"net/http"

	"github.com/spf13/cobra"
)

func main() {
	var url string
	command := &cobra.Command{Use: "get", Run: func(*cobra.Command, []string) { http.Get(url) }}
	command.Flags().StringVar(&url, "url", "", "")
	command.Execute()
}
GO
go mod init finding >/dev/null 2>&1
go get "github.com/alecthomas/kong@$kong" "github.com/spf13/cobra@$cobra" >/dev/null 2>&1
go mod tidy >/dev/null 2>&1
echo "kong $kong, cobra $cobra, $(go env GOVERSION)"
unused='net/http.(*Request).MultipartReader'
output=
for library in kong cobra; do
  go build -o program "./$library"
  go tool nm program >symbols
  echo "$library: $(wc -c <program) bytes, $(grep -cE ' T net/http\.\(?\*?[A-Za-z]+\)?\.[A-Z]' symbols) exported methods of net/http"
  if grep -qF "$unused" symbols; then answer=yes; else answer=no; fi
  output+="$library: has the unused method $unused: $answer"$'\n'
done
printf %s "$output"
expected="kong: has the unused method $unused: yes
cobra: has the unused method $unused: no
"
if [ "$output" != "$expected" ]; then
  echo "this has changed" >&2
  exit 1
fi
