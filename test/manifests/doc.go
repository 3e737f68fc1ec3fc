// Package manifests validates the files in deploy/ against the sidelock binary and the platforms that they target.
//
// The files in deploy/kubernetes are combined with kustomize, and the charts in deploy/helm rendered with Helm. The
// result is decoded as strictly as an API server would decode it, and checked against the rules in rules.go. A test
// verifies that every rule can fail. The pods, the systemd unit and the Nomad job are then run as realistically as is
// possible without their platforms: the real binary is started with their arguments and environment, on loopback
// addresses and in temporary directories.
//
// It is a separate module so that sidelock does not depend on the Kubernetes API.
package manifests
