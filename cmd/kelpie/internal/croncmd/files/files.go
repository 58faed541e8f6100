// Package files finds and reads the crontabs of a host, and refuses those that another user could change.
package files

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"syscall"
	"time"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/cli"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/croncmd/crontab"
)

// File is a crontab, or a folder that cannot be read.
type File struct {
	Path     string
	Text     []byte
	Owner    int
	Modified time.Time

	Fault   string // why it cannot be read or trusted. It may have Text all the same
	Ignored string // why it is no crontab
}

// Look reads files, and those in folders. modified is the last change of one of them, or of such a folder.
func Look(paths []string) (all []File, modified time.Time) {
	for _, path := range paths {
		info, err := os.Stat(path)
		if err == nil && info.ModTime().After(modified) {
			modified = info.ModTime()
		}
		if err == nil && info.IsDir() {
			all = append(all, inFolder(path)...)
		} else {
			all = append(all, read(path))
		}
	}
	for _, f := range all {
		if f.Modified.After(modified) {
			modified = f.Modified
		}
	}
	return all, modified
}

func inFolder(folder string) (all []File) {
	entries, err := os.ReadDir(folder)
	if err != nil {
		return []File{{Path: folder, Fault: cli.FileError(err).Error()}}
	}
	refusal := checkFolder(folder)
	if refusal != nil && len(entries) == 0 {
		return []File{{Path: folder, Fault: refusal.Error()}}
	}
	for _, entry := range entries {
		f := File{Path: filepath.Join(folder, entry.Name())}
		f.Ignored = whyIgnored(f.Path, entry)
		if f.Ignored == "" {
			f = read(f.Path)
		}
		if f.Ignored == "" && refusal != nil {
			f.Fault = refusal.Error()
		}
		all = append(all, f)
	}
	return all
}

var (
	notInCronD = regexp.MustCompile(`[^A-Za-z0-9_-]`)
	leftover   = regexp.MustCompile(`^[.#]|^tmp\.|~$|\.(bak|old|orig|save|swp|tmp|disabled|off|[\d-]{6,}|dpkg-\w+|rpm\w+)$`)
)

func whyIgnored(path string, entry fs.DirEntry) string {
	switch {
	case entry.IsDir():
		return "it is a folder"
	case crontab.SortOf(path) == crontab.System && notInCronD.MatchString(entry.Name()):
		return "as in cron, its name may have only letters, digits, _ and -, and no dot"
	case leftover.MatchString(entry.Name()):
		return "its name is that of a hidden file or of a backup"
	}
	return ""
}

// read checks the way to the file first. If nobody else can change that, the open file is the one that was meant.
func read(path string) File {
	f, refusal := File{Path: path}, checkWay(path, rulesFor(path))
	info, err := f.load()
	if err == nil && refusal == nil {
		refusal = rulesFor(path).checkFile(info)
	}
	if err != nil {
		f.Fault = cli.FileError(err).Error()
	} else if refusal != nil {
		f.Fault = refusal.Error()
	}
	return f
}

func (f *File) load() (fs.FileInfo, error) {
	file, err := os.OpenFile(f.Path, os.O_RDONLY|syscall.O_NONBLOCK|syscall.O_NOCTTY, 0) // a named pipe must not block
	if err != nil {
		return nil, err
	}
	defer file.Close()
	info, err := file.Stat()
	if err != nil {
		return nil, err
	}
	if !info.Mode().IsRegular() {
		return nil, errors.New("is no regular file")
	}
	f.Owner, f.Modified = ownerOf(info), info.ModTime()
	f.Text, err = io.ReadAll(io.LimitReader(file, crontab.MaxBytes+1))
	return info, err
}
