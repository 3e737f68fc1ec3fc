// Package k8s is a stub for the Kubernetes provider of the discovery library that Vault imports; see package discover.
package k8s

type Provider struct{}
