//go:build !unix

package systemd

import "time"

// monotonic only lets the package compile on Windows, where node.New refuses Config.Systemd.
func monotonic() time.Duration { return 0 }
