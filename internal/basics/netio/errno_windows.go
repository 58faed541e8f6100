package netio

import "golang.org/x/sys/windows"

// These are the errors of sockets on Windows, which the constants of package syscall do not match. errno.go defines
// the same names for all other systems, so that callers can test for these errors in one way.
const (
	ErrRefused = windows.WSAECONNREFUSED
	ErrReset   = windows.WSAECONNRESET
	ErrBroken  = windows.WSAECONNABORTED
	ErrInUse   = windows.WSAEADDRINUSE
)
