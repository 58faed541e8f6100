//go:build !linux

package process

// adoptOrphans does nothing on this system. On Linux it makes this program the new parent of each descendant whose
// own parent ends, so that Group.OwnDescendants can still find and kill that orphan. Here, such an orphan may be
// left running.
func adoptOrphans() {}
