#!/usr/bin/env bash
# Builds the .deb and .rpm packages from the content of a release archive: the binary, the output of tools/manpages and
# the licenses. Set SOURCE_DATE_EPOCH to make the packages reproducible.
#
#     VERSION=v1.0.0 GOARCH=amd64 bash tools/packages/build.sh ARCHIVE_DIR OUTPUT_DIR
set -euo pipefail
: "${VERSION:?set VERSION to the release version, such as v1.0.0}" "${GOARCH:?set GOARCH to that of the binary}"
archive=$(realpath "${1:?pass the directory that contains the binary}")
output=$(realpath "${2:?pass the output directory}")
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
nfpm=$(GOARCH= go tool -modfile=tools/mod/go.mod -n nfpm)

stage=$(mktemp -d)
trap 'rm -rf "$stage"' EXIT
cp -r "$archive"/. deploy/systemd/. tools/packages/. "$stage"
cd "$stage"
# Without a path, systemd would prefer a binary that a manual installation left in /usr/local/bin.
sed -i -e 's|^ExecStart=sidelock |ExecStart=/usr/bin/sidelock |' -e '/^# systemd looks for the binary/d' sidelock.service
gzip -n9 man/*.1
chmod -R u=rwX,go=rX . # do not depend on the umask
for format in deb rpm; do
  "$nfpm" package --config nfpm.yaml --packager $format --target .
done
# The version of a prerelease contains a tilde. GitHub would rename such a file, so that it no longer matches SHA256SUMS.
for package in *.deb *.rpm; do
  mv "$package" "$output/${package//\~/-}"
done
