// Package k8s is part of the replacement.
package k8s

type Provider struct{}
