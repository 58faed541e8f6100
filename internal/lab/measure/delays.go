package measure

import (
	"context"
	"fmt"
	"time"

	"github.com/kelpiehq/kelpie/internal/redis/sentinel"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/queue"
)

// Delays say what one call to Redis waits for, and what follows from that. Times are medians in ms.
// On a cluster they are those of the slowest master.
type Delays struct {
	RoundTrip float64 `json:"round_trip_ms"` // a read that is not confirmed
	Sync      float64 `json:"sync_ms"`       // what a write takes longer; about 0 unless Redis syncs each write
	Replicas  float64 `json:"replicas_ms"`   // what its confirmation adds; 0 without confirmed replies

	Call     float64  `json:"call_ms"`          // their sum: the least time of an enqueue
	Start    float64  `json:"start_ms"`         // the least time from an enqueue to its handler
	OneByOne float64  `json:"one_by_one_per_s"` // the most jobs of one caller, or of one strict group
	Advice   []string `json:"advice,omitempty"` // sentences on what helps
}

// Each kind of call is sent so often, or for so long.
const probeCalls, probeTime = 50, 300 * time.Millisecond

// Shorter times are the work of Redis and the client, and not worth any advice.
const notableMS = 1.0

// measureDelays returns nil if Redis refuses a call. The measures then report the reason.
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

// probeKeys returns a key on each master.
func (b *bench) probeKeys() (keys []string) {
	s := store.New(b.rdb, b.o.Prefix)
	for _, name := range spreadQueues(s, max(b.masters, 1), b.masters) {
		keys = append(keys, s.Key(name, "probe"))
	}
	return keys
}

// probe does not mix the kinds of calls, since a replica would still sync one write during the next.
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

// medianMS times calls, after one that may have to connect.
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
	case replicas > 2*write+notableMS: // a replica like its master needs the time of one write
		d.Advice = append(d.Advice, "The replicas take most of a call. Check their disks, and the network between the machines.")
	case sync > roundTrip:
		d.Advice = append(d.Advice, "Syncs take most of a call. Faster disks for Redis help most.")
	default:
		d.Advice = append(d.Advice, "Round trips take most of a call. A shorter way between Redis and its clients helps most.")
	}
	d.Advice = append(d.Advice, "Concurrent calls share the wait. Enqueue many jobs in one call, or use more callers and more groups.")
	return d
}

// spreadQueues names queues. On a cluster it skips names, so that the masters get equal numbers of them.
func spreadQueues(s *store.Store, queues, masters int) (names []string) {
	has := map[string]int{}
	for i := 0; len(names) < queues; i++ {
		name := fmt.Sprint("q", i)
		if masters > 1 && i < 100*queues { // a master may have hardly any slots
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
