package flows

import (
	"cmp"
	"context"
	"strconv"
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/bulkstore"
)

// An orphan is a job in a queue whose step has not started: a failover has lost that start. If it has
// inputs, it snoozes until the step starts again. As the head of a group it can hold back the jobs that
// its step waits for, so the sweeper cancels it.

// findOrphans returns the steps that may not start again, and whose orphan is the head of its group.
// The save that follows proves that they had not started.
func (p *pass) findOrphans(ctx context.Context) (steps []int) {
	caughtUp := p.scans && !p.scanGoesOn && len(p.Writes)+len(p.unsent) == 0 && p.failure == nil
	if !caughtUp && !p.IsFinal() { // the ends that the flow reads again may start the step
		return nil
	}
	for _, i := range p.MayHaveOrphans() {
		s := &p.Plan.Steps[i]
		p.onQueue(ctx, s.Queue, func(ctx context.Context) error {
			group, err := p.store.Redis.HGet(ctx, p.store.Keys.Of(s.Queue, "groups"), s.Group()).Result()
			if store.IsNil(err) {
				return nil
			}
			if strings.Contains(group, " "+p.idPrefix(i)) {
				var now time.Time
				if now, err = p.store.NowOf(ctx, s.Queue); err == nil {
					steps, p.ages[s.Queue] = append(steps, i), cmp.Or(p.ages[s.Queue], now.UnixMilli())
				}
			}
			return store.Wrap("look at the jobs of a flow", s.Queue, "", err)
		})
	}
	return steps
}

// cancelOrphans cancels the jobs that these steps have in their groups. They count as failed if their
// step starts again.
func (p *pass) cancelOrphans(ctx context.Context, steps []int) {
	for _, i := range steps {
		s, prefix := &p.Plan.Steps[i], p.idPrefix(i)
		ids, err := bulkstore.Of(p.store).FindLastFirst(ctx, s.Queue, []string{s.Group()}, func(id string) bool { return strings.HasPrefix(id, prefix) })
		if err != nil {
			p.failure = err
			return
		}
		p.cancelInOrder(ctx, s.Queue, ids)
	}
}

// idPrefix returns the start of the ids of a step's jobs.
func (r *record) idPrefix(step int) string {
	return store.FlowJobPrefix + r.UID + ":" + strconv.Itoa(step) + ":"
}
