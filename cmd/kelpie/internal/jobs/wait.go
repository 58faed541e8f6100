package jobs

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/cli"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/connect"
	"github.com/kelpiehq/kelpie/internal/ops/view"
	"github.com/kelpiehq/kelpie/internal/rules/errorcause"
	"github.com/kelpiehq/kelpie/queue"
)

// A script that needs the result of a job runs "kelpie jobs wait" or "kelpie enqueue --wait". Both block until the
// job has ended, print its state and result, and exit with 0 only if it has completed. "kelpie jobs wait" watches
// up to 200 jobs concurrently, but prints them in the order of the ids, so that the script can match lines to jobs.

const waitHelp = `Wait until jobs are completed, dead or cancelled. They must have been enqueued with
--await or --retention: other jobs are deleted when they complete.

stdout has one line for each job, in the order of the ids: its id, its state, and the start
of its result or last error. The state is "unknown" if there is no such job, and "pending"
if --timeout ended the wait. The JSON is an array of {id, queue, state, result or
result_base64, log, error}.

Exit code: 0 if all have completed; 66 if one is unknown; else 1.`

type waitFlags struct {
	connect.Connection
	queue   string
	timeout time.Duration
	json    bool
}

func newWait() *cobra.Command {
	var f waitFlags
	check := func(cmd *cobra.Command, ids []string) error {
		if len(ids) == 0 {
			return cli.Usagef("%s: the id of a job is missing", cmd.CommandPath())
		}
		return checkIDs(cmd, ids)
	}
	cmd := &cobra.Command{
		Use:   "wait ID...",
		Short: "Wait for the end of jobs and print their results",
		Long:  waitHelp,
		Example: `  kelpie jobs wait order-17 order-18 --timeout 5m
  kelpie jobs wait order-17 --json | jq '.[0].result'`,
		Args: cobra.ArbitraryArgs,
		RunE: f.Run(connect.Read, check, f.wait),
	}
	f.AddFlags(cmd)
	cmd.Flags().VarP(cli.NameFlag(&f.queue, "queue", ""), "queue", "q", "queue of the jobs (default: look in all)")
	cmd.Flags().Var(cli.PositiveFlag(&f.timeout, ""), "timeout", "stop waiting after that long; the jobs go on (default: no limit)")
	cli.CommandLineOnly(cmd, "timeout") // KELPIE_TIMEOUT means the timeout of a job's attempt
	cli.JSONFlag(cmd, &f.json, "a JSON array")
	return cmd
}

// The command prints these two states for a job whose end it did not see: the job does not exist, or --timeout
// ended the wait.
const (
	unknown queue.State = "unknown"
	pending queue.State = "pending"
)

// waited is the outcome of the wait for one job, and its JSON.
type waited struct {
	ID    string      `json:"id"`
	Queue string      `json:"queue"`
	State queue.State `json:"state"`
	view.Output
	Error string `json:"error,omitempty"`

	line string // the output without --json
	err  error  // the wait itself failed
}

// waitFor waits until a job has ended, or until the context "limit" ends at --timeout. name is the job's queue. If
// it is empty, waitFor looks for the job in all queues.
func waitFor(ctx, limit context.Context, c *queue.Client, name, id string) waited {
	r, err := findJob(ctx, c, name, id)
	w := waited{ID: id, Queue: cmp.Or(r.Queue, name)}
	if err == nil {
		if !r.FinishedAt.IsZero() {
			limit = ctx // an ended job is reported even after the timeout
		}
		if r, err = c.Wait(limit, r.Queue, id); err != nil && limit.Err() != nil && ctx.Err() == nil {
			r.State, err = pending, nil
		}
	}
	if err != nil && cli.CodeOf(err) == cli.ExitNotFound {
		r.State, err = unknown, nil
	}
	w.State, w.Output, w.err, w.line = r.State, view.OutputOf(r), err, id+" "+string(r.State)
	switch {
	case len(r.Result) > 0:
		w.line += " " + cli.OneLine(strings.TrimSpace(cli.Preview(r.Result)))
	case w.ResultNotKept != "":
		w.line += ", but its result was not kept: " + cli.OneLine(w.ResultNotKept)
	case r.State != queue.Completed && len(r.Errors) > 0:
		w.Error = r.Errors[0].Error
		w.line += " " + cli.OneLine(cli.Shorten(errorcause.Line(w.Error), 300))
	}
	return w
}

// failure returns the error that sets the exit code for this job, or nil if the job has completed.
func (w waited) failure() error {
	switch w.State {
	case queue.Completed:
		return nil
	case unknown:
		return unknownJob(w.Queue, w.ID)
	case pending:
		return cli.Failedf("job %s has not ended within --timeout", w.ID)
	}
	return cli.Failedf("job %s is %s", w.ID, w.State)
}

// waitsAtOnce is how many jobs the command watches at a time.
const waitsAtOnce = 200

func (f *waitFlags) wait(cmd *cobra.Command, c *queue.Client, ids []string) error {
	var waiting sync.WaitGroup
	defer waiting.Wait()
	ctx, cancel := context.WithCancel(cmd.Context())
	defer cancel()
	limit, expire := context.WithCancel(ctx) // not WithTimeout, whose error would look like a timeout of Redis
	defer expire()
	if f.timeout > 0 {
		defer time.AfterFunc(f.timeout, expire).Stop()
	}
	outcomes := cli.Map(ids, func(string) chan waited { return make(chan waited, 1) })
	var taken atomic.Int64
	for range min(len(ids), waitsAtOnce) {
		waiting.Go(func() {
			for i := taken.Add(1) - 1; i < int64(len(ids)); i = taken.Add(1) - 1 {
				outcomes[i] <- waitFor(ctx, limit, c, f.queue, ids[i])
			}
		})
	}
	return f.print(cmd, outcomes)
}

// print writes the outcomes in order, each as soon as it is known. It returns the worst failure: an unknown job
// outranks a job that did not complete.
func (f *waitFlags) print(cmd *cobra.Command, outcomes []chan waited) (worst error) {
	out := cli.NewOutput(cmd, f.json)
	out.Strict = true // a failed write is an error, because exit code 0 must mean that all jobs have completed
	list := out.Listing()
	for _, outcome := range outcomes {
		w := <-outcome
		if w.err != nil {
			worst = f.Explain(w.err)
			break
		}
		if worst == nil || w.State == unknown {
			worst = w.failure()
		}
		var err error
		if f.json {
			err = list.Add(w)
		} else {
			err = out.PrintAll(w.line + "\n")
		}
		if err != nil {
			return err
		}
	}
	return cmp.Or(list.End(cmd.ErrOrStderr(), ""), worst)
}

// waitForEnd implements the wait of "kelpie enqueue --wait", after the job was stored.
func (f *enqueueFlags) waitForEnd(ctx context.Context, c *queue.Client, out *cli.Output, id string) error {
	w := waitFor(ctx, ctx, c, cmp.Or(f.request.Queue, queue.DefaultQueue), id)
	if w.err == nil {
		return cmp.Or(out.Result(w, w.line), w.failure())
	}
	hint := fmt.Sprintf("%q waits again", "kelpie jobs wait "+id)
	if errors.Is(w.err, queue.ErrRefused) {
		hint = "this user of Redis may not read jobs; docs/guides/results.md lists the rights"
	}
	return cli.Errorf(cli.ExitFailed, hint, "job %s is stored, but the wait has ended: %w", id, cmp.Or(context.Cause(ctx), f.Explain(w.err)))
}
