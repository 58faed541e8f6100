package files

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/croncmd/crontab"
)

// The agent ("kelpie cron") runs the commands in a crontab, often as root. Whoever can change that file can
// therefore run any command. So a crontab is refused if another user owns it or can write to it. Only a personal
// crontab may belong to the user as whom it runs. The folders and symbolic links on the way to the file are checked
// too, because whoever controls one of those can put another file in its place.

// rules decide who may have write access to a crontab and its folders. Root and the user of this process always
// may.
type rules struct {
	path string
	sort crontab.Sort
}

func rulesFor(path string) rules { return rules{path, crontab.SortOf(path)} }

func ownerOf(info fs.FileInfo) int { return int(info.Sys().(*syscall.Stat_t).Uid) }

// IsTrusted reports whether a user id belongs to root or to this process.
func IsTrusted(owner int) bool { return owner == 0 || owner == os.Geteuid() }

// checkFile returns an error if another user owns the file or can write to it. It does not check the owner of a
// user's personal crontab: package table does that, because it can look up users.
func (r rules) checkFile(info fs.FileInfo) error {
	if r.sort != crontab.Personal && !IsTrusted(ownerOf(info)) {
		return wrongOwner(r.path)
	}
	return r.checkMode(r.path, info)
}

func wrongOwner(path string) error {
	return fmt.Errorf("is refused, since another user owns %s and could change the commands; give it to root, or to the user of the agent", path)
}

// checkMode returns an error if the group or others can write to a file or folder. It makes two exceptions for a
// plain crontab, which is one that runs as the user of the agent (see crontab.SortOf). The user's own group may
// write, unless the user is root, because that is the default on many laptops. And a folder on a read-only mount
// may have any mode, because Kubernetes mounts such folders with the mode 777. A read-only mount does not excuse a
// file, because another user can still change that file through the mount's source.
func (r rules) checkMode(path string, info fs.FileInfo) error {
	others := info.Mode().Perm() & 0o022
	if r.sort == crontab.Plain && os.Geteuid() != 0 && int(info.Sys().(*syscall.Stat_t).Gid) == os.Geteuid() {
		others &^= 0o020
	}
	if others == 0 {
		return nil
	}
	if r.sort == crontab.Plain && info.IsDir() && errors.Is(unix.Access(path, unix.W_OK), syscall.EROFS) {
		return nil
	}
	return fmt.Errorf("is refused, since other users can write to %[1]s; run: chmod go-w %[1]s", path)
}

// checkFolder refuses a folder to which other users can add files, such as a link to a file of root.
func checkFolder(folder string) error {
	r := rulesFor(filepath.Join(folder, "any"))
	if err := checkWay(folder+"/.", r); err != nil {
		return err
	}
	info, err := os.Stat(folder)
	if err != nil {
		return err
	}
	return r.checkMode(folder, info)
}

func isFile(info fs.FileInfo) bool { return !info.IsDir() && info.Mode()&fs.ModeSymlink == 0 }

// maxLinks is the largest number of symbolic links that Linux follows in one path.
const maxLinks = 40

// checkWay checks each folder and link that the kernel passes when it opens an absolute path. A folder that all
// users can write to is accepted if it has the sticky bit, as /tmp does, because then only the owner of an entry
// can replace that entry.
func checkWay(path string, r rules) error {
	at, left := "/", strings.Split(path, "/")
	isShared := map[string]bool{} // folders in which others can replace their own entries
	for links := 0; len(left) > 0; {
		next := filepath.Join(at, left[0]) // at contains no links, so this also resolves .. correctly
		left = left[1:]
		info, err := os.Lstat(next)
		switch {
		case err != nil:
			return err
		case !IsTrusted(ownerOf(info)) && (!isFile(info) || isShared[at]):
			return wrongOwner(next)
		case isFile(info) && len(left) > 0:
			return syscall.ENOTDIR
		case isFile(info):
			return nil
		case info.IsDir():
			err := r.checkMode(next, info)
			if err != nil && info.Mode()&fs.ModeSticky == 0 {
				return err
			}
			at, isShared[next] = next, err != nil
			continue
		}
		target, err := os.Readlink(next)
		links++
		if err != nil || links > maxLinks {
			return fmt.Errorf("the link %s cannot be followed", next)
		}
		if filepath.IsAbs(target) {
			at = "/"
		}
		left = append(strings.Split(target, "/"), left...)
	}
	return nil
}
