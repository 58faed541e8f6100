// Package command runs jobs as external programs, for work that is not written in Go.
//
//	h, err := command.New(command.Options{Program: "./resize.sh"})
//	node.Handle(n, command.Kind("resize"), h.Run)
//
// Each attempt of a job starts one process, which reads the job's payload from its standard input, byte
// for byte. The program and its arguments are fixed in the configuration of the node. No part of a job
// becomes an argument, and no shell is used.
//
// # Environment
//
// The program inherits the node's environment, except for the node's own KELPIE_ variables and those with which
// systemd talks to the node. It also gets Options.Env and these variables:
//
//	KELPIE_JOB_ID            the same in all attempts
//	KELPIE_JOB_KIND
//	KELPIE_JOB_QUEUE
//	KELPIE_JOB_GROUP         empty if the job has none
//	KELPIE_JOB_META          its metadata as a JSON object; {} if it has none
//	KELPIE_JOB_ATTEMPT       1 + the attempts spent so far
//	KELPIE_JOB_MAX_ATTEMPTS
//	KELPIE_JOB_FENCE         rises with every claim in the queue: a database can use it to refuse
//	                         a process that was replaced
//	KELPIE_JOB_ENQUEUED_AT   RFC 3339, UTC
//	KELPIE_JOB_DUE_AT        the first due time, such as the tick of a schedule
//	KELPIE_JOB_TIMEOUT_MS    of this attempt
//	KELPIE_RESULT            a file for the result of the job, up to 64 KiB; read after exit 0
//	KELPIE_PROGRESS          a named pipe for lines such as {"percent":40,"text":"page 4","log":"no title"}
//	KELPIE_SAVED             a file with one JSON object: the saved values and signals of the job
//	KELPIE_PREFIX            the prefix of the node
//	KELPIE_REDIS             file:PATH; the file contains the node's address of Redis, and only the node's
//	                         user can read it
//	TRACEPARENT              the span of the program, if traces are on
//
// The last two KELPIE_ variables make a "kelpie enqueue" in the program reach the cluster of the program's
// node. Options.Env can replace them.
//
// A job of a flow also gets the following variables. Each file exists only if the job's step declares inputs
// or may add jobs:
//
//	KELPIE_FLOW, KELPIE_STEP
//	KELPIE_INPUTS            a file with a line of JSON for each input
//	KELPIE_ADD               a file for lines such as {"step":"resize","payload":17}; read after exit 0
//
// If such a file cannot be created or read, the attempt fails. An invalid line makes the job dead: it has
// failed for good, and is not retried.
//
// # Saved values and waits
//
// To save a checkpoint, the program writes a line such as {"save":{"page":18}} to $KELPIE_PROGRESS. The
// values are saved in order, and all of them are saved before Run returns. If the job must yield (end this
// run early, and resume from its saved values on any worker), the program is stopped at its next save.
//
// To make the job wait for a signal, the program writes a line such as {"wait":"approved","timeout":"72h"},
// and then exits with 75.
//
// # Results
//
//	exit 0              completed
//	exit 65             dead at once (EX_DATAERR): another attempt would not help
//	exit 75             waits for a signal (EX_TEMPFAIL), if the program has written a line "wait"
//	any other exit      another attempt after the backoff, dead after the last one
//	a signal            the same; SIGKILL may come from the kernel, short of memory
//	cannot be started   the same, unless file descriptors are lacking
//
// A running program takes about five of the node's file descriptors. If too few are left to start one, its job
// returns to its queue and spends no attempt, and the node takes fewer jobs for 5 s.
//
// After a failure, the job's error contains the exit code or signal, and the first 1 KB and the last 2 KB
// of the program's output. After exit 0, the same excerpt goes to the node's log: at level info with
// Options.LogOutput, and otherwise at level debug. With Options.JobLog each line also goes to the log of the
// job, while the program runs. With Options.JobOutput, stdout and stderr are stored as the output of the job.
//
// # Children that outlive a program
//
// After "dump > >(gzip > file)", a shell exits while gzip is still writing. So after exit 0 or 75, Run waits up
// to 10 s for the program's children. If a child is still running then, or when the attempt times out, Run
// kills it. The job is then dead at once, and its error names the child. The children of a program that has
// failed are killed without a wait.
//
// # How a program is stopped
//
// A program has its own session and process group, so Ctrl-C and signals to the node do not reach it. If
// the attempt ends while the program runs, for example by a timeout, the process group gets SIGTERM, and
// SIGKILL after Options.Grace. Once the program has been told to stop, even exit 0 does not complete the job.
// On Linux the process group is also killed when its node dies.
//
// Some supervisors send SIGTERM to all processes, not only to the node. So if a program dies of SIGTERM or
// exits with 143, and its node is stopping or begins to stop within 1 s, the job returns to its queue and
// spends no attempt. A job with one attempt is dead instead.
//
// # Not promised
//
//   - A process that starts its own session (setsid) outlives the job. Under systemd it ends with the unit.
//   - A child in a process group of its own, such as the command "timeout", outlives a node that is killed,
//     except under systemd or in a container. On other systems than Linux it also outlives the job, and all
//     programs outlive a node that is killed.
//   - A program that the kernel cannot kill continues to occupy one of the node's workers.
//   - A node that is process 1 of a container must call [Reap], or orphaned processes remain as zombies.
package command

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"github.com/kelpiehq/kelpie/internal/basics/logbridge"
	"github.com/kelpiehq/kelpie/internal/basics/tracing"
	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/queue"
)

// Handler starts one process for each attempt of a job. Register its method Run with node.Handle. It is safe
// for concurrent use.
type Handler struct {
	path  string
	args  []string
	dir   string
	env   []string
	grace time.Duration
	log   zerolog.Logger

	childrenWait time.Duration // how long to wait for processes that outlive the program

	logger    *slog.Logger // the logger to which the field "log" writes; may be nil
	logOutput bool
	jobLog    bool
	jobOutput bool
	noFiles   atomic.Bool // the last program got no report files
}

// New returns a Handler for the program that o names. It checks that the program exists, but does not start
// it. The error lists every invalid option.
func New(o Options) (*Handler, error) {
	path, err := o.check()
	if err := cmp.Or(checkSystem(), err); err != nil {
		return nil, err
	}
	h := &Handler{
		path: path, args: append([]string{path}, o.Args...), dir: o.Dir, grace: cmp.Or(o.Grace, defaultGrace), log: logbridge.For(o.Logger),
		env: append(inherited(os.Environ()), o.Env...), logger: o.Logger, childrenWait: defaultChildrenWait,
		logOutput: o.LogOutput, jobLog: o.JobLog, jobOutput: o.JobOutput,
	}
	return h, nil
}

// Kind defines a job kind for a Handler. The payload is the program's standard input.
func Kind(name string) queue.Kind[[]byte] { return queue.Define[[]byte](name) }

// Run runs the program once for job. It returns after the program and its children have ended. It leaves a
// goroutine behind only while a process that has called setsid keeps the program's output open.
//
// Depending on the exit code, Run returns nil, queue.Discard or an ordinary error: see "Results" in the
// package comment. If ctx ends first, the error wraps the cause of ctx. If the job belongs to a flow and its
// inputs cannot be read at the moment, Run returns queue.Snooze. If the program saves a value or waits for a
// signal, Run passes on the errors of Job.Save and Job.WaitFor.
func (h *Handler) Run(ctx context.Context, job *queue.Job[[]byte]) error {
	if ctx.Err() != nil {
		return fmt.Errorf("not started: %w", context.Cause(ctx))
	}
	saved, err := jobrun.SavedOf(ctx, &job.Info)
	if err != nil {
		return err
	}
	running, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	saves := &saver{ctx: ctx, job: &job.Info, stop: stop, saved: saved}
	files, err := makeReportFiles(saves)
	if isOutOfFiles(err) { // some file systems need descriptors of their own
		return returnIfOutOfFiles(err)
	}
	if warned := h.noFiles.Swap(err != nil); err != nil && !warned {
		h.log.Warn().Err(err).Msg("programs cannot report results or progress: set TMPDIR to a writable folder")
	}
	defer files.close()
	namespaceEnv, jobEnv, err := files.prepare(ctx, &job.Info, saves)
	if err != nil {
		return returnIfOutOfFiles(err)
	}
	ctx, span := h.startSpan(ctx)
	// The later of two values wins, so Options.Env can name another Redis.
	p, cause, err := h.execute(running, job, slices.Concat(namespaceEnv, h.environment(ctx, job.Info, files), jobEnv), files)
	if err != nil {
		endSpan(span, nil, err)
		if isOutOfFiles(err) {
			return returnIfOutOfFiles(err)
		}
		return fmt.Errorf("cannot start %s: %w", filepath.Base(h.path), h.explainStart(err))
	}
	if errors.Is(p.readErr, os.ErrDeadlineExceeded) {
		h.log.Warn().Str("job", job.ID).Str("program", h.path).Msg("a detached child process still holds the output pipe; output truncated")
	}
	files.finish()
	err = h.explainExit(saves.outcome(p, cause))
	endSpan(span, p, err)
	if err == nil {
		h.logSuccess(&job.Info, &p.output)
		err = files.takeResult(&job.Info)
	}
	if err == nil {
		err = files.takeAdded(&job.Info)
	}
	return err
}

// prepare writes the files that the program reads, and returns the variables that name them.
func (f *reportFiles) prepare(ctx context.Context, job *queue.Info, saves *saver) (namespaceEnv, jobEnv []string, err error) {
	flowEnv, err := f.prepareFlow(ctx, job)
	if err != nil {
		return nil, nil, err
	}
	savedEnv, err := saves.prepare(f)
	if err != nil {
		return nil, nil, err
	}
	if f == noReportFiles && jobrun.IsAwaited(job) {
		return nil, nil, errors.New("the job is awaited, but $KELPIE_RESULT cannot be made: set TMPDIR of the node to a writable folder")
	}
	namespaceEnv, err = f.prepareNamespace(ctx)
	return namespaceEnv, append(flowEnv, savedEnv...), err
}

// logSuccess logs the output of a program that exited with 0. After a failure the job's record has it.
func (h *Handler) logSuccess(job *queue.Info, written *excerpt) {
	level, asSlog := zerolog.DebugLevel, slog.LevelDebug
	if h.logOutput {
		level, asSlog = zerolog.InfoLevel, slog.LevelInfo
	}
	line := h.log.WithLevel(level)
	if !line.Enabled() || h.logger != nil && !h.logger.Enabled(context.Background(), asSlog) {
		return
	}
	if text := written.String(); text != "" {
		line.Str("job", job.ID).Str("kind", job.Kind).Str("output", text).Msg("the program exited with code 0")
	}
}

// Close kills the running programs and their process groups. Call it if this process
// exits without waiting for Run.
func (h *Handler) Close() error {
	known.kill(h)
	return nil
}

// inherited removes the node's own KELPIE_ settings from env. It also removes the variables of systemd,
// because a program must not report to systemd for the node, and its stderr does not go to the journal.
func inherited(env []string) []string {
	return slices.DeleteFunc(env, func(e string) bool {
		name, _, _ := strings.Cut(e, "=")
		return strings.HasPrefix(name, "KELPIE_") || slices.Contains([]string{"JOURNAL_STREAM", "NOTIFY_SOCKET", "WATCHDOG_USEC", "WATCHDOG_PID"}, name)
	})
}

func (h *Handler) environment(ctx context.Context, j queue.Info, files *reportFiles) []string {
	meta, _ := j.Meta.MarshalJSON()   // cannot fail for strings
	env := append(slices.Clip(h.env), // Clip makes append copy, since jobs share h.env
		"KELPIE_JOB_ID="+j.ID, "KELPIE_JOB_KIND="+j.Kind, "KELPIE_JOB_QUEUE="+j.Queue, "KELPIE_JOB_GROUP="+j.Group, "KELPIE_JOB_META="+string(meta),
		"KELPIE_JOB_ATTEMPT="+strconv.Itoa(j.Attempt), "KELPIE_JOB_MAX_ATTEMPTS="+strconv.Itoa(j.MaxAttempts),
		"KELPIE_JOB_FENCE="+strconv.FormatInt(j.Fence, 10), "KELPIE_JOB_ENQUEUED_AT="+j.EnqueuedAt.UTC().Format(time.RFC3339Nano),
		"KELPIE_JOB_DUE_AT="+j.DueAt.UTC().Format(time.RFC3339Nano),
		"KELPIE_JOB_TIMEOUT_MS="+strconv.FormatInt(j.Timeout.Milliseconds(), 10), "KELPIE_RESULT="+files.result, "KELPIE_PROGRESS="+files.progress)
	if parent := tracing.Traceparent(ctx); parent != "" {
		env = append(env, "TRACEPARENT="+parent)
	}
	return env
}

// Options sets which program a Handler runs, and how. Only Program is required.
type Options struct {
	// Program is the path of the executable, or a name that New looks up in PATH.
	Program string

	// Args lists the program's arguments, which are the same for every job. The default is none.
	Args []string

	// Dir is the program's working directory. The default is the node's working directory.
	Dir string

	// Env lists additional environment variables as NAME=VALUE. If a name occurs twice, the later value wins.
	// The default is none.
	Env []string

	// Grace is the time between SIGTERM and SIGKILL when a program is stopped, at most 5 s. Even with a longer
	// Grace, a node stops waiting for the result after 1 s. The default is 0.5 s.
	Grace time.Duration

	// Logger receives the handler's log. Use a logger with slog.DiscardHandler to make the handler silent. By
	// default, warnings and errors go to stderr.
	Logger *slog.Logger

	// LogOutput logs the output of successful programs at level info. By default that output is logged at
	// level debug.
	LogOutput bool

	// JobLog adds each line of the program's output to the job's log, which keeps the last 20 lines. It is off
	// by default.
	JobLog bool

	// JobOutput stores the program's stdout and stderr as the job's output, which keeps the first 64,000 and
	// the last 192,000 bytes. It is off by default.
	JobOutput bool
}

const (
	defaultGrace = 500 * time.Millisecond
	maxGrace     = 5 * time.Second
)

// check returns every rule that o breaks, and the path of the program.
func (o *Options) check() (path string, err error) {
	path, err = find(o.Program)
	faults := []error{err}
	if o.Grace < 0 || o.Grace > maxGrace {
		faults = append(faults, fmt.Errorf("command grace %v: must be 0 to %v", o.Grace, maxGrace))
	}
	if o.Dir != "" {
		if s, err := os.Stat(o.Dir); err != nil || !s.IsDir() {
			faults = append(faults, fmt.Errorf("command folder %q: is not an existing folder", o.Dir))
		}
	}
	for _, a := range o.Args {
		if strings.ContainsRune(a, 0) {
			faults = append(faults, fmt.Errorf("command argument %q: must not contain a zero byte", a))
		}
	}
	for _, e := range o.Env {
		if name, _, ok := strings.Cut(e, "="); !ok || name == "" || strings.ContainsRune(e, 0) {
			faults = append(faults, fmt.Errorf("command variable %q: must be NAME=VALUE without zero bytes", e))
		}
	}
	return path, errors.Join(faults...)
}

// find returns the absolute path of a program that can be run.
func find(program string) (string, error) {
	if program == "" {
		return "", errors.New("command: a program is needed")
	}
	path, err := exec.LookPath(program)
	if err == nil {
		path, err = filepath.Abs(path)
	}
	if err != nil {
		if why, ok := errors.AsType[*exec.Error](err); ok {
			err = why.Err
		}
		return "", fmt.Errorf("command %q: %w", program, err)
	}
	return path, nil
}
