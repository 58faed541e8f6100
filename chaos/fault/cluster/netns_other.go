//go:build !linux

package cluster

import (
	"context"
	"errors"
)

// namespaces exist only on Linux.
type namespaces struct{ loopback }

func newNamespaces(Spec) network { return namespaces{} }

func (namespaces) open(context.Context) error {
	return errors.New("network namespaces need Linux: run without them here")
}
