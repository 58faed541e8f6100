package measure

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"net"
	"net/netip"
	"strconv"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/internal/redis/rediscluster"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/redisurl"
	"github.com/kelpiehq/kelpie/queue"
)

// Besides speed, a bench reports what each job costs Redis in CPU time, commands and memory, because Redis is the
// part that all nodes share. A reading is a snapshot of the counters in Redis's INFO, and a cost is the difference
// between two readings, divided by the jobs. Some servers lack some counters, so each value may be unknown.
//
// The end of the file removes the keys of a bench, which happens after each run.

// unknown is the value of a counter that this Redis does not have.
const unknown = -1

// reading is what Redis has spent since its start, according to INFO.
type reading struct {
	at       time.Time
	cpu      float64 // seconds of user and system time, or unknown
	commands float64 // including those inside scripts, but not INFO; or unknown
	reads    float64 // reads from sockets, or unknown
	memory   float64 // bytes in use, or unknown
	pending  float64 // deleted values that Redis has yet to free in the background
	others   float64 // how many further masters were added to this reading
}

// read takes a reading of the measured system. On a Redis Cluster it returns the sum over all masters.
func (b *bench) read(ctx context.Context) (reading, error) {
	if s, ok := b.o.System.(Storage); ok {
		return readStorage(ctx, s)
	}
	all, err := onMasters(ctx, b.rdb, read)
	if err != nil {
		return reading{}, err
	}
	sum := all[0]
	for _, r := range all[1:] {
		sum = sum.plus(r)
	}
	return sum, nil
}

// plus adds the reading of another master.
func (r reading) plus(o reading) reading {
	add := func(a, b float64) float64 {
		if a == unknown || b == unknown {
			return unknown
		}
		return a + b
	}
	return reading{r.at, add(r.cpu, o.cpu), add(r.commands, o.commands), add(r.reads, o.reads), add(r.memory, o.memory), r.pending + o.pending, r.others + 1}
}

// onMasters calls ask for each master of a Redis Cluster, or once for a single server.
func onMasters[T any](ctx context.Context, rdb store.Conn, ask func(context.Context, store.Conn) (T, error)) (values []T, err error) {
	all, err := store.OnMasters(ctx, store.New(rdb, ""), func(m *store.Store) (T, error) { return ask(ctx, m.Redis) })
	for _, m := range all {
		values, err = append(values, m.Value), cmp.Or(err, m.Err)
	}
	return values, err
}

// read asks Redis for a reading: one round trip, two with miniredis.
func read(ctx context.Context, rdb store.Conn) (reading, error) {
	text, err := rdb.Info(ctx, "all").Result()
	if refusal := redis.Error(nil); errors.As(err, &refusal) { // miniredis does not know sections
		text, err = rdb.Info(ctx).Result()
	}
	if err != nil {
		return reading{}, fmt.Errorf("ask Redis what it has spent: %w", err)
	}
	return parseReading(text, time.Now()), nil
}

func parseReading(text string, at time.Time) reading {
	f := fields(text)
	r := reading{at: at, cpu: unknown, commands: unknown, reads: f.number("total_reads_processed"), memory: f.number("used_memory")}
	if user, sys := f.number("used_cpu_user"), f.number("used_cpu_sys"); user != unknown && sys != unknown {
		r.cpu = user + sys
	}
	r.pending = max(f.number("lazyfree_pending_objects"), 0)
	for name, value := range f {
		if !strings.HasPrefix(name, "cmdstat_") {
			continue
		}
		r.commands = max(r.commands, 0)
		if name == "cmdstat_info" {
			continue
		}
		calls, _, _ := strings.Cut(strings.TrimPrefix(value, "calls="), ",")
		n, _ := strconv.ParseFloat(calls, 64)
		r.commands += n
	}
	return r
}

// info holds the fields of INFO by name.
type info map[string]string

func fields(text string) info {
	f := info{}
	for line := range strings.Lines(text) {
		if k, v, ok := strings.Cut(strings.TrimSpace(line), ":"); ok {
			f[k] = v
		}
	}
	return f
}

func (f info) number(name string) float64 {
	n, err := strconv.ParseFloat(f[name], 64)
	if err != nil {
		return unknown
	}
	return n
}

// cost returns what each job cost between the readings r and until. It subtracts one read for each master, because
// taking the second reading is itself a read.
func (r reading) cost(until reading, jobs int) Cost {
	each := func(from, to, less float64, scale float64) float64 {
		if from == unknown || to == unknown || jobs == 0 {
			return unknown
		}
		return max(to-from-less, 0) / float64(jobs) * scale
	}
	return Cost{
		CPU:      each(r.cpu, until.cpu, 0, 100_000),
		Commands: each(r.commands, until.commands, 0, 1),
		Reads:    each(r.reads, until.reads, 1+until.others, 1),
	}
}

// calm returns a reading once the memory of Redis has settled. It first waits until Redis has freed deleted values,
// which a background thread does with some delay. Then it reads until two readings in a row agree within 0.01%.
// After ten tries it returns the last reading.
func (b *bench) calm(ctx context.Context) (reading, error) {
	deadline := time.Now().Add(patience)
	last := reading{memory: unknown}
	for tries := 0; tries < 10; {
		now, err := b.read(ctx)
		if err != nil {
			return now, err
		}
		switch {
		case now.pending > 0 && time.Now().Before(deadline):
			tries = 0
		case math.Abs(now.memory-last.memory) <= now.memory/10_000:
			return now, nil
		default:
			tries++
		}
		last = now
		if now.memory == unknown {
			break
		}
		if err := pause(ctx, 50*time.Millisecond); err != nil {
			return now, err
		}
	}
	return last, nil
}

// describe returns the version and the settings of the Redis that is measured.
func describe(ctx context.Context, rdb store.Conn, jobs *queue.Client, address string) (Server, error) {
	s, err := store.Of(jobs).Server(ctx)
	if err != nil {
		return Server{}, err
	}
	out := Server{
		Engine: s.Engine, Version: s.Version, AOF: s.AOF, Fsync: s.Fsync, RDB: s.RDB,
		MaxBytes: s.MaxBytes, Policy: s.Eviction, Replicas: s.Replicas, Embedded: s.Embedded(), SameHost: sameHost(address),
	}
	if s.Embedded() {
		return out, nil
	}
	out.Save = rdb.ConfigGet(ctx, "save").Val()["save"] // empty where CONFIG is not allowed
	out.IOThreads, _ = strconv.Atoi(rdb.ConfigGet(ctx, "io-threads").Val()["io-threads"])
	if cluster := store.Of(jobs).Cluster; cluster != nil {
		masters, err := cluster.Masters(ctx)
		out.Masters = len(masters)
		return out, err
	}
	return out, nil
}

// sameHost reports whether an address is on this machine.
func sameHost(address string) bool {
	network, addrs, err := redisurl.Endpoints(address)
	if err != nil || network == "unix" {
		return err == nil
	}
	host, _, err := net.SplitHostPort(addrs[0])
	if err != nil {
		return false
	}
	ip, err := netip.ParseAddr(host)
	return host == "localhost" || err == nil && ip.IsLoopback()
}

// Sweep removes all keys of a prefix, about 1,000 keys at a time. It repeats this up to 10 times until it finds
// none, because commands of a killed process may still arrive. It returns the number of removed keys.
func Sweep(ctx context.Context, rdb store.Conn, prefix string) (gone int64, err error) {
	for range 10 {
		before := gone
		counts, err := onMasters(ctx, rdb, func(ctx context.Context, master store.Conn) (int64, error) {
			return sweepOnce(ctx, master, prefix)
		})
		for _, n := range counts {
			gone += n
		}
		if err != nil || gone == before {
			return gone, err
		}
	}
	return gone, fmt.Errorf("keys of the prefix %s come back: somebody writes them", prefix)
}

func sweepOnce(ctx context.Context, rdb store.Conn, prefix string) (gone int64, err error) {
	for cursor := uint64(0); ; {
		keys, next, err := rediscluster.Whole(rdb).Scan(ctx, cursor, prefix+":*", 1000).Result()
		if err != nil {
			return gone, fmt.Errorf("look for the keys of the bench: %w", err)
		}
		byTag := map[string][]string{} // on a cluster, all keys of a command must share a hash slot
		for _, key := range keys {
			tag := key[:strings.IndexByte(key, '}')+1]
			byTag[tag] = append(byTag[tag], key)
		}
		for _, keys := range byTag {
			n, err := rdb.Unlink(ctx, keys...).Result()
			if gone += n; err != nil {
				return gone, fmt.Errorf("remove the keys of the bench: %w", err)
			}
		}
		if cursor = next; cursor == 0 {
			return gone, nil
		}
	}
}

// sweep removes the keys of a run. It does so even if ctx has ended, so that Ctrl-C leaves nothing behind.
func (b *bench) sweep(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 30*time.Second)
	defer cancel()
	if s, ok := b.o.System.(Storage); ok {
		return s.Clear(ctx)
	}
	_, err := Sweep(ctx, b.rdb, b.o.Prefix)
	return err
}
