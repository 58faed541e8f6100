package agent

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/rs/zerolog"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/croncmd/program"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/croncmd/table"
	"github.com/kelpiehq/kelpie/internal/rules/joboutput"
)

// run is one job.
type run struct {
	*Agent
	job    job
	log    zerolog.Logger
	output output
	isLost bool // only the goroutine that reports uses it
}

var (
	errCancelled = errors.New("its job was cancelled")
	errTimeout   = errors.New("its timeout has passed")
)

// execute follows admit.
func (r *run) execute(l table.Line) {
	var pipeClosed <-chan struct{}
	defer func() {
		go func() {
			if pipeClosed != nil {
				<-pipeClosed
			}
			r.update(func() { r.open-- })
		}()
	}()
	if l.State == table.LeftToCron {
		r.noteExit(l)
		fmt.Fprintln(&r.output, "kelpie: not started, since", l.Fault)
		r.finish("completed", "")
		return
	}
	began := time.Now()
	r.log.Info().Msg("started")
	p, err := program.New(l.Line, r.job.DueAt)
	if err == nil {
		pipeClosed, err = r.runProgram(p, l.Timeout)
	}
	r.noteExit(l)
	r.output.end()
	var mailing sync.WaitGroup
	defer mailing.Wait()
	if p != nil {
		mailing.Go(func() {
			if err := p.Mail(r.work.reporting, r.Host.Name, r.output.text()); err != nil {
				r.log.Warn().Err(err).Msg("cannot mail the output")
			}
		})
	}
	if err != nil {
		r.log.Warn().Err(err).Dur("took_ms", time.Since(began)).Msg("failed")
		r.finish("failed", strings.TrimSuffix(err.Error()+": "+r.output.summary(), ": "))
		return
	}
	r.log.Info().Dur("took_ms", time.Since(began)).Msg("completed")
	r.finish("completed", "")
}

func (r *run) runProgram(p *program.Program, timeout time.Duration) (pipeClosed <-chan struct{}, _ error) {
	ctx, cancel := context.WithCancelCause(r.work.running)
	defer cancel(nil)
	ctx, stopTimer := context.WithTimeoutCause(ctx, timeout, errTimeout)
	defer stopTimer()
	alive, stop := context.WithCancel(r.work.reporting)
	var reporting sync.WaitGroup
	defer reporting.Wait()
	defer stop()
	reporting.Go(func() { r.keepAlive(alive, cancel) })
	return p.Run(ctx, &r.output, r.times.kill)
}

// keepAlive sends output and heartbeats. A lost lease stops nothing: half a backup is worse than an unlisted one.
func (r *run) keepAlive(ctx context.Context, cancel context.CancelCauseFunc) {
	beat := time.Now()
	for pause := joboutput.Pause(0); !r.isLost && sleep(ctx, pause); {
		sent, status, err := r.sendOutput(ctx)
		if time.Since(beat) >= r.times.heartbeat {
			beat = time.Now()
			status, err = r.send(ctx, "/lease/heartbeat", []map[string]any{{"lease": r.job.Lease}})
		}
		if status == "cancelled" {
			cancel(errCancelled)
		}
		pause = joboutput.Pause(sent)
		if err != nil {
			pause = r.times.retry
		}
	}
}

// send makes a call about the lease, and returns its status.
func (r *run) send(ctx context.Context, path string, entries []map[string]any) (status string, _ error) {
	var answers []struct{ Status string }
	err := r.client.Load().call(ctx, request{method: http.MethodPost, path: path, in: entries, out: &answers})
	if hasStatus(err, http.StatusConflict) {
		r.isLost = true
		r.log.Warn().Msg("the lease is lost, so Kelpie shows nothing more of this run")
		return "lost", nil
	}
	if err != nil || len(answers) == 0 {
		return "", err
	}
	return answers[0].Status, nil
}

func (r *run) sendOutput(ctx context.Context) (bytes int, status string, err error) {
	pieces := r.output.unsent()
	if len(pieces) == 0 {
		return 0, "", nil
	}
	var entries []map[string]any
	for _, p := range pieces {
		entries = append(entries, map[string]any{"lease": r.job.Lease, "offset": p.Offset, "text": string(p.Text)})
		bytes += len(p.Text)
	}
	if status, err = r.send(ctx, "/lease/output", entries); err == nil {
		r.output.sent(pieces[len(pieces)-1].End())
	}
	return bytes, status, err
}

// finish repeats the rest of the output and the result until a node answers.
func (r *run) finish(outcome, cause string) {
	ctx := r.work.reporting
	for refusals := time.Duration(0); !r.isLost; {
		_, _, err := r.sendOutput(ctx)
		if !r.isLost && (err == nil || errors.As(err, new(*refusal))) { // a proxy may refuse only the output
			_, err = r.send(ctx, "/lease/settle", []map[string]any{{"lease": r.job.Lease, "outcome": outcome, "error": cause}})
		}
		if err == nil {
			return
		}
		if errors.As(err, new(*refusal)) { // a new token may come, but not after the lease has ended
			refusals += r.times.retry
		}
		if hasStatus(err, http.StatusUnprocessableEntity) || refusals > r.times.lease || !sleep(ctx, r.times.retry) {
			r.log.Error().Err(err).Msg("cannot report the result, so the run will count as dead")
			return
		}
	}
}

// release gives back a job that has not started. It is done before the next poll.
func (r *run) release() { r.finish("released", "") }

func (r *run) refuse(why string) {
	r.log.Warn().Msg("not started: " + why)
	r.finish("dead", "not started: "+why)
}

// listFaults is the job of the schedule crontab.HOST.
func (r *run) listFaults() {
	const most = 20
	faults := r.faults()
	if len(faults) == 0 {
		r.finish("completed", "")
		return
	}
	fmt.Fprintln(&r.output, strings.Join(faults, "\n"))
	r.finish("failed", "the crontabs have faults\n"+strings.Join(faults[:min(len(faults), most)], "\n"))
}
