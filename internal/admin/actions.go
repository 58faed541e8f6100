package admin

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/internal/flows"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/view"
	"github.com/kelpiehq/kelpie/lock"
	"github.com/kelpiehq/kelpie/queue"
)

// PauseQueue also stores the operator's name in the queue.
func (o Operator) PauseQueue(ctx context.Context, q string) error {
	return o.finish(ctx, o.Client.Pause(o.named(ctx), q), store.Act{What: store.ActPause, Queue: q})
}

func (o Operator) ResumeQueue(ctx context.Context, q string) error {
	return o.finish(ctx, o.Client.Resume(ctx, q), store.Act{What: store.ActResume, Queue: q})
}

func (o Operator) RemoveQueue(ctx context.Context, q string) error {
	return o.finish(ctx, o.Client.RemoveQueue(ctx, q), store.Act{What: store.ActRemoveQueue, Queue: q})
}

// QueueLimits are new limits of a queue. A nil one stays as it is.
type QueueLimits struct {
	Active *int
	Rate   *queue.Rate
	Groups queue.GroupLimit // the defaults of its groups
}

// LimitQueue stores the limits one by one. One entry names those that were stored, also if a
// later one has failed.
func (o Operator) LimitQueue(ctx context.Context, q string, l QueueLimits) (err error) {
	var stored []string
	set := func(detail string, failure error) {
		if err = failure; err == nil {
			stored = append(stored, detail)
		}
	}
	if l.Active != nil {
		set(strconv.Itoa(*l.Active), o.Client.Limit(ctx, q, *l.Active))
	}
	if err == nil && l.Rate != nil {
		set("rate "+l.Rate.String(), o.Client.LimitRate(ctx, q, *l.Rate))
	}
	if err == nil && l.Groups != (queue.GroupLimit{}) {
		set(limitDetail("group ", l.Groups), o.Client.Groups(q).SetDefault(ctx, l.Groups))
	}
	if stored != nil {
		o.record(ctx, store.Act{What: store.ActLimit, Queue: q, Detail: strings.Join(stored, ", ")})
	}
	return err
}

// limitDetail describes new limits, such as "active 5, rate 10/s". Each begins with prefix.
func limitDetail(prefix string, l queue.GroupLimit) string {
	var parts []string
	if l.Active != nil {
		parts = append(parts, fmt.Sprint(prefix, "active ", *l.Active))
	}
	if l.Rate != nil {
		parts = append(parts, fmt.Sprint(prefix, "rate ", *l.Rate))
	}
	if l.Weight != nil {
		parts = append(parts, fmt.Sprint(prefix, "weight ", *l.Weight))
	}
	return strings.Join(parts, ", ")
}

func (o Operator) PauseGroup(ctx context.Context, q, group string) error {
	return o.finish(ctx, o.Client.Groups(q).Pause(ctx, group), store.Act{What: store.ActPauseGroup, Queue: q, Target: group})
}

func (o Operator) ResumeGroup(ctx context.Context, q, group string) error {
	return o.finish(ctx, o.Client.Groups(q).Resume(ctx, group), store.Act{What: store.ActResumeGroup, Queue: q, Target: group})
}

func (o Operator) ResetGroup(ctx context.Context, q, group string) error {
	return o.finish(ctx, o.Client.Groups(q).Reset(ctx, group), store.Act{What: store.ActResetGroup, Queue: q, Target: group})
}

func (o Operator) LimitGroup(ctx context.Context, q, group string, l queue.GroupLimit) error {
	entry := store.Act{What: store.ActLimitGroup, Queue: q, Target: group, Detail: limitDetail("", l)}
	return o.finish(ctx, o.Client.Groups(q).Limit(ctx, group, l), entry)
}

func (o Operator) DrainNodes(ctx context.Context, nodes []queue.NodeInfo) error {
	return o.tellNodes(ctx, nodes, store.ActDrain, o.Client.DrainNodes)
}

func (o Operator) ResumeNodes(ctx context.Context, nodes []queue.NodeInfo) error {
	return o.tellNodes(ctx, nodes, store.ActResumeNode, o.Client.ResumeNodes)
}

// tellNodes writes one entry for each name. A node that has just restarted has two sessions.
func (o Operator) tellNodes(ctx context.Context, nodes []queue.NodeInfo, what string, tell func(context.Context, ...string) error) error {
	var sessions []string
	var entries []store.Act
	for _, n := range nodes {
		sessions = append(sessions, n.Session)
		if entry := (store.Act{What: what, Target: n.Name}); !slices.Contains(entries, entry) {
			entries = append(entries, entry)
		}
	}
	return o.finish(ctx, tell(ctx, sessions...), entries...)
}

// UnlockSweeper removes the lock that was read as l. lock.ErrChanged: it has changed since.
func (o Operator) UnlockSweeper(ctx context.Context, l view.Leader) error {
	s := o.Client.Store()
	return o.finish(ctx, lock.Remove(ctx, s.Redis, s.SweeperKey(), l.Found), store.Act{What: store.ActUnlock, Target: l.Holder.Name})
}

func (o Operator) SetSchedule(ctx context.Context, s queue.Schedule) error {
	entry := store.Act{What: store.ActSetSchedule, Queue: cmp.Or(s.Job.Queue, queue.DefaultQueue), Target: s.Name, Detail: s.Cron}
	return o.finish(ctx, o.Client.SetSchedule(ctx, s), entry)
}

func (o Operator) PauseSchedule(ctx context.Context, s queue.Schedule) error {
	return o.finish(ctx, o.Client.PauseSchedule(ctx, s.Name), scheduleEntry(store.ActPauseSchedule, s))
}

func (o Operator) ResumeSchedule(ctx context.Context, s queue.Schedule) error {
	return o.finish(ctx, o.Client.ResumeSchedule(ctx, s.Name), scheduleEntry(store.ActResumeSchedule, s))
}

func (o Operator) RemoveSchedule(ctx context.Context, s queue.Schedule) error {
	return o.finish(ctx, o.Client.RemoveSchedule(ctx, s.Name), scheduleEntry(store.ActRemoveSchedule, s))
}

// RunSchedule starts the job of a schedule now, under an idempotency key unless k is nil.
func (o Operator) RunSchedule(ctx context.Context, s queue.Schedule, k *store.Keyed) (id string, err error) {
	id, err = o.Client.RunScheduleKeyed(ctx, s.Name, k)
	return id, o.finish(ctx, err, scheduleEntry(store.ActRunSchedule, s))
}

func scheduleEntry(what string, s queue.Schedule) store.Act {
	return store.Act{What: what, Queue: s.Job.Queue, Target: s.Name}
}

func (o Operator) RetryFlow(ctx context.Context, f *flows.Flow) error {
	return o.finish(ctx, f.Retry(ctx), store.Act{What: store.ActRetryFlow, Target: f.ID})
}

func (o Operator) CancelFlow(ctx context.Context, f *flows.Flow) error {
	return o.finish(ctx, f.Cancel(ctx), store.Act{What: store.ActCancelFlow, Target: f.ID})
}

func (o Operator) RemoveFlow(ctx context.Context, f *flows.Flow) error {
	return o.finish(ctx, f.Remove(ctx), store.Act{What: store.ActRemoveFlow, Target: f.ID})
}

// Silence hides the problem with this key for d. The audit log gets d as the operator was shown
// it, and the queue q of the problem, which may be "".
func (o Operator) Silence(ctx context.Context, q, key string, d time.Duration, shown string) error {
	entry := store.Act{What: store.ActSilence, Queue: q, Target: key, Detail: "for " + shown}
	return o.finish(ctx, o.Client.Store().Silence(o.named(ctx), key, d), entry)
}

func (o Operator) Unsilence(ctx context.Context, q, key string) error {
	return o.finish(ctx, o.Client.Store().Silence(ctx, key, 0), store.Act{What: store.ActUnsilence, Queue: q, Target: key})
}
