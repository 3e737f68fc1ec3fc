#!/usr/bin/env bash
# Compiles the pinned promtool of Prometheus 3 or vmalert-tool of VictoriaMetrics, for the part "rules" of .ci/long.
#
#   bash tools/rule-testers/build.sh promtool|vmalert-tool FILE
#
# The two modules are not in tools/mod, where `make lint` would download all their dependencies on every fresh machine.
set -euo pipefail

output=$(realpath -m "${2:?usage: tools/rule-testers/build.sh promtool|vmalert-tool FILE}")
mkdir -p "$(dirname "$output")"
cd "$(dirname "$0")/$1"

# The speed of these programs does not matter here, but the time to compile them does. The patterns leave out the
# standard library, which is in the build cache already. The tag leaves out the service discovery of Prometheus.
flags=()
for pattern in {github.com,k8s.io,sigs.k8s.io,google.golang.org,cloud.google.com,go.opentelemetry.io}/...; do
  flags+=("-gcflags=$pattern=-N -l -dwarf=false")
done
# Unlike `go build`, `go run` keeps the linked program in the build cache.
CGO_ENABLED=0 GOGC=400 GOFLAGS="-trimpath -buildvcs=false -tags=remove_all_sd" \
  go run "${flags[@]}" -exec install "$(go list tool)" "$output"
