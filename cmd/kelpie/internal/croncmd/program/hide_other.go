//go:build !linux

package program

import "errors"

// HideAgent does nothing, because only Linux lets the agent hide its token from its programs in this way.
func HideAgent() error { return nil }

// RunAsInit returns an error, because it is needed only for process 1 of a Linux container.
func RunAsInit() (exitCode int, _ error) { return 0, errors.ErrUnsupported }
