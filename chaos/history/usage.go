package history

import (
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/chaos/internal/evidence"
	"github.com/kelpiehq/kelpie/internal/rules/cronqueue"
)

// A soak test runs the cluster for a long time to find leaks. At regular intervals it records how much memory and
// how many other resources Redis and one node use. No fault hits that node, so that its leaks add up. The judge
// later checks that none of these amounts keeps growing.

// UsageFile is the file with the readings of a soak test.
const UsageFile = "usage.jsonl"

// Usage is a line of usage.jsonl: the resources that Redis and the spared node used at one time.
type Usage struct {
	T       int64              `json:"t"`
	Amounts map[string]float64 `json:"amounts"`
	Keys    map[string]float64 `json:"keys"` // bytes by key name; N stands for any number in a name

	Troubles *evidence.Troubles `json:"troubles,omitempty"` // only in the last line
}

// The names in Usage.Amounts.
const (
	RedisMemory    = "redis_bytes"
	RedisKeys      = "redis_keys"
	NodeHeap       = "node_heap_bytes"
	NodeMemory     = "node_resident_bytes"
	NodeGoroutines = "node_goroutines"
	NodeFiles      = "node_files"
	NodeSeries     = "node_series"
)

// KeptFor returns how long a Redis key keeps old entries on purpose, or 0 for most keys. Some keys remember the
// sessions of ended nodes, or the runs of a crontab, for an hour or a day. Such a key grows for that long without a
// leak, so it is left out of RedisMemory and judged only after that time.
func KeptFor(key string) time.Duration {
	switch key[strings.LastIndex(key, ":")+1:] {
	case "jobs", "tries", "lines", "completed", "output":
		if strings.HasPrefix(key, "{"+cronqueue.Shared) {
			return time.Hour
		}
	case "holders", "markers":
		return time.Hour
	case "condemned", "lost":
		return 24 * time.Hour
	}
	return 0
}
