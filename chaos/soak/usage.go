package soak

import (
	"context"
	"errors"
	"net/url"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/chaos/history"
	"github.com/kelpiehq/kelpie/chaos/internal/evidence"
	"github.com/kelpiehq/kelpie/internal/lab/machines"
	"github.com/kelpiehq/kelpie/internal/store"
)

// To find a leak, the judge needs to know how much Redis and a node hold over time. Every 10 s the soak reads the
// metrics of the node that no fault hits, and measures the keys in Redis. It adds up keys of the same sort, so that
// a failure can name the key that grows. Keys that are meant to grow, such as the logs for the judge, are left out.

// ofNode maps metrics of the node to the names in a reading. For the heap it takes the goal of the next garbage
// collection. That follows the live heap, while the heap in use rises and falls with each collection.
var ofNode = map[string]string{
	"go_memstats_next_gc_bytes": history.NodeHeap, "process_resident_memory_bytes": history.NodeMemory,
	"go_goroutines": history.NodeGoroutines, "process_open_fds": history.NodeFiles,
}

// variable matches what differs between keys of one sort: ids of flows, and numbers.
var variable = regexp.MustCompile(`[0-9a-f]{16,}|\d+`)

// ofPastRound matches the keys that outlive their round until they expire: those of its removed
// queue, and the failures and longest runs of its kinds.
var ofPastRound = regexp.MustCompile(`^\{queue-N\}|:(rows|longest):kind-N`)

// record writes readings until ctx ends. It skips a reading that fails, and the judge checks that enough are left.
// At the end it writes the last reading again, together with the result of the troubles.
func (s *Soak) record(ctx context.Context, result <-chan *evidence.Troubles) error {
	w, err := history.Append(filepath.Join(s.dir, history.UsageFile))
	if err != nil {
		return err
	}
	defer w.Close()
	var last history.Usage
	for history.Sleep(ctx, readEvery) == nil {
		u := history.Usage{T: history.Now(), Amounts: map[string]float64{}, Keys: map[string]float64{}}
		if s.readNode(ctx, u) != nil || s.readConnections(ctx, u) != nil || s.readRedis(ctx, u) != nil {
			continue
		}
		if s.hasMachines() {
			s.ReadDisks(u.Amounts)
		}
		if err := w.Write(u); err != nil {
			return err
		}
		last = u
	}
	last.Troubles = <-result
	return w.Write(last)
}

// hasMachines reports that the soak runs on three machines.
func (s *Soak) hasMachines() bool { return s.ReadDisks != nil }

func (s *Soak) readNode(ctx context.Context, u history.Usage) error {
	text, err := s.API.read(ctx, "GET /metrics", "")
	for line := range strings.Lines(string(text)) {
		if line[0] != '#' {
			u.Amounts[history.NodeSeries]++
		}
		if name, value, _ := strings.Cut(strings.TrimSpace(line), " "); ofNode[name] != "" {
			u.Amounts[ofNode[name]], _ = strconv.ParseFloat(value, 64)
		}
	}
	return err
}

// readConnections counts the node's connections to the master separately from its other open files. Each stall of
// Redis fills the pools of connections, which could hide a leak or look like one. The connections are recognized by
// the node's own IP address, so this works only on three machines.
func (s *Soak) readConnections(ctx context.Context, u history.Usage) error {
	if !s.hasMachines() {
		return nil
	}
	node, err := url.Parse(s.API.URL)
	if err != nil {
		return err
	}
	clients, err := s.Redis.ClientList(ctx).Result()
	connections := float64(strings.Count(clients, " addr="+node.Hostname()+":"))
	u.Amounts[machines.NodeConnections] = connections
	u.Amounts[history.NodeFiles] -= connections
	return err
}

// readRedis adds up the keys of the run, except for those of the judged queues and the logs.
func (s *Soak) readRedis(ctx context.Context, u history.Usage) error {
	var keys []string
	scan := s.Redis.Scan(ctx, 0, s.Prefix+"*", 1000).Iterator()
	for key := range scan.Vals(ctx) {
		if !strings.HasSuffix(key, ":log") && !slices.ContainsFunc(s.Judged, func(q string) bool { return strings.HasPrefix(key, store.Of(s.Space).Key(q, "")) }) {
			keys = append(keys, key)
		}
	}
	slices.Sort(keys)
	for some := range slices.Chunk(slices.Compact(keys), 200) { // a scan may return a key twice
		if err := s.addKeys(ctx, u, some); err != nil {
			return err
		}
	}
	return scan.Err()
}

func (s *Soak) addKeys(ctx context.Context, u history.Usage, keys []string) error {
	pipe := s.Redis.Pipeline()
	sizes, lives := make([]*redis.IntCmd, len(keys)), make([]*redis.DurationCmd, len(keys))
	for i, key := range keys {
		sizes[i], lives[i] = pipe.MemoryUsage(ctx, key, 0), pipe.TTL(ctx, key)
	}
	_, _ = pipe.Exec(ctx)
	for i, key := range keys {
		size, err := sizes[i].Result()
		if err != nil && !errors.Is(err, redis.Nil) { // Nil: it is gone since the scan
			return err
		}
		name := variable.ReplaceAllString(strings.TrimPrefix(key, s.Prefix+":"), "N")
		if ofPastRound.MatchString(name) && lives[i].Val() > 0 {
			continue
		}
		u.Amounts[history.RedisKeys]++
		if u.Keys[name] += float64(size); history.KeptFor(name) == 0 {
			u.Amounts[history.RedisMemory] += float64(size)
		}
	}
	return nil
}
