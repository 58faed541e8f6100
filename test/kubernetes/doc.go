// Package kubernetes tests the manifest of docs/production/containers.md without a cluster. It decodes the
// manifest with the types of Kubernetes, and runs its node and its worker as plain processes.
//
// It is a module of its own, so that Kelpie does not require those types. Run "make manifest-check".
package kubernetes
