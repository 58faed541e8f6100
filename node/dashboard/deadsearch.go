package dashboard

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"time"

	"github.com/kelpiehq/kelpie/internal/ops/overview"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/queue"
)

// The Monitor's snapshot groups dead jobs by the cause of their errors, but lacks the whole error and the time of
// each job. So the page "Dead" and the search field ("Find") read the dead jobs themselves when they look for more
// than a queue, a kind or a cause.

// deadSearchTime bounds such a search. It is below the 20 s after which the Monitor's cache would end the search
// and discard its partial result.
const deadSearchTime = 15 * time.Second

// deadMatches counts the dead jobs that match a filter, by cause.
type deadMatches struct {
	queue.DeadGroups
	readAt    time.Time
	isRunning bool // the search has no result yet, and goes on for the next request
	isCut     bool // the search ran out of time, so it has left out some queues
}

// searchDead starts the search or joins a running one, and waits for its result for at most the duration "wait".
func (r *request) searchDead(f selection, wait time.Duration) (deadMatches, error) {
	s := r.snapshot()
	names := where(f.queuesWith(s, queue.Dead), func(name string) bool { return !s.Queue(name).Broken })
	if len(names) == 0 {
		return deadMatches{readAt: s.At}, nil
	}
	ctx, cancel := context.WithTimeout(r.ctx, wait)
	defer cancel()
	key := fmt.Sprintf("causes %q %q %q", f.address(""), r.caller.Queues, s.Away)
	found, err := cachedUntilReload(ctx, r, key, func(ctx context.Context, c *queue.Client) (deadMatches, error) {
		found, err := countByCause(ctx, c, f.Filter, names)
		found.readAt = s.At
		return found, err
	})
	if err != nil && ctx.Err() != nil {
		return deadMatches{readAt: s.At, isRunning: true}, nil
	}
	return found, err
}

// countByCause reads one queue at a time, so that it can return the queues that it has finished in time.
func countByCause(ctx context.Context, c *queue.Client, f queue.Filter, names []string) (all deadMatches, _ error) {
	ctx, cancel := context.WithTimeout(ctx, deadSearchTime)
	defer cancel()
	for _, name := range names {
		found, err := c.DeadGroups(ctx, f, name)
		if err != nil && ctx.Err() != nil {
			all.isCut = true
			break
		}
		// The next snapshot tells the user of a queue that is gone or cannot be read.
		isUnreadable := errors.Is(err, queue.ErrNoQueue) || errors.Is(err, queue.ErrWrongType) || store.AwayQueues(err) != nil
		if err != nil && !isUnreadable {
			return all, err
		}
		all.Groups, all.MoreJobs = append(all.Groups, found.Groups...), all.MoreJobs+found.MoreJobs
	}
	slices.SortStableFunc(all.Groups, func(a, b queue.DeadGroup) int { return cmp.Compare(b.Jobs, a.Jobs) })
	return all, nil
}

// findErrors returns the results of Find among the causes of dead jobs, and among their whole errors.
func (r *request) findErrors(text string) (all []searchResult, _ error) {
	type cause struct{ queue, code string }
	listed := map[cause]bool{}
	add := func(g queue.DeadGroup, part string) {
		address := link("/jobs", "state", queue.Dead, "queue", g.Queue, "cause", g.Cause, "error", part)
		if !listed[cause{g.Queue, g.Cause}] {
			all = append(all, searchResult{"Error", g.Error, plural(g.Jobs, "dead job") + " in " + g.Queue, address})
		}
		listed[cause{g.Queue, g.Cause}] = true
	}
	for _, g := range where(r.snapshot().Dead, func(g overview.DeadGroup) bool { return r.matchesSearch(g.Error) }) {
		add(g.DeadGroup, "")
	}
	if text == "" {
		return all, nil
	}
	found, err := r.searchDead(selection{Filter: queue.Filter{Error: text}, params: url.Values{"error": {text}}}, searchTime)
	for _, g := range found.Groups {
		add(g, text)
	}
	if found.isRunning || found.isCut {
		all = append(all, searchResult{"Search", "Go on in the errors of dead jobs", "There are too many to search them here.", link("/jobs", "state", queue.Dead, "error", text)})
	}
	return all, err
}
