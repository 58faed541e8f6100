package program

import "golang.org/x/sys/unix"

// HideAgent keeps the programs of the agent's own user from reading its memory and /proc/PID/environ,
// which may have the token. Those programs are not hidden themselves, because exec resets the flag.
func HideAgent() error { return unix.Prctl(unix.PR_SET_DUMPABLE, 0, 0, 0, 0) }
