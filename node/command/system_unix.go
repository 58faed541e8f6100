//go:build unix

package command

import "syscall"

func checkSystem() error { return nil }

func kill(pid int, s syscall.Signal) error { return syscall.Kill(pid, s) }

func makeFIFO(path string) error { return syscall.Mkfifo(path, 0o600) }
