// Command asynq-mover helps a team that migrates from the job library asynq to Kelpie. It moves the tasks that
// still wait in asynq, so that none is lost or runs twice, even if the move is interrupted. docs/migrate/asynq.md
// is its manual.
//
// The two systems may use different Redis servers, so no script can move a task atomically. The mover takes three
// steps for each page of 100 tasks:
//
//  1. Take. A script removes the tasks from asynq's lists, and notes their ids in a list of
//     the mover. Their data stay, but asynq can no longer run, change or delete them.
//  2. Enqueue. Each job gets the id of its task, so that Kelpie refuses a repeat.
//  3. Settle. A script deletes the tasks that Kelpie has stored, and gives those that Kelpie
//     has refused back to asynq. A task whose result is unknown stays taken.
//
// A run begins with the tasks that an earlier run has left taken. If Kelpie has no job for such a task, the job was
// either never stored, or it has run and Kelpie has forgotten its id 10 minutes later. To tell these cases apart,
// the mover pauses the queue in Kelpie, and notes the time of that pause in each taken task. If the same pause
// still holds, the job cannot have run. Otherwise the task is "in doubt", and the operator decides.
//
// Each queue of asynq has one owner, which is the mover that began to work on it last. The scripts refuse all other
// movers. So a new run never has to wait for the lock of a run that has died.
//
// The mover uses asynq's keys directly, because asynq.Inspector is not enough: it cannot take a task, it deletes a
// task even if that was replaced since it was read, and it scans the whole pending list for each deletion. The
// tests use the real asynq.
package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/redis/go-redis/v9/logging"

	"github.com/kelpiehq/kelpie/queue"
)

const help = `asynq-mover moves pending, scheduled and retry tasks from asynq to Kelpie.
Without --yes it only counts. Stop asynq's servers first. If a run is
interrupted, run the same command again: no task is lost or moved twice.

Usage:
  asynq-mover --redis URL [--yes] [flags]

Flags:
  --redis URL             Redis of Kelpie (KELPIE_REDIS)
  --prefix NAME           key prefix of Kelpie (KELPIE_PREFIX; default kelpie)
  --asynq URL             Redis of asynq (ASYNQ_REDIS; default: that of Kelpie)
  --yes                   move the tasks
  --queue NAME            only this queue of asynq; can be repeated
  --rename-queue OLD=NEW  name of a queue in Kelpie; can be repeated
  --rename-type OLD=NEW   kind for a type of task; can be repeated
  --drop-headers          move tasks that have headers, without them
  --in-doubt move|drop    decide about tasks that are listed as in doubt
  --json                  print the report as JSON

A colon in a name becomes a dot. A URL is redis://[user:password@]host:port[/db],
rediss://, unix://, redis+sentinel:// or redis+cluster://. Put a URL with a
password into the environment, since other users can read the command line.
The Redis users need the rights of asynq, and those of a node of Kelpie.

A job keeps the id, payload, due time, timeout and retention of its task, and
pending tasks keep their order. An id that Kelpie does not allow becomes asynq-
and its SHA-256. The job starts at attempt 1, with the remaining retries and an
exponential backoff from 30 s. The lock of a unique task is deleted.

Each queue of Kelpie is paused while it is filled. After a kill it stays paused,
and up to 100 tasks are hidden from asynq, so always finish the move. If you
resume the queue yourself, the mover cannot tell whether those tasks have run,
and lists them as in doubt.

Exit codes:
  0  no task is left in asynq (without --yes: none would be left)
  1  some tasks are left; the report lists them with the reason
  2  wrong usage, or two names collide
  3  the run failed, was interrupted, or an asynq server runs
`

const (
	exitLeft   = 1
	exitUsage  = 2
	exitFailed = 3
)

// usageError is a mistake that the user can correct with other flags. It gives the exit code 2.
type usageError struct{ error }

type options struct {
	redis, prefix, asynq   string
	yes, dropHeaders, json bool
	inDoubt                string
	only                   []string
	queues, kinds          *names
}

func main() { os.Exit(runProcess()) }

func runProcess(hooks ...redis.Hook) int {
	logging.Disable() // otherwise go-redis would log errors that the mover also reports
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	context.AfterFunc(ctx, stop) // the first signal lets the current page finish; a second ends the process at once
	return run(ctx, os.Args[1:], os.Stdout, os.Stderr, hooks...)
}

// run runs the command and returns its exit code. Tests pass hooks to interfere between two Redis commands.
func run(ctx context.Context, args []string, stdout, stderr io.Writer, hooks ...redis.Hook) int {
	o, err := parseFlags(args)
	if errors.Is(err, flag.ErrHelp) {
		fmt.Fprint(stdout, help)
		return 0
	} else if err != nil {
		fmt.Fprintf(stderr, "asynq-mover: %v\nSee asynq-mover --help.\n", err)
		return exitUsage
	}
	m := &mover{options: o, progress: stderr}
	m.report = report{DryRun: !o.yes, Queues: []*queueReport{}, Kinds: o.kinds.given, Left: []leftTask{}, Notes: []string{}}
	if err = m.connectAndRun(ctx, hooks); err != nil {
		m.report.Error = err.Error()
	}
	switch err = errors.Join(err, m.report.print(stdout, o.json)); {
	case errors.As(err, new(usageError)):
		fmt.Fprintln(stderr, "asynq-mover:", err)
		return exitUsage
	case err != nil:
		fmt.Fprintln(stderr, "asynq-mover:", err)
		return exitFailed
	case len(m.report.Left) > 0:
		return exitLeft
	}
	return 0
}

func parseFlags(args []string) (options, error) {
	o := options{queues: newNames("queue", "queue"), kinds: newNames("type", "kind")}
	flags := flag.NewFlagSet("", flag.ContinueOnError)
	flags.SetOutput(io.Discard)
	flags.StringVar(&o.redis, "redis", os.Getenv("KELPIE_REDIS"), "")
	flags.StringVar(&o.prefix, "prefix", os.Getenv("KELPIE_PREFIX"), "")
	flags.StringVar(&o.asynq, "asynq", os.Getenv("ASYNQ_REDIS"), "")
	flags.BoolVar(&o.yes, "yes", false, "")
	flags.Func("queue", "", func(name string) error { o.only = append(o.only, name); return nil })
	flags.Func("rename-queue", "", o.queues.rename)
	flags.Func("rename-type", "", o.kinds.rename)
	flags.BoolVar(&o.dropHeaders, "drop-headers", false, "")
	flags.StringVar(&o.inDoubt, "in-doubt", "", "")
	flags.BoolVar(&o.json, "json", false, "")
	switch err := flags.Parse(args); {
	case errors.Is(err, flag.ErrHelp), flags.Arg(0) == "help":
		return o, flag.ErrHelp
	case err != nil:
		return o, errors.New(strings.Replace(err.Error(), " -", " --", 1))
	case flags.NArg() > 0: // the argument is not shown, because it may be a URL with a password
		return o, errors.New("all arguments must be flags, such as --redis URL")
	case o.redis == "":
		return o, errors.New("the Redis of Kelpie is missing: give --redis URL, or set KELPIE_REDIS")
	case o.inDoubt != "" && o.inDoubt != "move" && o.inDoubt != "drop":
		return o, fmt.Errorf("--in-doubt %q: must be move or drop", o.inDoubt)
	}
	o.asynq = cmp.Or(o.asynq, o.redis)
	return o, nil
}

func (m *mover) connectAndRun(ctx context.Context, hooks []redis.Hook) error {
	to, err := queue.Open(m.redis)
	if err != nil {
		return usageError{fmt.Errorf("--redis: %w", err)}
	}
	defer to.Close()
	// Allow a long read, because a single reply lists all ids of a queue.
	from, err := queue.Open(m.asynq, func(o *redis.Options) { o.ReadTimeout = max(o.ReadTimeout, 30*time.Second) })
	if err != nil {
		return usageError{fmt.Errorf("--asynq: %w", err)}
	}
	defer from.Close()
	for _, h := range hooks {
		to.AddHook(h)
		from.AddHook(h)
	}
	if m.to, err = queue.New(to, queue.Options{Prefix: m.prefix}); err != nil {
		return usageError{err}
	}
	defer m.to.Close()
	m.from = newSource(from)
	return m.run(ctx)
}
