//go:build !linux

package program

// HideAgent works only on Linux.
func HideAgent() error { return nil }
