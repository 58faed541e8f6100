//go:build unix && !linux

package command

import "syscall"

// attributes returns the settings with which the program of a job is started on Unix systems other than Linux, such
// as macOS. The program gets its own session and process group, so that a Ctrl-C for the node does not reach it,
// and so that the node can signal the program together with its children. Unlike on Linux, the kernel does not kill
// the program when the node dies.
func attributes() *syscall.SysProcAttr { return &syscall.SysProcAttr{Setsid: true} }
