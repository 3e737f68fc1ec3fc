#!/usr/bin/env bash
# Creates a draft release on GitHub, with the files in dist/ and the tag's section of the changelog. It requires the
# GitHub CLI.
#
#     bash tools/draft-release.sh v1.0.0
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
tag=${1:?pass the tag, such as v1.0.0}
notes=$(awk -v tag="$tag" '/^## / { found = ($2 == tag); next } found' CHANGELOG.md)
if [ -z "$notes" ]; then
  echo "CHANGELOG.md has no section for $tag; add one with the heading '## $tag (DATE)'" >&2
  exit 1
fi
# GitHub does not infer this from the tag, and would present a release candidate as the latest release.
prerelease=false
[[ $tag != *-* ]] || prerelease=true
gh release create "$tag" --draft --prerelease=$prerelease --verify-tag --title "$tag" --notes-file - dist/* <<<"$notes"
