//go:build unix && !linux

package command

import "syscall"

// attributes make a child the leader of its own session.
func attributes() *syscall.SysProcAttr { return &syscall.SysProcAttr{Setsid: true} }
