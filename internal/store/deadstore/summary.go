package deadstore

import (
	"context"
	"iter"
	"slices"

	"github.com/kelpiehq/kelpie/internal/store"
)

// Most queues have no dead jobs, or the same ones as at the last summary. The pass of such a queue is over after its
// first two steps, load and check. On three machines each round trip waits for the disks of the replicas, so these
// two steps of many queues share a pipeline. The later steps read jobs, and a pipeline of them would keep Redis from
// serving other clients. So they are sent one at a time.

const sharedSteps = 2

// Summary contains the causes of a queue's dead jobs, or else the error that prevented their count.
type Summary struct {
	Queue  string
	Causes Tally
	Err    error
}

// Count yields a summary of all dead jobs for each queue, in the order of the queues.
func Count(ctx context.Context, s *store.Store, queues []string) iter.Seq[Summary] {
	return func(yield func(Summary) bool) {
		for some := range slices.Chunk(queues, store.QueuesAtOnce) {
			passes := make([]*pass, len(some))
			for i, queue := range some {
				passes[i] = &pass{queue: queue}
				passes[i].Begin()
			}
			for range sharedSteps {
				stepTogether(ctx, s, passes)
			}
			for i, p := range passes {
				passes[i] = nil // the counts of a queue can be large
				if !yield(p.finish(ctx, s)) {
					return
				}
			}
		}
	}
}

// pass is the counter of one queue. It does no further step after an error.
type pass struct {
	Counter
	queue string
	err   error
}

func (p *pass) args() []any { return append([]any{"strict", len(Keys)}, p.Request()...) }

func (p *pass) take(r store.Reply, err error) {
	p.err = err
	if err == nil {
		p.Apply(r.List(2).List(0))
	}
}

// stepTogether does the next step of these passes in one round trip, unless they have failed.
func stepTogether(ctx context.Context, s *store.Store, passes []*pass) {
	passes = slices.DeleteFunc(slices.Clone(passes), func(p *pass) bool { return p.err != nil })
	queues := make([]string, len(passes))
	for i, p := range passes {
		queues[i] = p.queue
	}
	replies, errs := s.RunEach(ctx, Script, queues, Keys, func(i int) []any { return passes[i].args() })
	for i, p := range passes {
		p.take(replies[i], errs[i])
	}
}

// finish does the remaining steps, each in a round trip of its own.
func (p *pass) finish(ctx context.Context, s *store.Store) Summary {
	keys := s.Keys.List(p.queue, Keys)
	for p.err == nil && !p.IsDone() {
		p.take(Script.Run(ctx, s.Redis, keys, p.args()))
	}
	if p.err != nil {
		return Summary{Queue: p.queue, Err: store.Wrap("group", p.queue, "", p.err)}
	}
	return Summary{Queue: p.queue, Causes: p.Tally()}
}
