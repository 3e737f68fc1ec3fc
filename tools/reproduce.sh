#!/usr/bin/env bash
# Checks that releases are reproducible. It builds the checked-out commit twice in different directories, the second
# time with a restrictive umask and a different time zone, and compares all artifacts.
#
#     VERSION=v1.0.0 bash tools/reproduce.sh linux/amd64
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
export VERSION=${VERSION:-v0.0.0} COMMIT
COMMIT=$(git rev-parse HEAD)
tmpdir=$(mktemp -d)
trap 'rm -rf "$tmpdir"' EXIT
git clone -q . "$tmpdir/first"
git clone -q . "$tmpdir/second/nested"
(cd "$tmpdir/first" && bash tools/release.sh "$@" > /dev/null)
(cd "$tmpdir/second/nested" && umask 077 && TZ=Pacific/Kiritimati bash tools/release.sh "$@" > /dev/null)
diff -r "$tmpdir/first/dist" "$tmpdir/second/nested/dist"
sed 's/$/: identical in both builds/' "$tmpdir/first/dist/SHA256SUMS"
