// Package k8s stubs the one provider that Consul refers to directly.
package k8s

// Provider is never asked.
type Provider struct{}
