package hosts

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/cli"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/machinecmd/hosts/scripts"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/machinecmd/plan"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/machinecmd/remote"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/machinecmd/rollout"
)

// Package plan only lists the steps of a command. Run carries them out on the hosts, one after the other, and stops
// at the first step that fails. Most steps call one shell function, perhaps after an upload. Others wait until the
// reserve (the replicas and Sentinels that a failover needs) is ready, or have their own code in turn.go,
// settings.go and watch.go.
//
// Earlier steps are not rolled back after a failure, because the operator can repeat the command to continue. Only
// the failed step's own Undo and Revert steps run.

const (
	wholeWithin = 10 * time.Minute // the wait for the whole reserve; a replica needs minutes to copy a large data set
	// the wait for the two other machines; after a pause, a Sentinel starts no failover for 30 s
	othersWithin = time.Minute
	undoWithin   = time.Minute
)

// Done is a step that has succeeded.
type Done struct {
	plan.Step
	Took   time.Duration
	Result []string // the lines that it printed, if its Output is plan.Result
}

// Run carries out steps in order, and stops at the first that fails. It returns the steps that have succeeded.
func (o *Operator) Run(ctx context.Context, steps ...plan.Step) ([]Done, error) {
	r := &run{Operator: o, restarted: map[string][]rollout.Restart{}}
	err := r.all(ctx, steps)
	return r.done, err
}

// run is the state of Run.
type run struct {
	*Operator
	restarted map[string][]rollout.Restart // the nodes that were restarted so far, by systemd unit
	done      []Done
}

func (r *run) all(ctx context.Context, steps []plan.Step) error {
	for _, s := range steps {
		if err := r.one(ctx, s); err != nil {
			r.undo(ctx, s.Undo)
			return r.revert(ctx, s, err)
		}
	}
	return nil
}

func (r *run) one(ctx context.Context, s plan.Step) error {
	if !s.IsQuiet {
		r.Say(s.Host, s.What)
	}
	began := time.Now()
	var result bytes.Buffer
	var next []plan.Step
	err := r.checkLocks()
	switch {
	case err != nil:
	case s.Action == plan.Watch:
		err = r.watchNode(ctx, s, r.restarted)
	case s.Action == plan.Reload:
		next, err = r.reload(ctx, s)
	default:
		err = r.act(ctx, s, &result)
	}
	if err != nil {
		return failure(ctx, s, err)
	}
	lines := strings.FieldsFunc(result.String(), func(r rune) bool { return r == '\n' })
	r.done = append(r.done, Done{s, time.Since(began), lines})
	return r.all(ctx, next)
}

// failure words the error of a step for the operator, and adds the step's remedy as a hint.
func failure(ctx context.Context, s plan.Step, err error) error {
	switch {
	case ctx.Err() != nil:
		return context.Cause(ctx)
	case errors.As(err, new(BadRelease)):
		return err
	}
	err = fmt.Errorf("%s: could not %s: %w", s.Host, s.What, err)
	if s.Remedy == "" || remote.IsLost(err) {
		return err
	}
	return cli.WithHint(s.Remedy, err)
}

// revert gives a host its former settings back after a step has failed, and returns the error to report. After
// Ctrl-C or a lost connection it does nothing, because the failed step may still be running on the host.
func (r *run) revert(ctx context.Context, s plan.Step, cause error) error {
	if s.Revert == nil || ctx.Err() != nil || remote.IsLost(cause) || r.checkLocks() != nil {
		return cause
	}
	if err := r.all(ctx, s.Revert); err != nil {
		return errors.Join(cause, err)
	}
	hint := s.Host + " has its former settings again, but the hosts before it keep the new ones; correct the file, and repeat the command"
	if errors.As(cause, new(BadRelease)) {
		hint += ", or accept the fault with --ignore-failing"
	}
	return cli.WithHint(hint, cause)
}

// undo runs the Undo steps of a failed step, also after Ctrl-C. If one of them fails, it says so and goes on with
// the next.
func (o *Operator) undo(ctx context.Context, steps []plan.Step) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), undoWithin)
	defer cancel()
	for _, s := range steps {
		o.Say(s.Host, s.What)
		if err := o.Call(ctx, s.Host, nil, s.Call...); err != nil {
			o.Say(s.Host, "that has failed: "+err.Error())
		}
	}
}

func (o *Operator) act(ctx context.Context, s plan.Step, result io.Writer) error {
	switch s.Action {
	case plan.AwaitReserve:
		return o.awaitReserve(ctx, s.Host, wholeWithin, func(r plan.Reserve) bool { return r.IsWhole })
	case plan.AwaitOthers:
		return o.awaitReserve(ctx, s.Host, othersWithin, func(r plan.Reserve) bool { return r.MayStop(s.Address) })
	case plan.Reboot:
		return o.reboot(ctx, s)
	case plan.Turn:
		return o.turn(ctx, s)
	case plan.Write:
		return o.write(ctx, s.Host, s.File)
	case plan.CheckSettings:
		return o.CheckSettings(ctx, s.Host, s.File)
	}
	if err := o.upload(ctx, s.Input, s.Host); err != nil {
		return err
	}
	script := scripts.Text() + remote.Quote(s.Call...)
	if s.Action == plan.Change {
		script = asStep(remote.Quote(s.Call...))
	}
	stdout := map[plan.Output]io.Writer{plan.Shown: o.Progress, plan.Result: result}[s.Output]
	stderr := map[plan.Output]io.Writer{plan.Messages: o.Progress}[s.Output]
	if s.Output == plan.Hidden { // keep stdout for the error message, because apt and dpkg explain their failures there
		script += " >&2"
	}
	return o.host(s.Host).Run(ctx, script, stdout, stderr)
}

// asStep returns a script that holds the host's step lock while it runs the lines. If this command is interrupted,
// the script may go on running, and the lock makes the next command wait for its end.
func asStep(lines ...string) string {
	return scripts.Text() + scripts.BeginStep + "\n" + strings.Join(lines, "\n")
}

// upload puts the input of a step into scripts.InputFile on the host. The input is a file of this computer, or the
// output of a call on some host, which is streamed through this computer.
func (o *Operator) upload(ctx context.Context, from plan.Source, host string) error {
	if from.File != "" {
		f, err := os.Open(from.File)
		if err != nil {
			return err
		}
		defer f.Close()
		return o.host(host).Upload(ctx, f, scripts.InputFile)
	}
	if from.Call == nil {
		return nil
	}
	r, w := io.Pipe()
	uploaded := make(chan error, 1)
	go func() {
		uploaded <- o.host(host).Upload(ctx, r, scripts.InputFile)
		_ = r.Close() // after a failed upload, this stops the call that produces the input
	}()
	err := o.host(from.Host).Run(ctx, asStep(remote.Quote(from.Call...)), w, nil)
	_ = w.Close() // it never fails
	if uploadErr := <-uploaded; uploadErr != nil || err == nil {
		return uploadErr
	}
	return fmt.Errorf("%s: %w", from.Host, err)
}

// awaitReserve asks a host about the reserve each second, until isEnough accepts the answer or the limit has
// passed. Every 30 seconds it tells the operator what is still missing.
func (o *Operator) awaitReserve(ctx context.Context, host string, limit time.Duration, isEnough func(plan.Reserve) bool) error {
	const tellEvery = 30 * time.Second
	began := time.Now()
	for told := began; ; {
		r, err := o.Reserve(ctx, host)
		if err != nil || isEnough(r) {
			return err
		}
		lacks := strings.Join(r.Lacks, "; ")
		if time.Since(began) > limit {
			return fmt.Errorf(`the reserve is not whole: %s; "kelpie machines" says what to do`, lacks)
		}
		if time.Since(told) > tellEvery {
			o.Say(host, "still waiting: "+lacks)
			told = time.Now()
		}
		if err := Sleep(ctx, time.Second); err != nil {
			return err
		}
	}
}

// Sleep waits for d. It returns an error if ctx ends first.
func Sleep(ctx context.Context, d time.Duration) error {
	select {
	case <-ctx.Done():
		return context.Cause(ctx)
	case <-time.After(d):
		return nil
	}
}
