//go:build !linux

package process

// adoptOrphans does nothing: only Linux has a call for it.
func adoptOrphans() {}
