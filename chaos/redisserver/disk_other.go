//go:build !linux

package redisserver

import "errors"

// limitFiles always fails on this system. On Linux, Server.Disk uses it to simulate a full disk for a test, by
// limiting the size of the files that a running Redis may write. Other systems cannot change that limit for another
// process.
func limitFiles(int, uint64) error {
	return errors.New("cannot simulate a full disk here: only Linux limits the files of a running process")
}
