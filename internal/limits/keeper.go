package limits

import (
	"context"
	"errors"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/rs/zerolog"

	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/view"
	"github.com/kelpiehq/kelpie/queue"
)

const (
	checkEvery  = 5 * time.Second
	checkQueues = 10                     // that a check samples, to notice a master that has lost its data
	waitPerNode = 200 * time.Millisecond // so all nodes together list the nodes at most 5 times a second
	againSoon   = 100 * time.Millisecond
	afterError  = time.Second

	unfinished = "?" // the stamp while a node changes the queues
)

// Keeper keeps the limits of one node in force. It is not safe for concurrent use.
type Keeper struct {
	Client *queue.Client
	Log    zerolog.Logger

	checked   bool   // all its queues had their declarations at the last step
	overruled string // the revision that the log has named as the deciding one
}

// Step writes the limits of self if they are not in force and should be. self has Session, App,
// Revision and Limits. Step returns the time until the next step, also with an error.
func (k *Keeper) Step(ctx context.Context, self queue.NodeInfo) (time.Duration, error) {
	s, names := k.Client.Store(), slices.Collect(maps.Keys(self.Limits))
	if k.checked {
		rand.Shuffle(len(names), func(i, j int) { names[i], names[j] = names[j], names[i] })
		names = names[:min(len(names), checkQueues)]
	}
	stamp, err := s.LimitsStamp(ctx, self.App)
	if err != nil {
		return afterError, err
	}
	if k.checked = stamp == Stamp(self.Limits); k.checked {
		found, err := s.Declarations(ctx, names)
		differs := func(d store.Declarations) bool { return changes(d, self.App, apps{self.App: self}) != nil }
		if k.checked = err == nil && !slices.ContainsFunc(found, differs); k.checked {
			return checkEvery, nil
		}
	}
	if _, wait, err := k.decides(ctx, self); wait > 0 { // saves the nodes of an old version the rest
		return wait, err
	}
	return k.deploy(ctx, self, stamp != Stamp(self.Limits))
}

// apps has the deciding node of each app.
type apps = map[string]queue.NodeInfo

// decides lists the nodes. wait is 0 only if self may write its limits.
func (k *Keeper) decides(ctx context.Context, self queue.NodeInfo) (nodes []queue.NodeInfo, wait time.Duration, err error) {
	if nodes, err = k.Client.Nodes(ctx); err != nil {
		return nil, afterError, err
	}
	if !slices.ContainsFunc(nodes, func(n queue.NodeInfo) bool {
		return n.Session == self.Session && n.App == self.App && n.Revision == self.Revision && sameLimits(n, self)
	}) {
		return nil, max(againSoon, checkWait(nodes)/20), nil // its next heartbeat describes it
	}
	newest := deciders(nodes)[self.App]
	if sameLimits(newest, self) {
		k.overruled = ""
		return nodes, 0, nil
	}
	if k.overruled != "revision "+newest.Revision {
		k.overruled = "revision " + newest.Revision
		k.Log.Warn().Msgf("nodes of app %s have different limits: those of %s (%s) are in force, not those of this node (revision %s)",
			self.App, newest.Name, k.overruled, self.Revision)
	}
	return nil, checkWait(nodes), nil
}

func checkWait(nodes []queue.NodeInfo) time.Duration {
	return max(checkEvery, time.Duration(len(nodes))*waitPerNode)
}

// deploy writes the limits of self. With everywhere it also looks in all other queues for
// declarations that the app has dropped. A queue that fails does not stop the others.
func (k *Keeper) deploy(ctx context.Context, self queue.NodeInfo, everywhere bool) (time.Duration, error) {
	s, names := k.Client.Store(), slices.Collect(maps.Keys(self.Limits))
	if everywhere {
		others, err := s.QueueNames(ctx)
		if err != nil {
			return afterError, err
		}
		names = append(names, others...)
	}
	found, failed := s.Declarations(ctx, slices.Compact(slices.Sorted(slices.Values(names))))
	nodes, wait, err := k.decides(ctx, self)
	if err == nil && wait == 0 && everywhere {
		err = s.SetLimitsStamp(ctx, self.App, unfinished)
	}
	if err == nil && wait == 0 { // before the declarations, so that a later version finds them
		err = s.Register(ctx, slices.Collect(maps.Keys(self.Limits))...)
	}
	if err != nil {
		return afterError, err
	} else if wait > 0 {
		return wait, nil
	}
	all, complete := deciders(nodes), true
	for _, d := range found {
		if change := changes(d, self.App, all); change != nil {
			done, err := k.write(ctx, self, d.Queue, change)
			failed, complete = errors.Join(failed, err), complete && done
		}
		if ctx.Err() != nil {
			return againSoon, ctx.Err()
		}
	}
	if failed == nil && complete && everywhere {
		failed = s.SetLimitsStamp(ctx, self.App, Stamp(self.Limits))
	}
	switch {
	case failed != nil:
		return max(afterError, checkWait(nodes)/2), failed
	case !complete: // another node was faster
		return againSoon, nil
	}
	return checkWait(nodes), nil
}

// changes returns what an app must change in the declarations of a queue.
func changes(d store.Declarations, app string, all apps) (changed []store.Declaration) {
	for _, s := range store.Settings {
		old := d.Fields[s.Name]
		_, owner, _ := strings.Cut(old, " ")
		own := declaration(all[app], d.Queue, s)
		if own == "" && owner != app {
			continue
		}
		wanted := ""
		for _, candidate := range slices.Concat([]string{owner, app}, slices.Sorted(maps.Keys(all))) {
			if wanted = declaration(all[candidate], d.Queue, s); wanted != "" {
				break
			}
		}
		if wanted != old || d.Removed {
			changed = append(changed, store.Declaration{Setting: s, Old: old, New: wanted})
		}
	}
	return changed
}

// write changes the declarations of a queue, and logs the overrides that hide them.
func (k *Keeper) write(ctx context.Context, self queue.NodeInfo, q string, change []store.Declaration) (done bool, err error) {
	s := k.Client.Store()
	if done, err = s.Declare(ctx, q, change); !done {
		return false, err
	}
	if err := k.Client.CreateQueue(ctx, q); err != nil { // it may have been removed
		return false, err
	}
	k.Log.Info().Str("queue", q).Str("revision", self.Revision).Interface("limits", self.Limits[q]).Msgf("app %s changed the declared limits of queue %s", self.App, q)
	info, _ := s.DescribeOne(ctx, q) // only for the log
	if note := view.OverrideNote(info); note != "" {
		k.Log.Warn().Msg(note)
	}
	return true, nil
}

// Forget removes the declarations of a queue whose apps have no live node, and returns the names
// of their settings. Overrides stay.
func Forget(ctx context.Context, c *queue.Client, q string) (settings []string, err error) {
	for {
		found, err := c.Store().Declarations(ctx, []string{q})
		if err != nil || len(found) == 0 {
			return nil, err
		}
		nodes, err := c.Nodes(ctx)
		if err != nil {
			return nil, err
		}
		var change []store.Declaration
		all := deciders(nodes)
		for _, s := range store.Settings {
			old := found[0].Fields[s.Name]
			if _, app, declared := strings.Cut(old, " "); declared && all[app].App == "" {
				change = append(change, store.Declaration{Setting: s, Old: old})
			}
		}
		if change == nil {
			return nil, nil
		}
		if done, err := c.Store().Declare(ctx, q, change); done || err != nil {
			return view.Map(change, func(d store.Declaration) string { return d.Setting.Name }), err
		}
	}
}
