package history

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/sweepstore"
	"github.com/kelpiehq/kelpie/queue"
)

// At the end of a chaos run, the harness takes a snapshot of everything that is left in Redis, and saves it as
// final.json. The log only says what the Lua scripts claim to have done. The snapshot shows what they really left
// behind, so the judge can find a job that is in two states, a job that has vanished, or a key that was never
// deleted. For that reason most of the snapshot is read directly from the keys, and not through Kelpie's client.

// Final is the content of final.json: the state of Redis after the last fault was repaired and the jobs had time to
// end.
type Final struct {
	T       int64 `json:"t"`
	Settled bool  `json:"settled"` // no job was waiting, delayed or active any more
	// Waited is the µs from the end of the last fault until Settled, or until the run gave up.
	Waited    int64                 `json:"waited"`
	Queues    map[string]QueueFinal `json:"queues"`
	Sessions  []string              `json:"sessions"`
	Condemned []string              `json:"condemned"`
	Flows     map[string]FlowFinal  `json:"flows,omitempty"`  // by id
	Losses    []string              `json:"losses,omitempty"` // the problems in which the nodes report a loss of data
	// Restarts counts how often a Redis or a Sentinel restarted, in a run on three machines.
	Restarts int `json:"restarts,omitempty"`
}

// QueueFinal is a snapshot of one queue. The body of a job is its stored form: a header line, followed by the
// payload.
type QueueFinal struct {
	Places  map[string][]string `json:"places"` // state -> ids
	Tokens  map[string]string   `json:"tokens"` // id of an active job -> fence and session of its attempt
	Bodies  map[string]string   `json:"bodies"` // id -> header of its body
	Sums    map[string]string   `json:"sums"`   // id -> checksum of its payload, if the job still has one
	Tries   map[string]string   `json:"tries"`  // id -> its entry in the hash "tries", which counts attempts and crashes
	Totals  map[string]int64    `json:"totals"` // the queue's counters, which only grow
	Cancels []string            `json:"cancels,omitempty"`
	Keys    map[string]string   `json:"keys,omitempty"` // hash of a unique key -> the value stored for that key

	GroupKeys []string `json:"group_keys,omitempty"` // which of the Redis keys for groups still exist
	Saved     []string `json:"saved,omitempty"`      // the ids of jobs that still have saved values, waits or signals
}

// The page sizes limit how many entries one command reads. maxReads limits how often a queue is read if it keeps
// changing.
const (
	idPage    = 1000
	triesPage = 200
	bodyPage  = 50 // small, because bodies may be large
	maxReads  = 3
)

// ReadFinal takes a snapshot of these queues and of all sessions. The caller sets Waited. rdb and space must be
// connections to the same Redis.
func ReadFinal(ctx context.Context, rdb redis.UniversalClient, space *queue.Client, queues []string) (*Final, error) {
	f := &Final{Settled: true, Queues: map[string]QueueFinal{}}
	for _, q := range queues {
		r := &reader{rdb: rdb, space: space, queue: q}
		held, err := r.atRest(ctx)
		if err != nil {
			return nil, err
		}
		f.Queues[q] = held
		for _, s := range []queue.State{queue.Waiting, queue.Delayed, queue.Active} {
			f.Settled = f.Settled && len(held.Places[string(s)]) == 0
		}
	}
	live, condemned, err := sweepstore.Of(space).Sessions(ctx)
	if err != nil {
		return nil, err
	}
	f.Sessions = slices.Sorted(maps.Keys(live))
	f.Condemned = slices.Sorted(maps.Keys(condemned))
	f.T = Now()
	return f, nil
}

// reader reads one queue.
type reader struct {
	rdb   redis.UniversalClient
	space *queue.Client
	queue string
}

// atRest takes a snapshot of the queue. That needs many commands, so it compares the queue's counters before and
// after, and starts over if they have changed. After maxReads tries it returns the last snapshot.
func (r *reader) atRest(ctx context.Context) (held QueueFinal, err error) {
	for range maxReads {
		before, err := r.totals(ctx)
		if err != nil {
			return held, err
		}
		if held, err = r.read(ctx); err != nil {
			return held, err
		}
		if held.Totals, err = r.totals(ctx); err != nil || maps.Equal(before, held.Totals) {
			return held, err
		}
	}
	return held, nil
}

// totals returns the counters of the queue. A queue that was never used has no counters.
func (r *reader) totals(ctx context.Context) (map[string]int64, error) {
	info, err := r.space.Queue(ctx, r.queue)
	if errors.Is(err, queue.ErrNoQueue) {
		return map[string]int64{}, nil
	}
	if err != nil {
		return nil, err
	}
	return Counters(info.Totals), nil
}

func (r *reader) read(ctx context.Context) (held QueueFinal, err error) {
	held = QueueFinal{
		Places: map[string][]string{}, Tokens: map[string]string{},
		Bodies: map[string]string{}, Sums: map[string]string{}, Tries: map[string]string{}, Keys: map[string]string{},
	}
	for _, s := range queue.States {
		ids, by := map[string]string{}, r.rdb.ZScan
		if s == queue.Active {
			ids, by = held.Tokens, r.rdb.HScan
		}
		if err := r.pairs(ctx, string(s), idPage, by, into(ids)); err != nil {
			return held, err
		}
		if s == queue.Waiting {
			if err := r.waitingInFIFO(ctx, ids); err != nil {
				return held, err
			}
		}
		held.Places[string(s)] = slices.Sorted(maps.Keys(ids))
	}
	if err := r.pairs(ctx, "tries", triesPage, r.rdb.HScan, into(held.Tries)); err != nil {
		return held, err
	}
	if err := r.pairs(ctx, "unique", idPage, r.rdb.HScan, into(held.Keys)); err != nil {
		return held, err
	}
	for _, key := range []string{"groups", "turns", "timers", "slots", "unsorted"} {
		n, err := r.rdb.Exists(ctx, store.Of(r.space).Key(r.queue, key)).Result()
		if err != nil {
			return held, err
		}
		if n > 0 {
			held.GroupKeys = append(held.GroupKeys, key)
		}
	}
	saved := map[string]string{}
	if err := r.pairs(ctx, "saved", bodyPage, r.rdb.HScan, into(saved)); err != nil {
		return held, err
	}
	held.Saved = slices.Sorted(maps.Keys(saved))
	if held.Cancels, err = r.set(ctx, "cancels"); err != nil {
		return held, err
	}
	return held, r.pairs(ctx, "jobs", bodyPage, r.rdb.HScan, func(id, body string) {
		header, payload, _ := strings.Cut(body, "\n")
		if held.Bodies[id] = header; payload != "" {
			held.Sums[id] = Sum([]byte(payload))
		}
	})
}

// waitingInFIFO adds the ids in the list "fifo" to the map. It skips the ids in the set "gaps", which are still in
// the list although their jobs do not wait there.
func (r *reader) waitingInFIFO(ctx context.Context, to map[string]string) error {
	gaps, err := r.set(ctx, "gaps")
	if err != nil {
		return err
	}
	for from := int64(0); ; from += idPage {
		page, err := r.rdb.LRange(ctx, store.Of(r.space).Key(r.queue, "fifo"), from, from+idPage-1).Result()
		if err != nil || len(page) == 0 {
			return err
		}
		for _, id := range page {
			if _, gap := slices.BinarySearch(gaps, id); !gap {
				to[id] = ""
			}
		}
	}
}

// set returns the sorted members of one of the queue's Redis sets.
func (r *reader) set(ctx context.Context, what string) ([]string, error) {
	ids := map[string]bool{}
	all := r.rdb.SScan(ctx, store.Of(r.space).Key(r.queue, what), 0, "", idPage).Iterator()
	for id := range all.Vals(ctx) {
		ids[id] = true
	}
	return slices.Sorted(maps.Keys(ids)), all.Err()
}

// scan is HSCAN or ZSCAN: both return pairs.
type scan func(ctx context.Context, key string, cursor uint64, match string, count int64) *redis.ScanCmd

// pairs scans a hash or a sorted set of the queue, and calls do with each pair. A scan may return a pair twice.
func (r *reader) pairs(ctx context.Context, what string, count int64, by scan, do func(name, value string)) error {
	all := by(ctx, store.Of(r.space).Key(r.queue, what), 0, "", count).Iterator()
	var pair []string
	for text := range all.Vals(ctx) {
		pair = append(pair, text)
		if len(pair) == 2 {
			do(pair[0], pair[1])
			pair = pair[:0]
		}
	}
	return all.Err()
}

// into returns a function that puts pairs into a map.
func into(m map[string]string) func(name, value string) {
	return func(name, value string) { m[name] = value }
}
