package measure

import (
	"context"
	"fmt"
	"time"

	"github.com/kelpiehq/kelpie/internal/redis/sentinel"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/queue"
)

// A slow result of a bench is often caused by the network or the disks, and not by Kelpie. So before the measures,
// the bench times three plain calls to Redis: a read, a write, and a write that waits for a replica. Suppose that
// they take 1, 3 and 6 ms. Then the round trip costs 1 ms, the sync 2 ms and the replicas 3 ms, and a single caller
// can enqueue at most 167 jobs a second. The report shows these figures, with advice on the largest part.

// Delays say what one call to Redis waits for, and which limits follow from that. The times are medians in ms. On a
// Redis Cluster they come from the slowest master.
type Delays struct {
	RoundTrip float64 `json:"round_trip_ms"` // the time of a read that waits for no replica
	Sync      float64 `json:"sync_ms"`       // the extra time of a write; about 0 unless Redis syncs each write
	Replicas  float64 `json:"replicas_ms"`   // the extra time of waiting for a replica; 0 if replies are not confirmed

	Call     float64  `json:"call_ms"`          // the sum of the three: the least time of an enqueue
	Start    float64  `json:"start_ms"`         // the least time from an enqueue to its handler
	OneByOne float64  `json:"one_by_one_per_s"` // the most jobs a second for one caller, or for one strict group
	Advice   []string `json:"advice,omitempty"` // sentences on what helps
}

// Each kind of call is repeated probeCalls times, or until probeTime has passed.
const probeCalls, probeTime = 50, 300 * time.Millisecond

// notableMS is the time of a call below which the report gives no advice, because such a call is mostly the work of
// Redis and the client.
const notableMS = 1.0

// measureDelays measures the delays of each master, and returns the slowest master's delays. It returns nil if a call
// fails, and leaves it to the measures to report the reason.
func (b *bench) measureDelays(ctx context.Context) *Delays {
	rdb, err := queue.Open(b.address)
	if err != nil {
		return nil
	}
	defer rdb.Close()
	var slowest *Delays
	for _, key := range b.probeKeys() {
		d, err := probe(ctx, rdb, key, sentinel.HandleOf(rdb).Confirms())
		if err != nil {
			return nil
		}
		if slowest == nil || d.Call > slowest.Call {
			slowest = d
		}
	}
	return slowest
}

// probeKeys returns one key for each master.
func (b *bench) probeKeys() (keys []string) {
	s := store.New(b.rdb, b.o.Prefix)
	for _, name := range spreadQueues(s, max(b.masters, 1), b.masters) {
		keys = append(keys, s.Key(name, "probe"))
	}
	return keys
}

// probe times the reads, then the writes, then the confirmed writes. It does not interleave them, because a replica
// would still be syncing one write during the next call.
func probe(ctx context.Context, rdb store.Conn, key string, confirms bool) (*Delays, error) {
	unconfirmed := sentinel.Unconfirmed(ctx)
	read, err := medianMS(func() error { return rdb.Exists(unconfirmed, key).Err() })
	if err != nil {
		return nil, err
	}
	write, err := medianMS(func() error { return rdb.Set(unconfirmed, key, 1, 0).Err() })
	confirmed := write
	if err == nil && confirms {
		confirmed, err = medianMS(func() error { return rdb.Set(ctx, key, 1, 0).Err() })
	}
	if err != nil {
		return nil, err
	}
	return delaysOf(read, max(write-read, 0), max(confirmed-max(write, read), 0)), rdb.Del(ctx, key).Err()
}

// medianMS returns the median time of call in ms. It does not count the first call, which may have to connect.
func medianMS(call func() error) (float64, error) {
	if err := call(); err != nil {
		return 0, err
	}
	var all []float64
	for first := time.Now(); len(all) == 0 || len(all) < probeCalls && time.Since(first) < probeTime; {
		began := time.Now()
		if err := call(); err != nil {
			return 0, err
		}
		all = append(all, time.Since(began).Seconds()*1000)
	}
	return Median(all), nil
}

func delaysOf(roundTrip, sync, replicas float64) *Delays {
	write := roundTrip + sync
	d := &Delays{RoundTrip: roundTrip, Sync: sync, Replicas: replicas, Call: write + replicas}
	d.Start = write + d.Call // the write wakes a node, which then claims the job
	d.OneByOne = 1000 / d.Call
	if d.Call < notableMS {
		return d
	}
	switch {
	case replicas > 2*write+notableMS: // a replica that is as fast as its master would add only the time of one write
		d.Advice = append(d.Advice, "The replicas take most of a call. Check their disks, and the network between the machines.")
	case sync > roundTrip:
		d.Advice = append(d.Advice, "Syncs take most of a call. Faster disks for Redis help most.")
	default:
		d.Advice = append(d.Advice, "Round trips take most of a call. A shorter way between Redis and its clients helps most.")
	}
	d.Advice = append(d.Advice, "Concurrent calls share the wait. Enqueue many jobs in one call, or use more callers and more groups.")
	return d
}

// spreadQueues returns names for the given number of queues. On a Redis Cluster it skips some names, so that each
// master gets the same number of queues.
func spreadQueues(s *store.Store, queues, masters int) (names []string) {
	has := map[string]int{}
	for i := 0; len(names) < queues; i++ {
		name := fmt.Sprint("q", i)
		if masters > 1 && i < 100*queues { // the search is bounded, because a master may own hardly any hash slots
			master := s.Cluster.MasterOf(name)
			if has[master] > len(names)/masters {
				continue
			}
			has[master]++
		}
		names = append(names, name)
	}
	return names
}
