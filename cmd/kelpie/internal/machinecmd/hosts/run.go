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

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/machinecmd/plan"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/machinecmd/remote"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/machinecmd/rollout"
)

const (
	inputFile = "/var/lib/kelpie-machines/input" // INPUT of the scripts

	wholeWithin  = 10 * time.Minute // a large copy takes minutes
	othersWithin = time.Minute      // a Sentinel rests for 30 s after a pause
	rebootWithin = 15 * time.Minute
	undoWithin   = time.Minute
)

// Done is a step that has succeeded.
type Done struct {
	plan.Step
	Took   time.Duration
	Result []string // its lines, if it prints a plan.Result
}

// Run carries out steps, up to the first that fails.
func (o *Operator) Run(ctx context.Context, steps ...plan.Step) (done []Done, _ error) {
	restarted := map[string][]rollout.Restart{} // by unit
	for _, s := range steps {
		if !s.IsQuiet {
			o.Say(s.Host, s.What)
		}
		began := time.Now()
		var result bytes.Buffer
		err := o.checkLocks()
		if err == nil && s.Action == plan.Watch {
			err = o.watchNode(ctx, s, restarted)
		} else if err == nil {
			err = o.act(ctx, s, &result)
		}
		if err != nil {
			o.undo(ctx, s.Undo)
			return done, failure(ctx, s, err)
		}
		lines := strings.FieldsFunc(result.String(), func(r rune) bool { return r == '\n' })
		done = append(done, Done{s, time.Since(began), lines})
	}
	return done, nil
}

func failure(ctx context.Context, s plan.Step, err error) error {
	switch {
	case ctx.Err() != nil:
		return context.Cause(ctx)
	case errors.As(err, new(BadRelease)):
		return err
	}
	return fmt.Errorf("%s: could not %s: %w", s.Host, s.What, err)
}

// undo also runs after Ctrl-C.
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
		return o.reboot(ctx, s.Host)
	}
	if err := o.upload(ctx, s.Input, s.Host); err != nil {
		return err
	}
	script := functions() + remote.Quote(s.Call...)
	if s.Action == plan.Change {
		script = functions() + "begin_step\n" + remote.Quote(s.Call...)
	}
	stdout := map[plan.Output]io.Writer{plan.Shown: o.Progress, plan.Result: result}[s.Output]
	stderr := map[plan.Output]io.Writer{plan.Messages: o.Progress}[s.Output]
	if s.Output == plan.Hidden { // apt and dpkg explain a failure there
		script += " >&2"
	}
	return o.host(s.Host).Run(ctx, script, stdout, stderr)
}

func (o *Operator) upload(ctx context.Context, from plan.Source, host string) error {
	if from.File != "" {
		f, err := os.Open(from.File)
		if err != nil {
			return err
		}
		defer f.Close()
		return o.host(host).Upload(ctx, f, inputFile)
	}
	if from.Call == nil {
		return nil
	}
	r, w := io.Pipe()
	uploaded := make(chan error, 1)
	go func() {
		uploaded <- o.host(host).Upload(ctx, r, inputFile)
		_ = r.Close() // a failed upload ends the source
	}()
	err := o.host(from.Host).Run(ctx, functions()+"begin_step\n"+remote.Quote(from.Call...), w, nil)
	_ = w.Close() // it never fails
	if uploadErr := <-uploaded; uploadErr != nil || err == nil {
		return uploadErr
	}
	return fmt.Errorf("%s: %w", from.Host, err)
}

// awaitReserve says what is missing if that takes long.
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

// reboot takes the lock of the host again. Meanwhile those of the others keep other operators away.
func (o *Operator) reboot(ctx context.Context, host string) error {
	if err := o.Call(ctx, host, nil, "begin_reboot"); err != nil {
		return err
	}
	const goesDown = 3
	err := o.Call(ctx, host, nil, "reboot_once")
	if refusal, ok := errors.AsType[*remote.Error](err); ok && refusal.Code != goesDown && refusal.Stderr != "" && !remote.IsLost(err) {
		return err
	}
	if session := o.locks[host]; session != nil {
		session.Close()
	}
	for began := time.Now(); err != nil; err = o.Call(ctx, host, nil, "reboot_once") {
		if time.Since(began) > rebootWithin {
			return fmt.Errorf("it is not back after 15 minutes: %w", err)
		}
		if err := Sleep(ctx, 2*time.Second); err != nil {
			return err
		}
	}
	return o.lock(ctx, host)
}

// Sleep returns an error if ctx ends first.
func Sleep(ctx context.Context, d time.Duration) error {
	select {
	case <-ctx.Done():
		return context.Cause(ctx)
	case <-time.After(d):
		return nil
	}
}
