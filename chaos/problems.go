package chaos

import (
	"context"
	"slices"
	"sync"

	"github.com/kelpiehq/kelpie/internal/ops/overview"
)

// watchProblems notes what "kelpie top" shows during the scenario calm, except for the settings of
// Redis and the jobs that the load lets die. The function that it returns ends that, and returns one
// problem of each rule.
func (r *run) watchProblems(ctx context.Context) func() []string {
	if r.plan.Scenario != "calm" {
		return func() []string { return nil }
	}
	ctx, stop := context.WithCancel(ctx)
	snapshots, done := overview.New(ctx, r.space).Listen(ctx), make(chan struct{})
	seen := []overview.Rule{overview.RulePersistence, overview.RuleEviction, overview.RuleDead}
	var all []string
	go func() {
		defer close(done)
		for {
			select {
			case <-ctx.Done():
				return
			case s := <-snapshots:
				for _, p := range s.Problems {
					if !slices.Contains(seen, p.Rule) {
						seen, all = append(seen, p.Rule), append(all, p.Title+" "+p.Detail)
					}
				}
			}
		}
	}()
	return sync.OnceValue(func() []string {
		stop()
		<-done
		return all
	})
}
