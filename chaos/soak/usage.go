package soak

import (
	"context"
	"errors"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/chaos/history"
)

// ofNode maps metrics of the node to the names in a reading. The goal of the next garbage
// collection follows the live heap, without the saw of the heap in use.
var ofNode = map[string]string{
	"go_memstats_next_gc_bytes": history.NodeHeap, "process_resident_memory_bytes": history.NodeMemory,
	"go_goroutines": history.NodeGoroutines, "process_open_fds": history.NodeFiles,
}

// variable matches what differs between keys of one sort: ids of flows, and numbers.
var variable = regexp.MustCompile(`[0-9a-f]{16,}|\d+`)

// record writes readings until ctx ends.
func (s *Soak) record(ctx context.Context) error {
	w, err := history.Append(filepath.Join(s.dir, history.UsageFile))
	if err != nil {
		return err
	}
	defer w.Close()
	for history.Sleep(ctx, readEvery) == nil {
		u := history.Usage{T: history.Now(), Amounts: map[string]float64{}, Keys: map[string]float64{}}
		err := errors.Join(s.readNode(ctx, u), s.readRedis(ctx, u))
		if err == nil {
			err = w.Write(u)
		}
		if err != nil && ctx.Err() == nil {
			return err
		}
	}
	return nil
}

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

// readRedis adds up the keys of the run, except for those of the judged queues and the logs.
func (s *Soak) readRedis(ctx context.Context, u history.Usage) error {
	var keys []string
	scan := s.Redis.Scan(ctx, 0, s.Prefix+"*", 1000).Iterator()
	for scan.Next(ctx) {
		key := scan.Val()
		if !strings.HasSuffix(key, ":log") && !slices.ContainsFunc(s.Judged, func(q string) bool { return strings.HasPrefix(key, s.Space.Store().Key(q, "")) }) {
			keys = append(keys, key)
		}
	}
	slices.Sort(keys)
	keys = slices.Compact(keys) // a scan may return a key twice
	pipe := s.Redis.Pipeline()
	sizes := make([]*redis.IntCmd, len(keys))
	for i, key := range keys {
		sizes[i] = pipe.MemoryUsage(ctx, key, 0)
	}
	_, _ = pipe.Exec(ctx)
	for i, key := range keys {
		size, err := sizes[i].Result()
		if err != nil && !errors.Is(err, redis.Nil) { // Nil: it is gone since the scan
			return err
		}
		u.Amounts[history.RedisKeys]++
		u.Amounts[history.RedisMemory] += float64(size)
		u.Keys[variable.ReplaceAllString(strings.TrimPrefix(key, s.Prefix+":"), "N")] += float64(size)
	}
	return scan.Err()
}
