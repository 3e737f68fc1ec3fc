# Builds a release from a tag, attests its provenance, and creates a draft on GitHub. docs/internals/releasing.md
# describes the whole procedure. This workflow has not run on GitHub yet. It passes actionlint.
name: Release

on:
  push:
    tags: ["v*"]

permissions: {}

jobs:
  release:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    permissions:
      contents: write # create the release
      id-token: write # sign the attestation
      attestations: write # store the attestation
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version: "1.26"
          check-latest: true
          cache: false # a release must not depend on files that another run has written
      - run: VERSION="$GITHUB_REF_NAME" COMMIT="$(git rev-parse HEAD)" bash tools/release.sh
      - run: sudo bash tools/try.sh
      - uses: actions/attest-build-provenance@v3
        with:
          subject-checksums: dist/SHA256SUMS
      - run: bash tools/draft-release.sh "$GITHUB_REF_NAME"
        env:
          GH_TOKEN: ${{ github.token }}
