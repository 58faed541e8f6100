package machine

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"
)

// Redis and the Sentinel store their state, such as who the master is, in their own configuration files, and an
// operator may have changed settings there too. So before they start, this package edits single lines of these
// files and keeps the rest. A file is written anew from the built-in template only if it is missing or damaged, as
// after a power cut.

// setting returns the value of the last line of a configuration that sets name, or "".
func setting(path, name string) (value string) {
	for line := range strings.Lines(readText(path)) {
		if rest, ok := strings.CutPrefix(line, name+" "); ok {
			value = strings.Trim(rest, "\" \r\n")
		}
	}
	return value
}

// set changes one setting in a configuration file, and keeps all others. An empty value deletes the setting.
func set(path, name, value string) error {
	text, err := os.ReadFile(path)
	if err != nil {
		return fmt.Errorf("%w: it must belong to the user redis", err)
	}
	if setting(path, name) == value { // write nothing, so that this also succeeds on a full disk
		return nil
	}
	lines := strings.Split(strings.TrimRight(string(text), "\n"), "\n")
	lines = slices.DeleteFunc(lines, func(line string) bool { return strings.HasPrefix(line, name+" ") })
	if value != "" {
		lines = append(lines, name+" "+value)
	}
	return writeFile(path, strings.Join(lines, "\n")+"\n")
}

// setAll calls set for each pair of a name and a value.
func setAll(path string, pairs ...string) error {
	for pair := range slices.Chunk(pairs, 2) {
		if err := set(path, pair[0], pair[1]); err != nil {
			return err
		}
	}
	return nil
}

func shipped(name string) string {
	text, _ := fs.ReadFile(Files, name) // it is part of the program
	return string(text)
}

func (h *host) sharedSettings(users string) string {
	return fmt.Sprintf("bind %s\nbind-source-addr %[1]s\ndir \"%s\"\naclfile \"%s/%s\"\n", h.self, h.data, h.etc, users)
}

// memorySettings returns the lines that size Redis for a machine with memoryMB of memory. maxmemory is 40 %, so
// that half of the memory stays free for snapshots, and some for the node. limitMB, unless it is 0, is the largest
// maxmemory that the disks allow.
func memorySettings(memoryMB, limitMB int64) string {
	maxMB := memoryMB * 4 / 10
	if limitMB > 0 {
		maxMB = min(maxMB, limitMB)
	}
	// While a replica copies the data, the master buffers new writes for it, outside of maxmemory. If that buffer
	// exceeds this limit, the copy starts again.
	bufferMB := min(max(memoryMB/10, 64), 1024)
	return fmt.Sprintf("maxmemory %dmb\nclient-output-buffer-limit replica %dmb 0 0\n", maxMB, bufferMB)
}

func (h *host) memorySettings() string {
	return memorySettings(kernelNumber("/proc/meminfo", "MemTotal:")>>10, number(readText(h.etc, "maxmemory-mb")))
}

// isWhole reports whether a configuration file is undamaged: it ends with a line break, has no null bytes, and sets
// bind, dir, aclfile and each of names. Callers treat any other file as missing.
func isWhole(path string, names ...string) bool {
	text, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrPermission) { // the file may be fine, and set will report the wrong owner
		return true
	}
	lacks := func(name string) bool { return setting(path, name) == "" }
	return bytes.HasSuffix(text, []byte("\n")) && !bytes.Contains(text, []byte{0}) &&
		!slices.ContainsFunc(append(names, "bind", "dir", "aclfile"), lacks)
}

func (h *host) hasRedisConf() bool    { return isWhole(h.redisConf(), "appendonly") }
func (h *host) hasSentinelConf() bool { return isWhole(h.sentinelConf(), "sentinel monitor") }

// writeConf writes a configuration file anew. It keeps a damaged file under the name *.damaged, because the
// operator may have made changes in it.
func (h *host) writeConf(path, text string) error {
	if sizeOf(path) > 0 {
		h.say("%s has null bytes, or lacks a fixed line or its last line break; it is written anew, and the old one is now %[1]s.damaged", path)
		if err := os.Rename(path, path+".damaged"); err != nil {
			return err
		}
	}
	return writeFile(path, text)
}

// setMaster writes into redis.conf that Redis starts as a replica of master, or as the master if that is this
// machine. Other settings stay, unless the file is damaged and must be written anew.
func (h *host) setMaster(master string) error {
	if !h.hasRedisConf() {
		err := h.writeConf(h.redisConf(), shipped("redis.conf")+h.sharedSettings("users.acl")+h.memorySettings())
		if err := errors.Join(err, set(h.redisConf(), "maxmemory", h.operatorsMaxmemory())); err != nil {
			return err
		}
	}
	if master == h.self {
		return set(h.redisConf(), "replicaof", "")
	}
	return set(h.redisConf(), "replicaof", master+" "+redisPort)
}

// wasMaster reports whether redis.conf says that this machine is the master.
func (h *host) wasMaster() bool { return h.hasRedisConf() && setting(h.redisConf(), "replicaof") == "" }

func (h *host) newSentinelConf(master string) string {
	return strings.Replace(shipped("sentinel.conf"), " MASTER ", " "+master+" ", 1) + h.sharedSettings("sentinel.acl")
}

func (h *host) writeSentinelConf(master string) error {
	return h.writeConf(h.sentinelConf(), h.newSentinelConf(master))
}
