package process

import "golang.org/x/sys/unix"

// adoptOrphans makes this program the parent of each descendant whose own parent ends.
func adoptOrphans() { _ = unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0) }
