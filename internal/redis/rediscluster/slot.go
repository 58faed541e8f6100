package rediscluster

import (
	"fmt"
	"slices"
	"strings"

	"github.com/redis/go-redis/v9"
)

// A Redis Cluster assigns each key to one of 16,384 hash slots, and each slot to a master. To send a command
// straight to the right master, the client must find the command's key, and compute its slot exactly as Redis does.
// If a key contains a hash tag in braces, only the tag counts. So "kelpie:{mail}:jobs" and all other keys of the
// queue mail are in one slot, and one script can change them together.

// Slots is the number of hash slots.
const Slots = 16384

// Slot returns the hash slot of a key: the CRC-16/XMODEM of its hash tag, or of the whole key if it has no tag,
// modulo Slots.
func Slot(key string) int {
	_, rest, _ := strings.Cut(key, "{")
	if tag, _, closed := strings.Cut(rest, "}"); closed && tag != "" {
		key = tag
	}
	var crc uint16
	for i := range len(key) {
		crc ^= uint16(key[i]) << 8
		for range 8 {
			crc = crc<<1 ^ crc>>15*0x1021
		}
	}
	return int(crc % Slots)
}

// keyOf returns the first key of a command, and whether it has one. It knows only the commands whose key is not
// their first argument. A wrong guess only costs a redirect.
func keyOf(cmd redis.Cmder) (string, bool) {
	args, at := cmd.Args(), 1
	switch cmd.Name() {
	case "wait", "info", "config", "acl", "client", "cluster", "command", "script", "scan", "keys", "slowlog", "debug", "echo":
		return "", false
	case "eval", "evalsha":
		if at = 3; len(args) > at && args[2] == 0 {
			return "", false
		}
	case "memory", "object":
		at = 2
	case "xread":
		at = slices.Index(args, "streams") + 1
	}
	if at >= len(args) {
		return "", false
	}
	if key, ok := args[at].(string); ok {
		return key, true
	}
	return fmt.Sprintf("%s", args[at]), true
}
