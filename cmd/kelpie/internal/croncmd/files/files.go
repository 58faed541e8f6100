// Package files finds and reads the crontabs of a host, and refuses those that another user could change.
package files

import (
	"cmp"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"syscall"
	"time"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/cli"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/croncmd/crontab"
)

// File is a crontab, or a folder that cannot be read.
type File struct {
	Path     string
	RealPath string // Path without the links on the way to its folder
	Text     []byte
	Owner    int
	Modified time.Time

	Fault   string // why it cannot be read or trusted. It may have Text all the same
	Ignored string // why it is no crontab. A hidden file or a backup is not read, so it has no Text
}

// Look reads each path that is a file, and the files in each path that is a folder. modified is the time of the
// last change to any of these files or folders.
func Look(paths []string) (all []File, modified time.Time) { return finder{}.look(paths) }

// Preview is Look for "kelpie cron check", and shows how files would be treated after a move to the agent. It
// applies the rules for file names also to a file that is given directly. For a file in one of cron's folders
// (ofCron), it does not check the permissions of the folder, because they do not matter after the move.
func Preview(paths, ofCron []string) (all []File, modified time.Time) {
	return finder{isPreview: true, ofCron: ofCron}.look(paths)
}

type finder struct {
	isPreview bool
	ofCron    []string
}

func (f finder) look(paths []string) (all []File, modified time.Time) {
	for _, path := range paths {
		info, err := os.Stat(path)
		if err == nil && info.ModTime().After(modified) {
			modified = info.ModTime()
		}
		switch {
		case err == nil && info.IsDir():
			all = append(all, f.inFolder(path)...)
		case f.isPreview && crontab.SortOf(path) != crontab.Plain:
			all = append(all, f.entry(path, realPath(filepath.Dir(path))))
		default:
			all = append(all, f.read(path, realPath(filepath.Dir(path))))
		}
	}
	for _, file := range all {
		if file.Modified.After(modified) {
			modified = file.Modified
		}
	}
	return all, modified
}

func realPath(folder string) string {
	resolved, _ := filepath.EvalSymlinks(folder) // after an error, reading the file reports what is wrong
	return cmp.Or(resolved, folder)
}

func (f finder) inFolder(folder string) (all []File) {
	entries, err := os.ReadDir(folder)
	if err != nil {
		return []File{{Path: folder, Fault: cli.FileError(err).Error()}}
	}
	var refusal error
	if !slices.Contains(f.ofCron, folder) {
		refusal = checkFolder(folder)
	}
	if refusal != nil && len(entries) == 0 {
		return []File{{Path: folder, Fault: refusal.Error()}}
	}
	realFolder := realPath(folder)
	for _, entry := range entries {
		file := File{Path: filepath.Join(folder, entry.Name()), Ignored: "it is a folder"}
		if !entry.IsDir() {
			file = f.entry(file.Path, realFolder)
		}
		if file.Ignored == "" && refusal != nil {
			file.Fault = refusal.Error()
		}
		all = append(all, file)
	}
	return all
}

var (
	notInCronD = regexp.MustCompile(`[^A-Za-z0-9_-]`)
	leftover   = regexp.MustCompile(`^[.#]|^tmp\.|~$|\.(bak|old|orig|save|swp|tmp|disabled|off|[\d-]{6,}|dpkg-\w+|rpm\w+)$`)
	// notInUse matches endings that count only in cron.d. Elsewhere such a file runs.
	notInUse = regexp.MustCompile(`\.(backup|dist|example|sample|cfsaved|ucf-\w+)$`)
)

// entry reads a file of a folder, unless its name says that it is no crontab.
func (f finder) entry(path, realFolder string) File {
	name := filepath.Base(path)
	switch {
	case crontab.SortOf(path) == crontab.System && notInCronD.MatchString(name):
		file := File{Path: path, Ignored: "as in Debian's cron, its name may have only letters, digits, _ and -, and no dot"}
		if !leftover.MatchString(name) && !notInUse.MatchString(name) {
			file.Text = f.read(path, realFolder).Text // the cron of RHEL runs such a file, so it may have moved here with its jobs
		}
		return file
	case leftover.MatchString(name):
		return File{Path: path, Ignored: "its name marks it as a hidden file or a backup"}
	}
	return f.read(path, realFolder)
}

// read reads a crontab, and sets its Fault if another user could change it. It checks the folders and links of
// the path before it opens the file: if no other user can change those, nobody can swap the file in between.
func (f finder) read(path, realFolder string) File {
	file := File{Path: path, RealPath: filepath.Join(realFolder, filepath.Base(path))}
	var refusal error
	if !slices.Contains(f.ofCron, filepath.Dir(path)) {
		refusal = checkWay(path, rulesFor(path))
	} else if target := realPath(path); target != file.RealPath { // a link keeps its target after the move
		refusal = checkWay(target, rulesFor(path))
	}
	info, err := file.load()
	if err == nil && refusal == nil {
		refusal = rulesFor(path).checkFile(info)
	}
	if err != nil {
		file.Fault = cli.FileError(err).Error()
	} else if refusal != nil {
		file.Fault = refusal.Error()
	}
	return file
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
