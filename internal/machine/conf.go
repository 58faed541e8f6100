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

// setting returns the value of the last line of a configuration that sets name, or "".
func setting(path, name string) (value string) {
	for line := range strings.Lines(readText(path)) {
		if rest, ok := strings.CutPrefix(line, name+" "); ok {
			value = strings.Trim(rest, "\" \r\n")
		}
	}
	return value
}

// set changes one setting and keeps all others. An empty value deletes it.
func set(path, name, value string) error {
	text, err := os.ReadFile(path)
	if err != nil {
		return fmt.Errorf("%w: it must belong to the user redis", err)
	}
	if setting(path, name) == value { // so that a full disk is no obstacle
		return nil
	}
	lines := strings.Split(strings.TrimRight(string(text), "\n"), "\n")
	lines = slices.DeleteFunc(lines, func(line string) bool { return strings.HasPrefix(line, name+" ") })
	if value != "" {
		lines = append(lines, name+" "+value)
	}
	return writeFile(path, strings.Join(lines, "\n")+"\n")
}

// setAll is set for pairs of a name and a value.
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

// memorySettings sizes Redis for a machine with memoryMB. limitMB, if it is not 0, is the most that
// the disks allow. Half of the memory stays free for snapshots, and some for the node.
func memorySettings(memoryMB, limitMB int64) string {
	maxMB := memoryMB * 4 / 10
	if limitMB > 0 {
		maxMB = min(maxMB, limitMB)
	}
	// The master keeps new writes for a replica that copies the data, outside of maxmemory. Above
	// this limit the copy starts again.
	bufferMB := min(max(memoryMB/10, 64), 1024)
	return fmt.Sprintf("maxmemory %dmb\nclient-output-buffer-limit replica %dmb 0 0\n", maxMB, bufferMB)
}

func (h *host) memorySettings() string {
	return memorySettings(kernelNumber("/proc/meminfo", "MemTotal:")>>10, number(readText(h.etc, "maxmemory-mb")))
}

// isWhole reports that a configuration has the lines that each one has, and does not end within a line.
// One that is not whole counts as missing.
func isWhole(path string, names ...string) bool {
	text, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrPermission) { // that is no damage, and set names the cause
		return true
	}
	lacks := func(name string) bool { return setting(path, name) == "" }
	return bytes.HasSuffix(text, []byte("\n")) && !bytes.Contains(text, []byte{0}) &&
		!slices.ContainsFunc(append(names, "bind", "dir", "aclfile"), lacks)
}

func (h *host) hasRedisConf() bool    { return isWhole(h.redisConf(), "appendonly") }
func (h *host) hasSentinelConf() bool { return isWhole(h.sentinelConf(), "sentinel monitor") }

// writeConf writes a configuration anew. It keeps a damaged one, which may have changes of the operator.
func (h *host) writeConf(path, text string) error {
	if sizeOf(path) > 0 {
		h.say("%s has null bytes, or lacks a fixed line or its last line break; it is written anew, and the old one is now %[1]s.damaged", path)
		if err := os.Rename(path, path+".damaged"); err != nil {
			return err
		}
	}
	return writeFile(path, text)
}

// setMaster writes the role into redis.conf, and keeps what an operator has changed there.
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

// wasMaster reports the role in redis.conf.
func (h *host) wasMaster() bool { return h.hasRedisConf() && setting(h.redisConf(), "replicaof") == "" }

func (h *host) newSentinelConf(master string) string {
	return strings.Replace(shipped("sentinel.conf"), " MASTER ", " "+master+" ", 1) + h.sharedSettings("sentinel.acl")
}

func (h *host) writeSentinelConf(master string) error {
	return h.writeConf(h.sentinelConf(), h.newSentinelConf(master))
}
