package secrets

import (
	"errors"
	"io/fs"
	"os"
	"os/user"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"

	"github.com/kelpiehq/kelpie/internal/basics/atomicfile"
)

// The files that hold a host's secrets are listed here, with the helpers that read and edit them. Redis or a node
// may read such a file at any moment, and the power may fail during a change, so each write replaces the whole file
// atomically. The operator may have changed a file's owner or added lines to it, so a write keeps the owner and the
// mode, and an edit touches only the lines that it is about.

// file is a file on a host. If it is created here, it belongs to root, and group may read it unless group is "".
type file struct{ path, group string }

func inRedis(name, group string) file { return file{"/etc/kelpie-redis/" + name, group} }

var (
	changeFile = inRedis("next.json", "")
	// stagesFile lists the stages of a change that this host has passed: see mark_done in secrets.sh.
	stagesFile       = inRedis("done", "")
	variablesFile    = inRedis("application.env", "")
	secureFile       = inRedis("secure", "redis")
	machinesFile     = inRedis("machines", "")
	peerPassword     = inRedis("peer.password", "redis")
	redisUsers       = inRedis("users.acl", "redis")
	sentinelUsers    = inRedis("sentinel.acl", "redis")
	redisCertificate = inRedis("redis.pem", "redis")

	nodeAddress     = file{"/etc/credstore/kelpie.redis", ""}
	nodeConfig      = file{"/etc/kelpie/kelpie.yaml", "kelpie"}
	nodeTokens      = file{"/etc/kelpie/tokens", "kelpie"}
	nodeCertificate = file{"/etc/kelpie/node.pem", "kelpie"}
	nodeAuthorities = file{"/etc/kelpie/http-ca.pem", "kelpie"}
)

func (h Host) path(f file) string { return string(h) + f.path }

func (h Host) has(f file) bool {
	_, err := os.Stat(h.path(f))
	return err == nil
}

// read returns the text of a file, or "" if it is missing or cannot be read.
func (h Host) read(f file) string {
	text, _ := os.ReadFile(h.path(f))
	return string(text)
}

func (h Host) remove(f file) error { return os.Remove(h.path(f)) }

// edit passes the text of an existing file through the edits, and writes the result if it differs.
func (h Host) edit(f file, edits ...func(string) string) error {
	before, err := os.ReadFile(h.path(f))
	text := string(before)
	for _, edit := range edits {
		text = edit(text)
	}
	if err != nil || text == string(before) {
		return err
	}
	return h.write(f, text)
}

// write replaces a file atomically, so that a power cut leaves either the old or the new content. It keeps the
// owner and the mode of an existing file, and follows a symbolic link.
func (h Host) write(f file, text string) error {
	path := h.path(f)
	if target, err := filepath.EvalSymlinks(path); err == nil {
		path = target
	}
	owner, group, mode, err := h.rights(f)
	if err != nil {
		return err
	}
	return atomicfile.Fill(path, 0o600, func(next *os.File) error {
		_, err := next.WriteString(text)
		return errors.Join(err, next.Chown(owner, group), next.Chmod(mode))
	})
}

func (h Host) rights(f file) (owner, group int, _ fs.FileMode, _ error) {
	const unchanged = -1
	if info, err := os.Stat(h.path(f)); err == nil {
		old := info.Sys().(*syscall.Stat_t)
		return int(old.Uid), int(old.Gid), info.Mode().Perm(), nil
	}
	if f.group == "" || h != "" {
		return unchanged, unchanged, 0o600, nil
	}
	found, err := user.LookupGroup(f.group)
	if err != nil {
		return 0, 0, 0, err
	}
	group, err = strconv.Atoi(found.Gid)
	return unchanged, group, 0o640, err
}

// byLine returns an edit that passes each line through change, and keeps its line ending. A line for which change
// returns "" is dropped, unless it was empty before.
func byLine(change func(line string) string) func(string) string {
	return func(text string) string {
		var all strings.Builder
		for whole := range strings.Lines(text) {
			line := strings.TrimRight(whole, "\r\n")
			if changed := change(line); changed != "" || line == "" {
				all.WriteString(changed + whole[len(line):])
			}
		}
		return all.String()
	}
}

// withLine returns an edit that replaces each line that begins with prefix by line, or appends line if there is
// none. If line is "", the edit deletes these lines.
func withLine(prefix, line string) func(string) string {
	return func(text string) string {
		isFound := false
		text = byLine(func(old string) string {
			if !strings.HasPrefix(old, prefix) {
				return old
			}
			isFound = true
			return line
		})(text)
		if isFound || line == "" {
			return text
		}
		if text != "" && !strings.HasSuffix(text, "\n") {
			text += "\n"
		}
		return text + line + "\n"
	}
}
