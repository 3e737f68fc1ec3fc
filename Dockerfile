# The image contains a single static binary. It has no shell or packages and does not run as root.
#
#     docker build --build-arg VERSION=v1.0.0 --build-arg COMMIT=$(git rev-parse HEAD) -t sidelock .
#     docker run --rm -it -p 127.0.0.1:5625-5645:5625-5645 sidelock dev    # a cluster for evaluation
#
# To skip the compilation, build the target "prebuilt" from a directory that contains a Linux binary and the licenses.
# That can be this directory after `make`, or an unpacked release archive.
#
#     docker build --target prebuilt -t sidelock -f Dockerfile DIRECTORY
#
# To run it as a sidecar, see deploy/compose.yaml, deploy/kubernetes and docs/operations/kubernetes.md.

# This stage provides an empty directory, since the image has no mkdir.
FROM scratch AS empty
WORKDIR /data

# Release images use the same settings; see tools/image.json.
FROM scratch AS runtime
ARG VERSION=devel
ARG COMMIT=
LABEL org.opencontainers.image.title="sidelock" \
      org.opencontainers.image.description="Lock, lease and leader-election sidecar" \
      org.opencontainers.image.licenses="Apache-2.0" \
      org.opencontainers.image.source="https://github.com/sidelock/sidelock" \
      org.opencontainers.image.version="${VERSION}" \
      org.opencontainers.image.revision="${COMMIT}"
COPY LICENSE THIRD_PARTY_NOTICES /
# Lets docker exec and kubectl exec find the binary by name.
ENV PATH=/
USER 65532:65532
# A new volume inherits the ownership of this directory.
COPY --from=empty --chown=65532:65532 /data /data
VOLUME /data
# The SIDELOCK_DEFAULT_ variables rank below every setting of the user, including the configuration file.
# The API listens only on loopback, for containers that share the network namespace. Port 5626 is for peers, and 5627
# serves read-only probes and metrics.
# The data directory is a subdirectory of the volume, so that the sidecar owns it exclusively and an operator can rename
# it during recovery, which is impossible for a mount point.
# TMPDIR is set because `sidelock dev` needs temporary files and the image has no /tmp.
ENV SIDELOCK_DEFAULT_DATA_DIR=/data/node \
    SIDELOCK_DEFAULT_OPS_ADDR=:5627 \
    TMPDIR=/data
EXPOSE 5626 5627
# Each check starts a process through runc, which costs as much CPU time as a minute of an idle node.
HEALTHCHECK --interval=30s --timeout=3s --start-period=30s CMD ["/sidelock", "status", "--ready"]
ENTRYPOINT ["/sidelock"]
CMD ["serve"]

# This stage fails if the binary is missing, with one exception. Docker's legacy builder also runs the stage for the
# default target, before anything is compiled, so it accepts go.mod in place of the binary. A COPY with wildcards fails
# only if none of them matches, and only BuildKit sets BUILDPLATFORM.
FROM runtime AS prebuilt
ARG BUILDPLATFORM
ARG REQUIRED_FILE=${BUILDPLATFORM:+sidelock}
COPY ${REQUIRED_FILE:-go.mo[d]} sideloc[k] /

FROM golang:1.27 AS build
ARG VERSION=devel
ARG COMMIT=
WORKDIR /src
COPY . .
# The nomsgpack tag drops a 6 MB gin codec that sidelock does not use.
ENV CGO_ENABLED=0 \
    GOFLAGS="-trimpath -buildvcs=false -tags=nomsgpack '-ldflags=-s -w -X github.com/sidelock/sidelock/internal/version.stampedVersion=${VERSION} -X github.com/sidelock/sidelock/internal/version.stampedCommit=${COMMIT}'"
RUN ["go", "build", "-o", "/out/sidelock", "."]

FROM runtime
COPY --from=build /out/sidelock /sidelock
