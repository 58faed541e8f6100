package limits

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/rs/zerolog"

	"github.com/kelpiehq/kelpie/internal/features/scheduler"
	"github.com/kelpiehq/kelpie/internal/ops/view"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/nodestore"
	"github.com/kelpiehq/kelpie/queue"
)

// Each node that declares limits calls Applier.Step at its start and then at intervals, because a rollout or a loss
// of data in Redis can leave the queues with other limits. Most steps are cheap: they compare the app's stamp,
// which is a hash of the limits that were written last, and a sample of its queues with the node's own limits. If
// they differ, the node lists the live nodes to learn whether its limits should win (decide), and then writes them
// (deploy). The package comment in set.go gives the rules.

const (
	checkEvery  = 5 * time.Second
	checkQueues = 10                     // how many queues a check samples, to notice a master that has lost its data
	waitPerNode = 200 * time.Millisecond // so that all nodes together normally list the nodes at most 5 times a second
	againSoon   = 100 * time.Millisecond
	afterError  = time.Second

	unfinished = "?" // the stamp while a node changes the queues
)

// Applier keeps the limits of one node in force. It is not safe for concurrent use.
type Applier struct {
	Client *queue.Client
	Log    zerolog.Logger

	checked   bool   // at the last step, all the node's queues contained its declarations
	overruled string // the winning revision of which the log has already warned
	compared  string // what the node declared when it last agreed with the other files without an app
	warned    bool   // the log has already warned that those files differ

	unrecorded []store.DeclaredChange // the changes of this step that are not in the audit log yet
}

// Step writes the limits of the node self if they should be in force and are not. In self, the fields Name,
// Session, App, Revision, ScheduleSet and Limits must be set. Step returns the time until the next step, even with
// an error.
func (a *Applier) Step(ctx context.Context, self nodestore.NodeInfo) (time.Duration, error) {
	file := self.ScheduleSet + " " + Stamp(self.Limits)
	if !scheduler.IsUnnamed(self.App) || a.compared == file {
		if _, err := a.check(ctx, ownPlan(self)); err != nil {
			return afterError, err
		} else if a.checked {
			return checkEvery, nil
		}
	}
	a.compared = ""
	p, wait, err := a.decide(ctx, self)
	if wait > 0 { // this node may not write, for example because it runs an old version
		return wait, err
	}
	stamp, err := a.check(ctx, p)
	if err != nil {
		return afterError, err
	}
	if !a.checked {
		defer a.record(ctx)
		return a.deploy(ctx, self, p, !p.hasStamp(stamp))
	}
	if stamp != Stamp(self.Limits) {
		return watchWait(p.nodes), nil
	}
	a.compared = file
	return checkWait(p.nodes), nil
}

// check sets a.checked to whether the plan p is in force, and returns the stamp that is stored in Redis. If the
// previous check has passed, it reads only a random sample of the queues.
func (a *Applier) check(ctx context.Context, p plan) (stamp string, err error) {
	s, names := store.Of(a.Client), p.queues()
	if a.checked {
		rand.Shuffle(len(names), func(i, j int) { names[i], names[j] = names[j], names[i] })
		names = names[:min(len(names), checkQueues)]
	}
	for i, app := range p.owners {
		found, err := s.LimitsStamp(ctx, app)
		if err != nil {
			return "", err
		}
		if i > 0 && found != stamp {
			found = unfinished
		}
		stamp = found
	}
	a.checked = p.hasStamp(stamp)
	if a.checked {
		found, err := s.Declarations(ctx, names)
		a.checked = err == nil && !slices.ContainsFunc(found, func(d store.Declarations) bool {
			changed, _ := p.changes(d)
			return changed != nil
		})
	}
	return stamp, nil
}

// decide lists the live nodes, and returns the plan that self should write. If self may not write, wait is the time
// until the next step. Otherwise wait is 0.
func (a *Applier) decide(ctx context.Context, self nodestore.NodeInfo) (p plan, wait time.Duration, err error) {
	p = ownPlan(self)
	if p.nodes, err = nodestore.Of(a.Client).Nodes(ctx); err != nil {
		return p, afterError, err
	}
	if !slices.ContainsFunc(p.nodes, func(n nodestore.NodeInfo) bool {
		return n.Session == self.Session && n.App == self.App && n.Revision == self.Revision && sameLimits(n, self)
	}) {
		return p, max(againSoon, checkWait(p.nodes)/20), nil // the list is outdated until the node's next heartbeat
	}
	warning := scheduler.FilesDiffer(self, p.nodes)
	if warning != "" && !a.warned {
		a.Log.Warn().Msg(warning + "; " + scheduler.AdviceApps)
	}
	a.warned = warning != ""
	var merged Set
	p.all, merged = deciders(p.nodes)
	if scheduler.IsUnnamed(self.App) {
		if err := p.merge(ctx, store.Of(a.Client), merged); err != nil {
			return p, afterError, err
		}
		return p, 0, nil
	}
	newest := p.all[self.App]
	if sameLimits(newest, self) {
		a.overruled = ""
		return p, 0, nil
	}
	if a.overruled != "revision "+newest.Revision {
		a.overruled = "revision " + newest.Revision
		a.Log.Warn().Msgf("nodes of app %s have different limits: those of %s (%s) are in force, not those of this node (revision %s)",
			self.App, newest.Name, a.overruled, self.Revision)
	}
	return p, checkWait(p.nodes), nil
}

func checkWait(nodes []nodestore.NodeInfo) time.Duration {
	return max(checkEvery, time.Duration(len(nodes))*waitPerNode)
}

// watchWait returns the time until the next step while the files without an app differ, which can last
// indefinitely. When one of their nodes leaves, any other node can update the limits. So each node waits longer in
// a larger cluster, and together they list the nodes about once a second.
func watchWait(nodes []nodestore.NodeInfo) time.Duration {
	return max(checkWait(nodes), rand.N(2*time.Second)*time.Duration(len(unnamedNodes(nodes))))
}

// deploy writes the limits of a plan. With everywhere, it also searches all other queues for declarations that the
// app has dropped. A failure in one queue does not stop the others.
//
// It calls decide again after it has read the queues, so that an old node cannot undo the work of a new node.
func (a *Applier) deploy(ctx context.Context, self nodestore.NodeInfo, first plan, everywhere bool) (time.Duration, error) {
	s, names := store.Of(a.Client), first.queues()
	if everywhere {
		others, err := s.QueueNames(ctx)
		if err != nil {
			return afterError, err
		}
		names = append(names, others...)
	}
	found, failed := s.Declarations(ctx, slices.Compact(slices.Sorted(slices.Values(names))))
	p, wait, err := a.decide(ctx, self)
	if wait > 0 {
		return wait, err
	}
	if everywhere {
		err = a.setStamp(ctx, p, unfinished)
	}
	if err == nil { // register the queues first, so that a later version of the app finds the declarations
		err = s.Register(ctx, p.queues()...)
	}
	if err != nil {
		return afterError, err
	}
	stamp, complete := p.stamp, p.stamp == first.stamp
	for _, d := range found {
		change, spared := p.changes(d)
		if spared {
			stamp = p.sparingStamp()
		}
		if change != nil {
			done, err := a.write(ctx, self, p, d.Queue, change)
			failed, complete = errors.Join(failed, err), complete && done
		}
		if ctx.Err() != nil {
			return againSoon, ctx.Err()
		}
	}
	if failed == nil && complete && everywhere {
		failed = a.setStamp(ctx, p, stamp)
	}
	switch {
	case failed != nil:
		return max(afterError, checkWait(p.nodes)/2), failed
	case !complete: // another node was faster, or has just come or gone
		return againSoon, nil
	}
	return checkWait(p.nodes), nil
}

func (a *Applier) record(ctx context.Context) {
	if err := store.Of(a.Client).RecordDeclared(ctx, a.unrecorded); err != nil {
		a.Log.Warn().Err(err).Msg("changes of the declared limits are missing in the audit log")
	}
	a.unrecorded = nil
}

func (a *Applier) setStamp(ctx context.Context, p plan, stamp string) error {
	for _, app := range p.owners {
		if err := store.Of(a.Client).SetLimitsStamp(ctx, app, stamp); err != nil {
			return err
		}
	}
	return nil
}

// write changes the declarations of one queue, and notes the change for the audit log. It logs a warning if an
// operator's override hides a declared value.
func (a *Applier) write(ctx context.Context, self nodestore.NodeInfo, p plan, q string, change []store.Declaration) (done bool, err error) {
	s := store.Of(a.Client)
	if done, err = s.Declare(ctx, q, change); !done {
		return false, err
	}
	a.unrecorded = append(a.unrecorded, p.auditEntries(self, q, change)...)
	if err := a.Client.CreateQueue(ctx, q); err != nil { // it may have been removed
		return false, err
	}
	a.Log.Info().Str("queue", q).Str("revision", self.Revision).Interface("limits", p.limits[q]).Msgf("app %s changed the declared limits of queue %s", self.App, q)
	info, _ := s.DescribeOne(ctx, q) // only for the log
	if note := view.OverrideNote(info); note != "" {
		a.Log.Warn().Msg(note)
	}
	return true, nil
}

// Forget removes a queue's declarations that belong to apps without a live node. It returns the names of the
// affected settings. The overrides of operators stay.
func Forget(ctx context.Context, c *queue.Client, q string) (settings []string, err error) {
	for {
		found, err := store.Of(c).Declarations(ctx, []string{q})
		if err != nil || len(found) == 0 {
			return nil, err
		}
		nodes, err := nodestore.Of(c).Nodes(ctx)
		if err != nil {
			return nil, err
		}
		var change []store.Declaration
		all := newestNodes(nodes)
		for _, s := range store.Settings {
			old := found[0].Fields[s.Name]
			if _, app, declared := strings.Cut(old, " "); declared && all[app].App == "" {
				change = append(change, store.Declaration{Setting: s, Old: old})
			}
		}
		if change == nil {
			return nil, nil
		}
		if done, err := store.Of(c).Declare(ctx, q, change); done || err != nil {
			return view.Map(change, func(d store.Declaration) string { return d.Setting.Name }), err
		}
	}
}
