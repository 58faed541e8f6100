package redisserver

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"
)

// Kelpie must survive the ways in which a real Redis fails, and tests must be able to cause them on demand. The
// methods here put a running server into those states: out of memory, out of disk space, blocked by a script,
// loading its data, or rolled back to older data. The errors that a client then sees come from Redis itself, and
// not from a mock. The package comment describes the effects.

// Full makes the server refuse every command that needs memory, or ends that state if on is false. It lowers
// maxmemory so that Redis uses 150 % of it, even after all clients have disconnected.
func (s *Server) Full(ctx context.Context, on bool) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if on == (s.memory != "") {
		return nil
	}
	if !on {
		if err := s.rdb.ConfigSet(ctx, "maxmemory", s.memory).Err(); err != nil {
			return fmt.Errorf("restore maxmemory of Redis: %w", err)
		}
		s.memory = ""
		return nil
	}
	before, err := s.rdb.ConfigGet(ctx, "maxmemory").Result()
	memory := s.rdb.InfoMap(ctx, "memory")
	if err = cmp.Or(err, memory.Err()); err == nil {
		bytes := func(field string) int {
			n, _ := strconv.Atoi(memory.Item("Memory", field)) // 0 if this Redis lacks the field
			return n
		}
		data := bytes("used_memory") - bytes("mem_clients_normal") - bytes("mem_not_counted_for_evict")
		err = s.rdb.ConfigSet(ctx, "maxmemory", strconv.Itoa(max(data*2/3, 1))).Err()
	}
	if err != nil {
		return fmt.Errorf("lower maxmemory of Redis: %w", err)
	}
	s.memory = before["maxmemory"]
	return nil
}

// Disk makes every write to the append-only file (AOF) fail, as on a full disk. If full is false, it ends that
// state and waits until Redis writes again. With fsync "always", Redis exits when a write fails, and Disk(ctx,
// false) then restarts it. On systems other than Linux it returns an error.
func (s *Server) Disk(ctx context.Context, full bool) error {
	s.changing.Lock()
	defer s.changing.Unlock()
	child := s.process()
	if child.HasEnded() {
		if full {
			return errors.New("the disk of Redis cannot be full: it does not run")
		}
		return s.restart(ctx)
	}
	if full {
		size, err := largestFile(s.data())
		if err != nil {
			return err
		}
		return limitFiles(child.PID(), uint64(size))
	}
	if err := limitFiles(child.PID(), math.MaxUint64); err != nil {
		return err
	}
	err := waitFor(ctx, child, func(ctx context.Context) error {
		info, err := s.rdb.Info(ctx, "persistence").Result()
		if err == nil && !strings.Contains(info, "aof_last_write_status:ok") {
			return errors.New("Redis does not write its AOF yet")
		}
		return err
	})
	if err != nil && child.HasEnded() { // a write failed at the last moment
		return s.restart(ctx)
	}
	return err
}

// largestFile returns the size of the largest file below a folder.
func largestFile(dir string) (size int64, err error) {
	err = filepath.WalkDir(dir, func(_ string, d os.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		info, err := d.Info()
		if err == nil {
			size = max(size, info.Size())
		}
		return err
	})
	return size, err
}

// Busy blocks the server with a script for the time d, but for at least 100 ms, and returns after that. From 100 ms
// on, other clients get the error BUSY.
func (s *Server) Busy(ctx context.Context, d time.Duration) error {
	before, err := s.rdb.ConfigGet(ctx, "lua-time-limit").Result()
	if err == nil {
		err = s.rdb.ConfigSet(ctx, "lua-time-limit", "100").Err()
	}
	if err == nil {
		err = s.runEndlessScript(ctx, d)
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), startTimeout)
		defer cancel()
		err = errors.Join(err, s.rdb.ConfigSet(ctx, "lua-time-limit", before["lua-time-limit"]).Err())
	}
	if err != nil {
		return fmt.Errorf("keep Redis busy: %w", err)
	}
	return nil
}

// runEndlessScript runs an endless script, and kills it after d or when ctx ends. The script cannot time itself,
// because in some versions of Redis its clock does not advance.
func (s *Server) runEndlessScript(ctx context.Context, d time.Duration) error {
	patient := s.rdb.WithTimeout(d + startTimeout)
	ended := make(chan error, 1)
	go func() { // ends when the script is killed, at the latest after its time-out
		ended <- patient.Eval(context.WithoutCancel(ctx), "while true do end", nil).Err()
	}()
	select {
	case <-time.After(d):
	case <-ctx.Done():
	case err := <-ended:
		return err
	}
	for {
		_ = s.rdb.ScriptKill(context.WithoutCancel(ctx)).Err() // fails only while the script is not old enough
		select {
		case err := <-ended:
			if err != nil && strings.Contains(err.Error(), "SCRIPT KILL") {
				return nil
			}
			return err
		case <-time.After(20 * time.Millisecond):
		}
	}
}

// FlushScripts empties the script cache.
func (s *Server) FlushScripts(ctx context.Context) error { return s.rdb.ScriptFlush(ctx).Err() }

// FlushAll removes all keys.
func (s *Server) FlushAll(ctx context.Context) error { return s.rdb.FlushAll(ctx).Err() }

// Snapshot copies the server's files and replaces an earlier copy. The copy has
// every write that was acknowledged before the call, and perhaps some later ones.
func (s *Server) Snapshot(ctx context.Context) (err error) {
	s.changing.Lock()
	defer s.changing.Unlock()
	// With fsync "everysec", Redis may delay a write to the AOF while the disk is slow. With "no", it writes before
	// each reply, and that includes the writes that it has delayed so far.
	if err := s.rdb.ConfigSet(ctx, "appendfsync", "no").Err(); err != nil {
		return fmt.Errorf("snapshot of Redis: %w", err)
	}
	defer func() {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), startTimeout)
		defer cancel()
		err = errors.Join(err, s.rdb.ConfigSet(ctx, "appendfsync", s.o.Fsync).Err())
	}()
	if err := os.RemoveAll(s.snapshot()); err != nil {
		return err
	}
	// The AOF may grow during the copy, so the copy may end in the middle of a command. Redis drops such a command
	// when it loads the file.
	if err := os.CopyFS(s.snapshot(), os.DirFS(s.data())); err != nil {
		return fmt.Errorf("snapshot of Redis: %w", err)
	}
	return nil
}

// Rollback kills the server, restores the files of the last Snapshot and restarts
// it. All later writes are lost.
func (s *Server) Rollback(ctx context.Context) error {
	s.changing.Lock()
	defer s.changing.Unlock()
	if _, err := os.Stat(s.snapshot()); err != nil {
		return fmt.Errorf("rollback of Redis: there is no snapshot: %w", err)
	}
	s.Kill()
	err := os.RemoveAll(s.data())
	if err == nil {
		err = os.CopyFS(s.data(), os.DirFS(s.snapshot()))
	}
	if err != nil {
		return fmt.Errorf("rollback of Redis: %w", err)
	}
	return s.restart(ctx)
}

// extraKeys is how many keys Reload adds. While Redis loads its data, it answers clients only after each thousand
// commands, so there must be many keys.
const extraKeys = 20_000

// Reload kills the server and restarts it so slowly that it loads its data for
// about d. Until then it answers every command with LOADING. Reload returns when
// all data are loaded.
func (s *Server) Reload(ctx context.Context, d time.Duration) error {
	if err := s.eachExtraKey(ctx, func(p redis.Pipeliner, key string) { p.Set(ctx, key, "", 0) }); err != nil {
		return err
	}
	s.changing.Lock()
	defer s.changing.Unlock()
	s.loadDelay = max(d/extraKeys, time.Microsecond)
	err := s.restart(ctx)
	s.loadDelay = 0
	if err != nil {
		return err
	}
	return s.eachExtraKey(ctx, func(p redis.Pipeliner, key string) { p.Unlink(ctx, key) })
}

func (s *Server) eachExtraKey(ctx context.Context, do func(p redis.Pipeliner, key string)) error {
	const batch = 1000
	for from := 0; from < extraKeys; from += batch {
		_, err := s.rdb.Pipelined(ctx, func(p redis.Pipeliner) error {
			for i := range batch {
				do(p, "chaos-ballast:"+strconv.Itoa(from+i))
			}
			return nil
		})
		if err != nil {
			return fmt.Errorf("extra keys to load: %w", err)
		}
	}
	return nil
}
