package chaos

import (
	"context"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"strconv"
	"time"

	"github.com/kelpiehq/kelpie/chaos/history"
	"github.com/kelpiehq/kelpie/chaos/internal/evidence"
	"github.com/kelpiehq/kelpie/chaos/load"
	"github.com/kelpiehq/kelpie/chaos/process"
	"github.com/kelpiehq/kelpie/internal/basics/precisetimer"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/queue"
)

// An operator's "kelpie jobs edit" can be killed at any step, even while it moves jobs from one queue to another.
// No job may then be lost or exist twice, and the same command must finish the work when it is run again. To test
// that, a run keeps editing its jobs with the real command, and kills the command at the steps that matter.

// editor runs "kelpie jobs edit", one command at a time. It kills most commands, and then repeats them.
// Each command sets a priority, so that the judge can tell from each run of a job whether it was edited.
type editor struct {
	*run
	rand  *rand.Rand
	calls *history.Writer
	n     int // the number of the last call in the history
}

// edit is one command. Op is the line that records its start in the history.
type edit struct {
	history.Op
	args []string // the arguments that select the jobs, and may set a payload

	sendersBefore int64 // how many clients had changed its queue before the command started
}

func editOfAll(q, newKind, target string) edit {
	return edit{Op: history.Op{Queue: q, Kind: newKind, Target: target}, args: []string{"--all"}}
}

// editOfUnknown returns an edit that restores the real kind of the jobs whose kind is evidence.UnknownKind, for
// which no node has a handler.
func editOfUnknown(q, target string) edit {
	return edit{Op: history.Op{Queue: q, Kind: load.Kind.Name(), Target: target}, args: []string{"--kind", evidence.UnknownKind}}
}

// killPoint reports whether the moment has come to kill a command.
type killPoint func(context.Context, edit) bool

// leastRounds is how many rounds are made even if the run's duration is over, so that enough kills hit a move on a
// slow machine. The queues then still contain dead jobs to move.
const leastRounds = 5

// operateEdits edits jobs until the run's duration is over. Then it restores the real kind of each job, so that all
// jobs can run.
func (r *run) operateEdits(ctx context.Context) error {
	calls, err := history.Append(filepath.Join(r.Dir, history.ClientFile))
	if err != nil {
		return err
	}
	defer calls.Close()
	o := &editor{run: r, rand: rand.New(rand.NewPCG(r.plan.Seed, 0)), calls: calls}
	for n := 0; err == nil && (n < leastRounds || time.Since(r.begin) < r.plan.Settings.Duration); n++ {
		err = o.round(ctx)
	}
	for _, q := range r.plan.Settings.Queues {
		if err == nil {
			err = o.restoreKinds(ctx, q)
		}
	}
	return err
}

// round moves all jobs of one queue to another queue, and changes one payload there. Then it gives the jobs of that
// queue a kind without a handler, and changes their kind back.
func (o *editor) round(ctx context.Context) error {
	queues := o.plan.Settings.Queues
	at := o.rand.Perm(len(queues))
	source, target := queues[at[0]], queues[at[1]]
	maybeTarget := func() string { return []string{"", target}[o.rand.IntN(2)] }
	if err := o.killAndRepeat(ctx, editOfAll(target, "", source)); err != nil {
		return err
	}
	if err := o.editPayload(ctx, history.Op{Queue: source, Target: maybeTarget()}); err != nil {
		return err
	}
	if err := o.killAndRepeat(ctx, editOfAll(source, evidence.UnknownKind, "")); err != nil {
		return err
	}
	return o.killAndRepeat(ctx, editOfUnknown(source, maybeTarget()))
}

// editPayload pads the payload of the job that is due last, if there is one.
func (o *editor) editPayload(ctx context.Context, op history.Op) error {
	ids, err := o.rdb.ZRange(ctx, store.Of(o.space).Key(op.Queue, "delayed"), -1, -1).Result()
	if err != nil || len(ids) == 0 {
		return err
	}
	job, _ := o.space.Job(ctx, op.Queue, ids[0])
	task, err := load.Verify(job.Payload)
	if err != nil {
		return nil // it has ended meanwhile
	}
	task.Pad = fmt.Sprint("edit ", o.n)
	op.ID, op.Sum = job.ID, history.Sum(task.Seal())
	return o.killAndRepeat(ctx, edit{Op: op, args: []string{job.ID, "--set-payload", string(task.Seal())}})
}

// restoreKinds gives all jobs of a queue their real kind back. It repeats the command while jobs are left, because
// a job that a node has just claimed cannot be edited.
func (o *editor) restoreKinds(ctx context.Context, q string) error {
	for end := time.Now().Add(o.plan.Settings.Settle); time.Now().Before(end); {
		left, err := o.space.Count(ctx, q, queue.Unfinished, queue.Filter{Kinds: []string{evidence.UnknownKind}})
		if err != nil || left == 0 {
			return err
		}
		if err := o.command(ctx, editOfUnknown(q, ""), nil); err != nil {
			return err
		}
	}
	return nil // the judge will report the jobs that are left
}

// killAndRepeat starts a command and kills it, once or twice, and then lets the same command run to its end. It
// pauses for up to 200 ms after each start, so that jobs that have arrived in the new queue can run and end
// meanwhile.
func (o *editor) killAndRepeat(ctx context.Context, e edit) error {
	e.Priority = o.rand.IntN(10)
	points := []killPoint{o.hasBegun}
	if e.Target != "" {
		points = [][]killPoint{{o.hasLeft}, {o.hasArrived}, {o.hasLeft, o.hasArrived}}[o.rand.IntN(3)]
	}
	for _, point := range append(points, nil) {
		if err := o.command(ctx, e, point); err != nil {
			return err
		}
		if err := history.Sleep(ctx, time.Duration(o.rand.IntN(200))*time.Millisecond); err != nil {
			return err
		}
	}
	return nil
}

// senders counts the clients that have changed a queue.
func (o *editor) senders(ctx context.Context, q string) int64 {
	return o.rdb.HLen(ctx, store.Of(o.space).Key(q, "senders")).Val()
}

// hasBegun reports that a command has taken its first step.
func (o *editor) hasBegun(ctx context.Context, e edit) bool {
	if e.Target != "" {
		return o.hasLeft(ctx, e)
	}
	return o.senders(ctx, e.Queue) > e.sendersBefore
}

// hasLeft reports that jobs are on their way out of the queue of a command.
func (o *editor) hasLeft(ctx context.Context, e edit) bool {
	return o.rdb.HExists(ctx, store.Of(o.space).Key(e.Queue, "meta"), "transfers").Val()
}

// hasArrived reports that jobs on their way have reached the target queue, while the old queue still records their
// transfer.
func (o *editor) hasArrived(ctx context.Context, e edit) bool {
	all, _ := store.Of(o.space).Transfers(ctx, e.Queue)
	if len(all) == 0 {
		return false
	}
	receipt := all[0].Receipts([]string{all[0].Jobs[0].ID}, "O")[0]
	return o.rdb.ZScore(ctx, store.Of(o.space).Key(e.Target, "relayed"), receipt).Err() == nil
}

// command runs an edit, and records its start and its end in the history. It kills the process at point, unless
// point is nil.
func (o *editor) command(ctx context.Context, e edit, point killPoint) error {
	now, err := store.Of(o.space).NowOf(ctx, e.Queue)
	if err != nil {
		return err
	}
	o.n++
	e.sendersBefore = o.senders(ctx, e.Queue)
	e.T, e.Phase, e.Client, e.N, e.Verb, e.By = history.Now(), history.Invoke, "editor", o.n, evidence.EditVerb, load.ByCLI
	e.Due = now.UnixMilli() + 1 // later than the previous command's last step, and earlier than this process can start
	if err := o.calls.Write(e.Op); err != nil {
		return err
	}
	child, err := o.group.Start(process.Command{
		Name: e.Client, Program: o.Kelpie, Args: e.commandLine(), Env: []string{"KELPIE_REDIS=" + o.store.url, "KELPIE_PREFIX=" + o.prefix},
	})
	if err != nil {
		return err
	}
	defer child.Kill()
	if point != nil {
		o.killAt(ctx, child, e, point)
	}
	select {
	case <-child.Ended():
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	e.T, e.Phase = history.Now(), history.OK
	if err := child.Err(); err != nil {
		e.Phase, e.Error = history.Unknown, err.Error()
	}
	return o.calls.Write(e.Op)
}

func (e edit) commandLine() []string {
	args := append([]string{"jobs", "edit", "--queue", e.Queue, "--set-priority", strconv.Itoa(e.Priority)}, e.args...)
	if e.ID == "" {
		args = append(args, "--yes")
	}
	if e.Kind != "" {
		args = append(args, "--set-kind", e.Kind)
	}
	if e.Target != "" {
		args = append(args, "--set-queue", e.Target)
	}
	return args
}

// killAt kills a command when the function "point" returns true. The steps of a move follow each other faster than
// this process can poll Redis and react. So once the command has begun, it runs only for 200 µs at a time, and is
// frozen while "point" asks Redis.
func (o *editor) killAt(ctx context.Context, child *process.Child, e edit, point killPoint) {
	for ; !child.HasEnded() && ctx.Err() == nil; precisetimer.Sleep(200 * time.Microsecond) {
		if !o.hasBegun(ctx, e) {
			continue
		}
		child.Pause()
		if point(ctx, e) {
			child.Kill()
			return
		}
		child.Resume()
	}
}
