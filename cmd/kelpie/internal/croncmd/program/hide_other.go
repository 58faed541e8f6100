//go:build !linux

package program

import "errors"

// HideAgent works only on Linux.
func HideAgent() error { return nil }

// RunAsInit works only on Linux.
func RunAsInit() (exitCode int, _ error) { return 0, errors.ErrUnsupported }
