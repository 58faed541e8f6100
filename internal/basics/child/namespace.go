package child

import "context"

// Namespace says where a node keeps its jobs. A node puts its Namespace into the context of its handlers, so
// that a handler which starts a program can pass it on without any option.
type Namespace struct {
	Redis  string // the address, which may contain a password
	Prefix string
}

type namespaceKey struct{}

// WithNamespace returns a context that carries n.
func WithNamespace(ctx context.Context, n Namespace) context.Context {
	return context.WithValue(ctx, namespaceKey{}, n)
}

// NamespaceOf returns the Namespace in ctx. It finds none if a handler runs without a node, as in a unit test.
func NamespaceOf(ctx context.Context) (n Namespace, found bool) {
	n, found = ctx.Value(namespaceKey{}).(Namespace)
	return n, found
}
