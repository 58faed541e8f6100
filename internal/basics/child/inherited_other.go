//go:build !linux

package child

// CloseInherited does nothing on this system. On Linux it keeps the programs of jobs from inheriting open files
// that this process has inherited from its parent. There is no portable way to do that, so here the parent must not
// pass such files on.
func CloseInherited() {}
