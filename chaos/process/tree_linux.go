package process

import "golang.org/x/sys/unix"

// adoptOrphans makes this program the new parent of each descendant whose own parent ends. Normally such an orphan
// would go to process 1. Group.OwnDescendants would then not find it among this program's descendants, and would
// leave it running after a test.
func adoptOrphans() { _ = unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0) }
