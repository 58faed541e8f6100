// Package atomicfile replaces a file in one step. A reader sees either the old content or the new
// content, and so does the next start after a power cut.
package atomicfile

import (
	"cmp"
	"errors"
	"os"
	"path/filepath"
	"runtime"
)

// Write replaces the file at path with content. The umask applies to mode.
func Write(path string, content []byte, mode os.FileMode) error {
	return Fill(path, mode, func(f *os.File) error {
		_, err := f.Write(content)
		return err
	})
}

// Fill creates the file path.new, lets fill write it and set its owner, and then renames it to path.
// If fill fails, the file at path stays as it was.
func Fill(path string, mode os.FileMode, fill func(*os.File) error) error {
	draft := path + ".new"
	_ = os.Remove(draft) // a killed process may have left a draft, which must not pass on its rights
	f, err := os.OpenFile(draft, os.O_RDWR|os.O_CREATE|os.O_EXCL, mode)
	if err != nil {
		return err
	}
	err = cmp.Or(fill(f), f.Sync(), f.Close())
	if err == nil {
		err = os.Rename(draft, path)
	}
	if err != nil {
		_ = os.Remove(draft) // the next call tries again
		return err
	}
	return SyncDir(filepath.Dir(path))
}

// SyncDir writes the entries of a directory to the disk, so that a rename in it survives a power cut.
func SyncDir(path string) error {
	if runtime.GOOS == "windows" { // it has no such call for directories
		return nil
	}
	dir, err := os.Open(path)
	if err != nil {
		return err
	}
	return errors.Join(dir.Sync(), dir.Close())
}
