package notifier

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/rs/zerolog"

	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/internal/features/scheduler"
	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/ops/overview"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/queue"
)

// dusk is the start of each night. It is in the future, so that Redis expires no key.
var dusk = time.Date(2040, 3, 1, 20, 0, 0, 0, time.UTC)

func at(second int) time.Time { return dusk.Add(time.Duration(second) * time.Second) }

const nightStep = 30 // seconds

// night plays some hours against the real scripts, sweeper, overview and notifier. It has three hosts:
// h0 and h1 run "tasks" each minute, and h2 runs "feed" every ten minutes.
type night struct {
	t       *testing.T
	ctx     context.Context
	rdb     redis.UniversalClient
	clock   *setClock
	client  *queue.Client
	session *jobrun.Session
	sweeper *scheduler.Scheduler
	hosts   []*host

	now        int
	downUntil  int // Redis is away
	ahead      int // by how much its clock is wrong
	aheadUntil int
	leftAt     map[string]int // when each host has last reached a node

	history  history
	record   record
	messages []sent
	backup   *backup
}

type sent struct {
	message
	at int
}

type backup struct {
	dumps  map[string]string
	record record
}

// newNight takes a client that no other test uses. bug is an edit of the scripts.
func newNight(t *testing.T, rdb redis.UniversalClient, bug [2]string) *night {
	n := &night{t: t, ctx: t.Context(), rdb: rdb, clock: &setClock{bug: bug, hashes: map[string]string{}}, leftAt: map[string]int{}}
	rdb.AddHook(n.clock)
	n.client = testkit.Must(queue.New(rdb, queue.Options{Prefix: redistest.Prefix(t)}))
	t.Cleanup(func() { _ = n.client.Close() })
	n.session = testkit.Must(jobrun.NewSession(store.Of(n.client), "a-1"))
	n.hosts = []*host{{name: "h0", kind: "tasks", period: 60}, {name: "h1", kind: "tasks", period: 60}, {name: "h2", kind: "feed", period: 600}}
	n.setClock()
	for _, h := range n.hosts {
		h.night, h.skipped, h.wasJumpedOver = n, map[int]bool{}, map[int]bool{}
		s := queue.Schedule{Name: h.schedule(), Cron: fmt.Sprintf("*/%d * * * *", h.period/60), Expect: queue.ExpectAuto}
		s.Job.Kind, s.Job.Queue, s.Job.MaxAttempts, s.Job.Expires = h.kind, h.queue(), 1, time.Hour
		if h.period > 60 {
			s.Overlap = queue.OverlapSkip
		}
		n.check(n.client.CreateQueue(n.ctx, h.queue()))
		n.check(n.client.SetSchedule(n.ctx, s))
	}
	return n
}

func (n *night) check(err error) {
	n.t.Helper()
	if err != nil {
		n.t.Fatalf("at %d: %v", n.now, err)
	}
}

func (n *night) setClock() {
	queues := []string{queue.DefaultQueue}
	for _, h := range n.hosts {
		queues = append(queues, h.queue())
	}
	if n.now >= n.aheadUntil {
		n.ahead = 0
	}
	n.check(n.clock.set(n.ctx, n.rdb, store.Of(n.client).Keys, queues, at(n.now+n.ahead)))
}

// playUntil takes steps. After it, an event begins with the step that follows end.
func (n *night) playUntil(end int) {
	for n.now < end {
		n.now += nightStep
		n.setClock()
		isUp := n.now >= n.downUntil
		if isUp {
			n.sweep()
		} else {
			n.sweeper, n.history = nil, history{}
		}
		pulled := map[string][]string{}
		for _, h := range n.hosts {
			if h.reaches() {
				pulled[h.queue()] = []string{h.kind}
			}
			if h.reaches() || !isUp {
				n.leftAt[h.name] = n.now
			}
			h.step()
		}
		if isUp {
			n.notify(pulled)
		}
	}
}

func (n *night) sweep() {
	if n.sweeper == nil {
		n.sweeper = scheduler.New(n.client, zerolog.Nop(), &scheduler.Counters{})
	}
	for wait := time.Duration(0); wait == 0; {
		var err error
		wait, err = n.sweeper.Step(n.ctx, 5)
		n.check(err)
	}
}

func (n *night) notify(pulled map[string][]string) {
	all, err := n.client.Schedules(n.ctx)
	n.check(err)
	n.check(scheduler.RecordRuns(n.ctx, store.Of(n.client), all))
	n.record, _ = n.history.compare(record{Problems: n.record.Problems, Summary: n.record.Summary}, overview.OfSchedules(n.clock.now, all, pulled), "kelpie")
	for _, m := range n.record.Unsent {
		n.messages = append(n.messages, sent{m, n.now})
	}
}

func (n *night) purgeDeadJobs(h *host) {
	for _, err := range n.client.RemoveAll(n.ctx, h.queue(), queue.Dead, queue.Filter{}, false) {
		n.check(err)
	}
}

// keysOfHosts returns the keys that a backup must have, whether they exist or not.
func (n *night) keysOfHosts() (keys []string) {
	names := slices.Concat(store.ExchangeScript.Keys, store.FireScript.Keys)
	slices.Sort(names)
	for _, h := range n.hosts {
		keys = append(keys, store.Of(n.client).Keys.List(h.queue(), slices.Compact(slices.Clone(names)))...)
	}
	return keys
}

func (n *night) backUp() {
	n.backup = &backup{map[string]string{}, n.record}
	for _, key := range n.keysOfHosts() {
		if dump, err := n.rdb.Dump(n.ctx, key).Result(); !store.IsNil(err) {
			n.check(err)
			n.backup.dumps[key] = dump
		}
	}
}

// restore takes Redis back to the backup, which takes some seconds.
func (n *night) restore(takes int) {
	for _, key := range n.keysOfHosts() {
		n.check(n.rdb.Del(n.ctx, key).Err())
		if dump, exists := n.backup.dumps[key]; exists {
			n.check(n.rdb.Restore(n.ctx, key, 0, dump).Err())
		}
	}
	for _, h := range n.hosts { // the nodes no longer know these leases
		h.early = nil
		for _, r := range h.runs {
			r.claims = slices.DeleteFunc(r.claims, func(c *jobrun.Claim) bool {
				return !n.rdb.HExists(n.ctx, store.Of(n.client).Keys.Of(h.queue(), "active"), c.ID).Val()
			})
		}
	}
	n.record, n.backup, n.downUntil = n.backup.record, nil, n.now+takes
}

// told lists the messages as "+KEY", "-KEY", and "=KEY" for a summary.
func (n *night) told() string {
	var all []string
	for _, m := range n.messages {
		all = append(all, map[string]string{"appeared": "+", "ended": "-", "summary": "="}[m.Event]+m.Key)
	}
	return strings.Join(all, " ")
}

func (n *night) transcript() string {
	var text strings.Builder
	for _, m := range n.messages {
		fmt.Fprintln(&text, m.at, m.Text)
	}
	return text.String()
}
