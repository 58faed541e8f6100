package flows

import (
	"cmp"
	"context"
	"strconv"
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/bulkstore"
)

// This file handles "orphans". An orphan is a job that is in its queue although the flow's record says that its
// step has not started. That happens if a failover loses the save that started the step, but not the enqueue
// that followed. An orphan with inputs cannot read them, so it snoozes until its step starts again. Usually that
// happens soon, because the sweeper reads the ends of the earlier jobs again.
//
// Example of the case in which it does not: the steps A and B share an ordered group, and B takes the results of
// A as inputs. The start of B is lost, and then a job of A must run again. That job waits in the group behind
// B's orphan, while the orphan waits for A. Neither would ever end, so the sweeper cancels the orphan.

// findOrphans returns the steps that might never start again, and that have an orphan as the first job (the head)
// of their group. It runs before the pass (pass.go) saves the record, and cancelOrphans runs after that save. The
// successful save proves that no other sweeper has started these steps meanwhile, so their jobs really are orphans.
func (p *pass) findOrphans(ctx context.Context) (steps []int) {
	// Wait for a pass that ends a scan and finds nothing new. Until then, the flow may still be reading the ends
	// that it has lost, and those may start the step again.
	caughtUp := p.scans && !p.scanGoesOn && len(p.Writes)+len(p.unsent) == 0 && p.failure == nil
	if !caughtUp && !p.IsFinal() {
		return nil
	}
	for _, i := range p.MayHaveOrphans() {
		s := &p.Plan.Steps[i]
		p.onQueue(ctx, s.Queue, func(ctx context.Context) error {
			group, err := p.store.Redis.HGet(ctx, p.store.Keys.Of(s.Queue, "groups"), s.Group()).Result()
			if store.IsNil(err) {
				return nil
			}
			if strings.Contains(group, " "+p.idPrefix(i)) { // the group's record ends with the id of its head
				var now time.Time
				if now, err = p.store.NowOf(ctx, s.Queue); err == nil {
					steps = append(steps, i)
					p.ages[s.Queue] = cmp.Or(p.ages[s.Queue], now.UnixMilli()) // the cancel must carry this time
				}
			}
			return store.Wrap("look at the jobs of a flow", s.Queue, "", err)
		})
	}
	return steps
}

// cancelOrphans cancels all jobs that the given steps have in their groups, so that the groups can go on. It
// cancels the last job first, so that no later orphan starts meanwhile. If such a step starts again, its
// cancelled jobs count as failed.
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

// idPrefix returns the prefix that the ids of all jobs of a step share.
func (r *record) idPrefix(step int) string {
	return jobdata.FlowJobPrefix + r.UID + ":" + strconv.Itoa(step) + ":"
}
