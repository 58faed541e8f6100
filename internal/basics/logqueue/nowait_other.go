//go:build !linux

package logqueue

import "os"

func noWaitWriter(*os.File) func([]byte) int { return nil }
