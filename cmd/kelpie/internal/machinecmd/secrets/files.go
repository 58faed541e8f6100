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

// file belongs to root. A new one can also be read by its group, if it has one.
type file struct{ path, group string }

func inRedis(name, group string) file { return file{"/etc/kelpie-redis/" + name, group} }

var (
	changeFile       = inRedis("next.json", "")
	stagesFile       = inRedis("done", "") // see mark_done in the scripts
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

// read returns "" for a file that is missing.
func (h Host) read(f file) string {
	text, _ := os.ReadFile(h.path(f))
	return string(text)
}

func (h Host) remove(f file) error { return os.Remove(h.path(f)) }

// edit changes a file that must exist.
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

// write leaves the old file or the new one after a power cut. It keeps the owner and the mode of the old one.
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

// byLine returns an edit that changes each line, and keeps its end. It drops a line that becomes empty.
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

// withLine returns an edit that replaces the lines with a prefix, or else appends one. "" deletes them.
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
