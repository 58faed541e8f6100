package chaos

import (
	"context"
	"errors"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"time"

	"github.com/kelpiehq/kelpie/chaos/history"
	"github.com/kelpiehq/kelpie/chaos/load"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/queue"
)

// Limits, rates and pauses of groups must hold while an operator changes them and nodes die. In a scenario with
// groups, the run plays that operator. It also clears away the dead jobs that block ordered groups, because the
// jobs behind them would otherwise never end.

// groupsInterval is the time between two changes of the groups of a queue.
const groupsInterval = 300 * time.Millisecond

// groupOperator manages the groups of one queue. It changes their settings at random until the
// run's duration is over, and then removes all settings. It unblocks groups until the end. The
// judge reads the settings from the log.
type groupOperator struct {
	space  *queue.Client
	queue  string
	rand   *rand.Rand
	calls  *history.Writer
	n      int             // the number of the last call in the history
	paused string          // the group that is paused now
	tried  map[string]bool // the dead heads (first jobs of ordered groups) that were retried
}

// operateGroups runs the operator of the i-th queue until ctx ends.
func (r *run) operateGroups(ctx context.Context, i int) error {
	calls, err := history.Append(filepath.Join(r.Dir, history.ClientFile))
	if err != nil {
		return err
	}
	defer calls.Close()
	o := &groupOperator{
		space: r.space, queue: r.plan.Settings.Queues[i], rand: rand.New(rand.NewPCG(r.plan.Seed, uint64(i))),
		calls: calls, tried: map[string]bool{},
	}
	end := time.Now().Add(r.plan.Settings.Duration)
	for reset := false; err == nil; err = errors.Join(err, history.Sleep(ctx, groupsInterval)) {
		switch {
		case time.Now().Before(end):
			err = o.change(ctx)
		case !reset:
			reset, err = true, o.reset(ctx)
		}
		err = errors.Join(err, o.unblock(ctx))
	}
	if ctx.Err() != nil {
		return nil
	}
	return err
}

// change makes one random change. Limits and rates are near what a group needs, so they often throttle it.
func (o *groupOperator) change(ctx context.Context) error {
	groups, draw := o.space.Groups(o.queue), o.rand.IntN
	names := append(slices.Clone(load.Groups), queue.NoGroup)
	name := names[draw(len(names))]
	limit := queue.GroupLimit{Active: new(draw(4)), Rate: &queue.Rate{}}
	if draw(2) == 0 {
		*limit.Rate = queue.Rate{Jobs: 3 + draw(10), Burst: 1 + draw(3)}
	}
	switch n := draw(10); {
	case n == 0:
		return groups.SetDefault(ctx, limit)
	case n == 1:
		return o.space.SetLimits(ctx, o.queue, queue.Limits{Rate: new([]queue.Rate{{}, {Jobs: 30 + draw(30)}}[draw(2)])})
	case n == 2:
		return groups.Reset(ctx, name)
	case n < 6 && o.paused != "":
		name, o.paused = o.paused, ""
		return groups.Resume(ctx, name)
	case n < 5:
		o.paused = name
		return groups.Pause(ctx, name)
	}
	limit.Weight = new(1 + draw(4))
	return groups.Limit(ctx, name, limit)
}

// reset removes all settings.
func (o *groupOperator) reset(ctx context.Context) error {
	groups := o.space.Groups(o.queue)
	err := errors.Join(
		groups.SetDefault(ctx, queue.GroupLimit{Active: new(0), Rate: &queue.Rate{}}), o.space.SetLimits(ctx, o.queue, queue.Limits{Rate: &queue.Rate{}}))
	for _, name := range append(slices.Clone(load.Groups), queue.NoGroup) {
		err = errors.Join(err, groups.Reset(ctx, name), groups.Resume(ctx, name))
	}
	return err
}

// unblock retries each dead head that blocks its group, and removes it if it is dead again.
func (o *groupOperator) unblock(ctx context.Context) error {
	blocked, err := store.Of(o.space).StoppedGroups(ctx, o.queue, queue.GroupBlocked, len(load.Groups))
	for _, g := range blocked {
		o.n++
		op := history.Op{
			T: history.Now(), Phase: history.Invoke, Client: "groups-" + o.queue, N: o.n, Verb: load.Revive, By: load.ByLibrary,
			Queue: o.queue, ID: g.Head,
		}
		var state queue.State
		var refusal error // a producer may have been faster
		if o.tried[g.Head] {
			op.Verb = load.Remove
			state, refusal = o.space.Remove(ctx, o.queue, g.Head, false)
		} else {
			o.tried[g.Head], refusal = true, o.space.Retry(ctx, o.queue, []string{g.Head})[0].Err
		}
		end := load.Ended(op, g.Head, refusal)
		end.State = string(state)
		err = errors.Join(err, o.calls.Write(op), o.calls.Write(end))
	}
	return err
}
