//go:build !linux

package child

// CloseInherited has no portable form: the parent of this process must not pass on descriptors.
func CloseInherited() {}
