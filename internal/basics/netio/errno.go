//go:build !windows

package netio

import "syscall"

// The errors of sockets. Windows has other numbers for them than package syscall gives these names there.
const (
	ErrRefused = syscall.ECONNREFUSED
	ErrReset   = syscall.ECONNRESET
	ErrBroken  = syscall.EPIPE // a write to a connection that has ended
	ErrInUse   = syscall.EADDRINUSE
)
