package netio

import "golang.org/x/sys/windows"

// The errors of sockets: see errno.go.
const (
	ErrRefused = windows.WSAECONNREFUSED
	ErrReset   = windows.WSAECONNRESET
	ErrBroken  = windows.WSAECONNABORTED
	ErrInUse   = windows.WSAEADDRINUSE
)
