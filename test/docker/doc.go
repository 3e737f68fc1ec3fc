// Package docker builds the container image and runs it with a Docker engine, on its own and as the
// clusters in deploy/compose.yaml and deploy/compose/scale.yaml.
package docker
