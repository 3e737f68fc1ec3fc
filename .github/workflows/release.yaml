# Builds a release from a tag, attests its provenance, and creates a draft on GitHub. docs/internals/releasing.md
# describes the whole procedure. This workflow has not run on GitHub yet. It passes actionlint.
name: Release

on:
  push:
    tags: ["v*"]

permissions: {}

jobs:
  # The build runs code from dependencies, so it may neither sign nor publish.
  build:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    permissions:
      contents: read
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0
          persist-credentials: false
      - name: Check that the tags of tools/tag-go-modules.sh were pushed
        run: |
          git merge-base --is-ancestor HEAD "refs/tags/api/$GITHUB_REF_NAME"
          git merge-base --is-ancestor HEAD "refs/tags/client/$GITHUB_REF_NAME"
      # The wheel and the jar depend on the versions of setuptools and javac, and users verify a release on Debian 12.
      - run: |
          docker run --rm --pull always -v "$PWD:/src" -w /src \
            -e VERSION="$GITHUB_REF_NAME" -e COMMIT="$(git rev-parse HEAD)" golang:1.27-bookworm bash -ec '
              apt-get -qq update
              apt-get -qq install --no-install-recommends openjdk-17-jdk-headless python3-setuptools python3-wheel
              git config --global --add safe.directory /src
              bash .ci/vulncheck --release
              bash tools/release.sh'
      - run: sudo bash tools/try.sh
      - uses: actions/upload-artifact@v4
        with:
          name: dist
          path: dist/
          if-no-files-found: error

  # Only this job can sign. It does not check out the repository, and runs nothing that the build has produced.
  sign:
    needs: build
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    permissions:
      id-token: write # sign the attestation
      attestations: write # store the attestation
    steps:
      - uses: actions/download-artifact@v5
        with:
          name: dist
          path: dist
      - run: sha256sum --check --strict SHA256SUMS
        working-directory: dist
      - uses: actions/attest-build-provenance@v3
        with:
          subject-checksums: dist/SHA256SUMS

  draft:
    needs: sign
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    permissions:
      contents: write # create the release
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/download-artifact@v5
        with:
          name: dist
          path: dist
      - run: bash tools/draft-release.sh "$GITHUB_REF_NAME"
        env:
          GH_TOKEN: ${{ github.token }}
