//go:build unix

package child

// descriptor is the type by which package syscall names an open file.
type descriptor = int
