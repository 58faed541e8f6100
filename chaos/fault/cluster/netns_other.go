//go:build !linux

package cluster

import (
	"context"
	"errors"
)

// namespaces stands in for the network namespaces of netns_linux.go on systems other than Linux, so that the
// package compiles there. A chaos scenario that needs a namespace for each node, for example to pull a node's
// network cable, fails at its start with a clear error. All other scenarios use loopback addresses, and never reach
// this type.
type namespaces struct{ loopback }

func newNamespaces(Spec) network { return namespaces{} }

func (namespaces) open(context.Context) error {
	return errors.New("network namespaces need Linux: run without them here")
}
