#!/usr/bin/env bash
# Checks that releases are reproducible. It builds the checked-out commit twice in different directories, the second
# time with a restrictive umask and a different time zone, and compares all artifacts.
#
#     VERSION=v1.0.0 bash tools/reproduce.sh linux/amd64
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
export VERSION=${VERSION:-v0.0.0} COMMIT
COMMIT=$(git rev-parse HEAD)
copy=$(mktemp -d)
trap 'rm -rf "$copy"' EXIT
git clone -q . "$copy/here"
git clone -q . "$copy/elsewhere/deeper"
(cd "$copy/here" && bash tools/release.sh "$@" > /dev/null)
(cd "$copy/elsewhere/deeper" && umask 077 && TZ=Pacific/Kiritimati bash tools/release.sh "$@" > /dev/null)
diff -r "$copy/here/dist" "$copy/elsewhere/deeper/dist"
sed 's/$/ is the same, built elsewhere/' "$copy/here/dist/SHA256SUMS"
