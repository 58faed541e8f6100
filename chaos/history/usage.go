package history

import (
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/chaos/internal/evidence"
	"github.com/kelpiehq/kelpie/internal/rules/cronqueue"
)

// UsageFile has the readings of a soak.
const UsageFile = "usage.jsonl"

// Usage is a line of usage.jsonl: what Redis and the node that no fault hits held at one time.
type Usage struct {
	T       int64              `json:"t"`
	Amounts map[string]float64 `json:"amounts"`
	Keys    map[string]float64 `json:"keys"` // bytes by the name of the keys, with N for a number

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

// KeptFor returns how long a key remembers the sessions of ended nodes or the runs of a crontab, or 0.
// It grows for that long, so it is no part of RedisMemory.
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
