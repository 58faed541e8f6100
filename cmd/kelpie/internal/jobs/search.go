package jobs

import (
	"context"
	"errors"
	"iter"
	"slices"

	"github.com/spf13/cobra"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/cli"
	"github.com/kelpiehq/kelpie/internal/features/queuecontrol"
	"github.com/kelpiehq/kelpie/internal/ops/admin"
	"github.com/kelpiehq/kelpie/internal/store/bulkstore"
	"github.com/kelpiehq/kelpie/queue"
)

// An operator often knows only a job's data, such as an order number, and not its id. The flags --payload and
// --meta find such jobs. There is no index, so Redis must read every job, and a search can take long. It therefore
// shows a progress bar, and it takes care not to miss a job that changes its state meanwhile.

// searchHint is appended to the message of a search that finds nothing.
const searchHint = "; the text must match exactly, a completed job is kept only with a retention, and later steps of flows have no jobs yet"

// searchFlags adds --payload and --meta. They have no environment variables, because a KELPIE_META may be meant for
// "kelpie enqueue".
func (f *filter) searchFlags(cmd *cobra.Command) {
	parse := func(text string) (string, error) {
		if f.payload != "" && f.payload != text {
			return "", errors.New("give it once: a search takes only one text")
		}
		return text, admin.CheckPayload(text)
	}
	cmd.Flags().Var(cli.ValueFlag(&f.payload, "TEXT", "", parse), "payload", "only jobs whose payload contains TEXT, also if JSON has escaped it")
	var all queue.Meta
	add := func(pair string) (_ []string, err error) {
		all, err = admin.AddPair(all, pair)
		return append(f.meta, pair), err
	}
	cmd.Flags().Var(cli.ValueFlag(&f.meta, "KEY=VALUE", "", add), "meta", "only jobs with this metadata; repeatable, and all must match")
	cli.CommandLineOnly(cmd, "payload", "meta")
}

// searchBar returns a progress bar, and a copy of search that advances that bar. If the filter is no search, or
// stderr is no terminal, it returns search itself and a bar that shows nothing.
func (f *filter) searchBar(ctx context.Context, cmd *cobra.Command, c *queue.Client, search queue.Filter, queues []string, states ...queue.State) (queue.Filter, cli.ProgressBar) {
	if !f.selection().Searches() || !cli.IsTerminal(cmd.ErrOrStderr()) {
		return search, cli.ProgressBar{}
	}
	var total, read int64
	for _, part := range admin.Parts(queues, states...) {
		n, _ := c.Count(ctx, part.Queue, part.State, queue.Filter{}) // an error is left for the search to report
		total += n
	}
	bar := cli.NewCountBar(cmd, "search", total)
	return queuecontrol.Private.OnSearched(search, func(jobs int) {
		read += int64(jobs)
		bar.Set(min(read, total-1)) // never fill the bar: more jobs may arrive, and a full bar is not redrawn
	}), bar
}

// jobsOf yields the matching jobs of one queue, state by state.
//
// That order can miss a job. For example, a job is delayed while the waiting jobs are read, and becomes waiting
// before the delayed jobs are read. So if a search covers more than one of the states waiting, delayed and active,
// it ends with an extra pass over these states together. It remembers the ids that it has yielded, so that no job
// is listed twice.
func (l *listFlags) jobsOf(ctx context.Context, c *queue.Client, q string, f queue.Filter) iter.Seq2[queue.Record, error] {
	states := slices.Clone(l.states)
	together := bulkstore.JoinUnfinished(states)[0]
	follows := len(together) > 1 && l.filter.selection().Searches()
	if follows {
		states, f = append(states, queue.Unfinished), queuecontrol.Private.Within(f, bulkstore.Scope{States: together})
	}
	return func(yield func(queue.Record, error) bool) {
		listed := map[string]bool{}
		for _, state := range states {
			jobs := c.Search(ctx, q, state, f)
			if l.withUnkept {
				jobs = c.Jobs(ctx, q, state)
			}
			for r, err := range jobs {
				if !listed[r.ID] && !yield(r, err) {
					return
				}
				if follows && err == nil {
					listed[r.ID] = true
				}
			}
		}
	}
}
