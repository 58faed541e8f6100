// Package app implements "kelpie chaos app", a chaos run for the user's own application. It shows whether the
// handlers survive a second run of a job. The user gives three shell commands: one starts a copy of the
// application, the load enqueues jobs, and the check tests what the handlers have done.
//
//	copies of the application ──▶ a proxy for each ──▶ Redis ──▶ log ──▶ judge
//	load and check ─────────────▶ a proxy ───────────▶
//
// A run has these steps:
//
//  1. Start Redis and the copies, and wait until all have joined.
//  2. Run the load. Kill, stop and freeze copies that hold jobs, and overlap and repeat jobs.
//     With a second release, replace the copies meanwhile: see deploy.go.
//  3. After the load, run its delayed jobs. End the faults when no job is left.
//  4. Judge the log, run the user's check, end all processes and write the report.
//
// The application needs no switch for tests, because the proxies do the work. They turn on the log of each queue,
// read the kinds and payloads of jobs, and make jobs run again: see repeat.go. A command that comes through the
// proxy of a copy also shows which sessions belong to that copy. For that reason each pull worker gets a node of
// its own.
package app

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/chaos/history"
	"github.com/kelpiehq/kelpie/chaos/process"
	"github.com/kelpiehq/kelpie/chaos/redisserver"
	"github.com/kelpiehq/kelpie/chaos/report"
	"github.com/kelpiehq/kelpie/queue/outbox"
)

// The faults of a run.
const (
	Kill   = "kill"
	Stop   = "stop"
	Freeze = "freeze"
	Repeat = "repeat"
)

// Faults lists all of them.
var Faults = []string{Kill, Stop, Freeze, Repeat}

// Options configure a run. If Node and Worker are both empty, each copy is a "kelpie node" with Config.
type Options struct {
	Node, Worker string // the shell command of a copy; at most one of them
	Load, Check  string // shell commands
	Deploy       Deploy // optional: the release that replaces Node or Worker during the load

	Config   []byte              // the configuration file of the run's nodes, without addresses and programs
	Prefix   string              // the key prefix that this file sets
	Programs map[string][]string // the program of a kind with its arguments, for those nodes
	Outbox   string              // URL of the outbox database that those nodes relay

	// ReadOutbox counts the rows of that database. It is nil without one.
	ReadOutbox func(context.Context) (outbox.Status, error)

	Count     int // the number of copies
	Faults    []string
	AllowDead []string // kinds whose dead jobs do not fail the run
	Seed      uint64

	Settle       time.Duration // the run waits for jobs due within this time, and makes later ones due
	StartTimeout time.Duration // the longest wait until all copies have joined
	Timeout      time.Duration // the limit for the load, for the jobs after it, and for the check

	Dir     string // the folder of the report; it must not hold another run
	Kelpie  string // path of the binary of the run's nodes
	Command string // the command line that repeats the run, shown in the report

	// Tell receives log messages, one at a time.
	Tell func(string)
}

// run is the state of one run.
type run struct {
	Options
	group *process.Group
	rdb   *redis.Client // a direct connection to Redis, without a proxy
	abort context.CancelCauseFunc
	work  sync.WaitGroup

	workDir string // the directory in which the commands run
	config  string // path of Options.Config, or "off"
	redis   string // URL for the load and the check
	api     string // HOST:PORT of the API for the load and the check
	copies  []*appCopy
	began   time.Time

	telling sync.Mutex
	logging sync.Mutex // held while the log of a queue is turned on
	reading sync.Mutex // held while the logs are read

	mu        sync.Mutex // guards the rest, and the changing fields of copies and faults
	prefix    string     // Options.Prefix, or the prefix of the first node that joined
	queues    map[queueName]*queueLog
	sessions  map[string]*appCopy
	log       *jobLog
	faults    []*fault
	repeating bool
	seen      map[string]int // jobs by kind, as far as Repeat has counted them
	notes     []string

	deployedAt  time.Time // since when only one release runs
	carriedOver int       // the jobs that waited when the last copy of the first release was stopped
}

// Run does a whole run and writes its report. It blocks until every process that it started is
// gone, and the calling program must have no other children. An interrupted run has a report
// too. Without a report the error says why the run could not start.
func Run(ctx context.Context, o Options) (*Report, error) {
	r, err := newRun(o)
	if err != nil {
		return nil, err
	}
	endProcesses := r.group.OwnDescendants()
	result, err := r.withRedis(ctx)
	endProcesses()
	if err = errors.Join(err, r.group.Close()); result == nil {
		return nil, err
	}
	return result, errors.Join(err, result.write(r.Dir))
}

// newRun makes the folder and opens the process group.
func newRun(o Options) (r *run, err error) {
	r = &run{
		Options: o, prefix: o.Prefix, began: time.Now(), queues: map[queueName]*queueLog{}, sessions: map[string]*appCopy{},
		seen: map[string]int{}, repeating: slices.Contains(o.Faults, Repeat),
	}
	r.log = newJobLog(r.newPairer())
	if r.workDir, err = os.Getwd(); err != nil {
		return nil, err
	}
	if r.Dir, err = filepath.Abs(o.Dir); err != nil {
		return nil, err
	}
	for _, name := range []string{report.JSONFile, FilesDir} {
		if _, err := os.Stat(filepath.Join(r.Dir, name)); err == nil {
			return nil, fmt.Errorf("folder %s holds an earlier run: choose another one, or remove it", o.Dir)
		}
	}
	if err := os.MkdirAll(filepath.Join(r.Dir, FilesDir), 0o755); err != nil {
		return nil, err
	}
	r.group, err = process.Open(process.Options{Name: "kelpie-chaos-app", Dir: filepath.Join(r.Dir, "logs")})
	return r, err
}

// FilesDir is the folder for the files of the user's commands.
const FilesDir = "files"

// withRedis starts Redis, performs the run and judges it.
func (r *run) withRedis(ctx context.Context) (*Report, error) {
	// This folder is outside Dir, because people publish the report and the configuration contains secrets.
	private, err := os.MkdirTemp("", "kelpie-chaos-app-")
	if err != nil {
		return nil, err
	}
	if _, err := r.group.AddCleanup("rm", "-rf", "--", private); err != nil {
		return nil, errors.Join(err, os.Remove(private))
	}
	if r.config = "off"; r.Config != nil {
		r.config = filepath.Join(private, "kelpie.yaml")
		if err := os.WriteFile(r.config, r.Config, 0o600); err != nil {
			return nil, err
		}
	}
	server, err := redisserver.Start(ctx, r.group, redisserver.Options{NoAOF: true, Dir: private})
	if err != nil {
		return nil, err
	}
	defer server.Close()
	r.rdb = redisserver.NewClient(server.Addr(), "")
	defer r.rdb.Close()

	running, abort := context.WithCancelCause(ctx)
	r.abort = abort
	var end ending
	if end.unproven = r.perform(running, server.Addr(), &end); running.Err() != nil {
		end.unproven = context.Cause(running)
	}
	abort(nil)
	r.work.Wait()
	if end.jobs == nil {
		end.jobs, _ = r.inspect(context.WithoutCancel(ctx)) // the error adds nothing: the run is already unproven
	}
	return r.judge(end), nil
}

// perform does the steps of a run. Its error says why the run proves nothing.
func (r *run) perform(ctx context.Context, redisAddr string, end *ending) error {
	if err := r.start(ctx, redisAddr); err != nil {
		return err
	}
	r.work.Go(func() { r.follow(ctx) })
	endFaults := r.beginFaults(ctx)
	r.tell("the load runs")
	err := r.runLoad(ctx)
	if err == nil {
		r.tell("the load has ended")
		err = r.awaitJobs(ctx, end)
	}
	if cause, isStranded := errors.AsType[stranded](err); isStranded && r.Deploy.Command != "" {
		err = r.afterStranded(ctx, end, cause)
	}
	endFaults()
	if err == nil && r.Worker == "" { // an idle worker that has started again gives no sign of life
		err = r.awaitJoins(ctx) // the check may ask the copies
	}
	if err != nil {
		return err
	}
	if end.jobs, err = r.inspect(ctx); err != nil {
		return err
	}
	if !slices.ContainsFunc(end.jobs, func(j job) bool { return len(j.attempts) > 0 }) {
		return errors.New("no job ran: the load must enqueue jobs at KELPIE_REDIS or KELPIE_API")
	}
	r.tell("the check runs")
	output, err := r.runCommand(ctx, "check", r.Check)
	if _, ok := errors.AsType[cannotRun](err); ok {
		return err
	}
	if ctx.Err() == nil {
		end.check, end.failed = &Check{Passed: err == nil, Output: output}, err
	}
	return nil
}

// runLoad runs the load, and meanwhile deploys the second release if there is one.
func (r *run) runLoad(ctx context.Context) error {
	var deploying sync.WaitGroup
	loadEnded := make(chan struct{})
	if r.Deploy.Command != "" {
		deploying.Go(func() {
			if err := r.deploy(ctx, loadEnded); err != nil {
				r.abort(err)
			}
		})
	}
	_, err := r.runCommand(ctx, "load", r.Load)
	close(loadEnded)
	deploying.Wait()
	return err
}

// tell logs a message through Options.Tell.
func (r *run) tell(format string, args ...any) {
	r.telling.Lock()
	defer r.telling.Unlock()
	r.Tell(printable(fmt.Sprintf(format, args...)))
}

// note logs a message like tell, and keeps the first 10 messages for the report.
func (r *run) note(format string, args ...any) {
	r.tell(format, args...)
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.notes) < 10 {
		r.notes = append(r.notes, fmt.Sprintf(format, args...))
	}
}

// await reports whether the function "done" has returned true within the limit. That function runs while r.mu is
// locked.
func (r *run) await(ctx context.Context, limit time.Duration, done func() bool) bool {
	for began := time.Now(); ; {
		r.mu.Lock()
		ok := done()
		r.mu.Unlock()
		if ok || time.Since(began) > limit || history.Sleep(ctx, readEvery) != nil {
			return ok
		}
	}
}
