#!/usr/bin/env bash
# Builds a release in dist/: an archive for each platform, Linux images and packages, the Helm chart, the client
# packages, the SBOM and checksums. The output depends only on the commit, the version, the Go release and the tools that
# build-clients.sh lists; tools/reproduce.sh verifies this.
# The images are not built with Docker, because it embeds the build time and Debian's version labels arm64 images as
# amd64.
#
#     VERSION=v1.0.0 COMMIT=$(git rev-parse HEAD) bash tools/release.sh [OS/ARCH …]
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."
: "${VERSION:?set VERSION to the release version, such as v1.0.0}" "${COMMIT:=}"
targets=("$@")
[ ${#targets[@]} -gt 0 ] || targets=({linux,darwin,windows}/{amd64,arm64})

# Override local settings that would affect the output.
export LC_ALL=C CGO_ENABLED=0 GOAMD64=v1 GOARM64=v8.0 GOFLAGS="-trimpath -buildvcs=false -tags=nomsgpack"
unset TAR_OPTIONS GZIP
ldflags="-s -w -X github.com/sidelock/sidelock/internal/version.stampedVersion=$VERSION -X github.com/sidelock/sidelock/internal/version.stampedCommit=$COMMIT"
mtime=$(git log -1 --format=%ct 2>/dev/null || echo 0) # the commit time, used for every file
number=${VERSION#v}

reproducible_tar() { tar --sort=name --mtime="@$mtime" --owner=0 --group=0 --numeric-owner --mode=u=rwX,go=rX "$@"; }

# build_image NAME ARCH writes an image of the binary in dist/NAME for `docker load`. It consists of one layer, the
# configuration and the tags.
build_image() {
  local dir=dist/image sum
  mkdir -p $dir/data
  reproducible_tar -C "dist/$1" -cf $dir/layer.tar sidelock LICENSE THIRD_PARTY_NOTICES
  reproducible_tar -C $dir -rf $dir/layer.tar --owner=65532 --group=65532 data
  sum=$(sha256sum <$dir/layer.tar)
  sed "s/ARCH/$2/; s/CREATED/$(date -u -d "@$mtime" +%FT%TZ)/; s/VERSION/$VERSION/; s/COMMIT/$COMMIT/; s/LAYER/${sum%% *}/" \
    tools/image.json >$dir/image.json
  echo '[{"Config": "image.json", "RepoTags": ["sidelock:'"$number"'", "sidelock:latest"], "Layers": ["layer.tar"]}]' >$dir/manifest.json
  reproducible_tar -C $dir -c manifest.json image.json layer.tar | gzip -n >"dist/sidelock_${number}_docker_$2.tar.gz"
  rm -r $dir
}

# package_chart writes the archive that `helm package` would write, without compiling Helm.
package_chart() {
  if ! [[ $number =~ ^[0-9]+\.[0-9]+\.[0-9]+(-.+)?$ ]]; then
    echo "skipping the Helm chart, because $VERSION is not a semantic version" >&2
    return
  fi
  cp -r deploy/helm/sidelock dist/
  cp LICENSE dist/sidelock/
  sed -i -E "s/^(version|appVersion): .*/\1: $number/" dist/sidelock/Chart.yaml
  reproducible_tar -C dist -c sidelock | gzip -n9 >"dist/sidelock-$number.tgz"
  rm -r dist/sidelock
}

rm -rf dist
mkdir -p dist/common
SOURCE_DATE_EPOCH=$mtime TZ=UTC go run ./tools/manpages dist/common "$VERSION"
cp README.md CHANGELOG.md LICENSE THIRD_PARTY_NOTICES dist/common/

for target in "${targets[@]}"; do
  os=${target%/*} arch=${target#*/}
  name=sidelock_${number}_${os}_${arch}
  binary=sidelock
  [ "$os" = windows ] && binary=sidelock.exe
  echo "building $name"
  cp -r dist/common "dist/$name"
  GOOS=$os GOARCH=$arch go build -ldflags "$ldflags" -o "dist/$name/$binary" .
  reproducible_tar -C dist -c "$name" | gzip -n >"dist/$name.tar.gz"
  if [ "$os" = linux ]; then
    build_image "$name" "$arch"
    SOURCE_DATE_EPOCH=$mtime GOARCH=$arch bash tools/packages/build.sh "dist/$name" dist
  fi
  rm -r "dist/$name"
done

package_chart
bash tools/build-clients.sh dist
go tool -modfile=tools/mod/go.mod cyclonedx-gomod app -json -std -licenses=false -noserial -notimestamp -output "dist/sidelock_$number.cdx.json" -main . .
rm -r dist/common
(cd dist && sha256sum -- * >SHA256SUMS)
