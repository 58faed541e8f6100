//go:build !windows

package netio

import "syscall"

// Callers need to know why a socket has failed: a refused connection, for example, shows that a node's process has
// ended. The constants of package syscall do not match the errors that sockets return on Windows. So callers
// compare with these names, which errno_windows.go defines for Windows.
const (
	ErrRefused = syscall.ECONNREFUSED
	ErrReset   = syscall.ECONNRESET
	ErrBroken  = syscall.EPIPE // a write to a connection that has ended
	ErrInUse   = syscall.EADDRINUSE
)
