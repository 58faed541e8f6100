//go:build !linux

package redisserver

import "errors"

func limitFiles(int, uint64) error {
	return errors.New("cannot simulate a full disk here: only Linux limits the files of a running process")
}
