// Package demo implements "kelpie demo", which shows a new user in under a minute that Kelpie loses no jobs when
// nodes crash. Three node processes deliver real webhooks, and two of the nodes are killed while they work.
//
//	producer ─enqueue▶ Redis ◀─claim─ 3 x "kelpie node" ─POST▶ receiver
//	                     ▲                   ▲                     │
//	                  observer             faults                judge
//
// Redis is a redis-server (or valkey-server) with AOF if one is on the PATH, and otherwise a miniredis in this
// process. The producer makes a plan for each webhook, which tells the receiver how to answer. The receiver accepts
// most webhooks at once, some slowly, and some after a 500 or a 429. It refuses a few for good.
//
// The demo first kills the node that holds the most jobs, and later the sweeper while it holds jobs. After each
// recovery it starts a new node. Then the producer stops. The demo ends when everything is delivered, or after 55
// seconds.
//
// # The verdict
//
// The verdict trusts no counter of a node. It compares what Enqueue returned with what the receiver recorded: the
// Webhook-Id, the time of arrival, the SHA-256 of the body, and whether the caller was still there for the answer.
// From Redis it takes the due times, the dead jobs, the jobs of the killed nodes, and when a new sweeper had taken
// over. Its figures are:
//
//   - lost: Redis accepted the webhook, but the receiver neither answered it with 2xx nor refused it for good.
//   - dead: the receiver refused the webhook for good. The number must be as planned, and Redis must list the same
//     jobs as dead.
//   - delivered more than once: the receiver accepted the webhook more than once, even if a caller died before the
//     answer. This is allowed, because Kelpie promises delivery at least once.
//   - recovery: the time from a kill until the last job of the killed node arrived again. The demo reads these jobs
//     from Redis after the process has ended, which is safe because no node takes them over for two seconds.
//     Arrivals within 0.1 s of the kill do not count, because they were already on their way.
//   - late: the time from the due time to the first arrival. The due time is read back from Redis after the
//     enqueue. Redis and the receiver use the clock of the same machine.
//   - early: an arrival before the due time.
//
// The producer limits the number of unfinished webhooks that have no delay, so that slots stay free for the delayed
// webhooks, even while a node is missing. Webhooks that become due after the sweeper was killed and before its
// successor has caught up are counted separately.
//
// The demo leaves nothing behind. Its process group kills the child processes and removes their folder, even if
// this process is killed (see package process).
package demo

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/cli"
)

// New returns "kelpie demo".
func New() *cobra.Command {
	var o options
	cmd := &cobra.Command{
		Use:   "demo",
		Short: "Deliver webhooks through two kill -9, and check that none is lost",
		Long: `Delivers webhooks with three node processes on this machine and kills two of
them in the middle of their work: first the one that holds the most jobs, then
the one that is the sweeper. It ends by itself in under a minute.

Nothing needs to be installed. A redis-server or valkey-server (6.2.7 or later) on
the PATH is used if there is one, with AOF in a temporary folder; else a Redis
inside this process. Everything listens on 127.0.0.1 and free ports, and nothing
is left behind, also after Ctrl-C. The nodes serve the HTTP API without a token.
The first line has the address of a dashboard; its page Nodes shows the kills.

The closing table is based on the results of enqueue, on the requests that
arrived and on the jobs in Redis, not on the nodes' own counters. On a real
server each recovery must take less than 3 s, and first deliveries must be less
than 20 ms late (p99). Lateness is not judged if the machine's own timers are
late. Exit code 0: nothing was lost and all promises held; 1: some promise did
not hold; 65: bad input.`,
		Example: `  kelpie demo
  kelpie demo --json 2>/dev/null
  kelpie demo --input webhooks.jsonl   # {"event": "order.created", "payload": {...}} a line`,
		Args: cli.ExactArgs(0, ""),
		RunE: cli.RunOwnSignals(func(cmd *cobra.Command, _ []string) error {
			o.out, o.errors = cmd.OutOrStdout(), cmd.ErrOrStderr()
			return o.run(cmd.Context())
		}),
	}
	cmd.Flags().StringVar(&o.input, "input", "", "JSONL `FILE` of webhooks, each enqueued at least once, its payload byte for byte; default a small sample")
	cmd.Flags().BoolVar(&o.json, "json", false, "print the closing table as one JSON object on stdout, the events on stderr")
	return cmd
}

type options struct {
	input   string
	json    bool
	out     io.Writer
	errors  io.Writer
	program string // the kelpie binary for the nodes; by default this program
}

// run runs the demo until it ends or a signal arrives. It draws a screen in a terminal, and prints the events as
// lines otherwise.
func (o *options) run(ctx context.Context) error {
	messages, err := loadMessages(o.input)
	if err != nil {
		return err
	}
	if o.program == "" {
		if o.program, err = os.Executable(); err != nil {
			return fmt.Errorf("path of this program: %w", err)
		}
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	endWatch := cancelOnSignal(cancel)

	out, errs := output{o.out, cancel}, output{o.errors, cancel}
	d := &demo{program: o.program, messages: messages, events: &eventLog{begun: time.Now(), errors: errs}}
	size := terminal(o.out)
	switch {
	case o.json:
		d.events.lines = errs
	case size == nil:
		d.events.lines = out
	default:
		s := &screen{w: out}
		d.show = func(sc snapshot) { s.show(sc.draw(size())) }
	}
	r, err := d.run(ctx)
	endWatch()
	if cut, ok := errors.AsType[cli.Interrupted](context.Cause(ctx)); ok {
		return cli.Errorf(cli.SignalCode(cut.Signal), "", "%w; nothing is left behind", cut)
	}
	if err != nil {
		return cli.WithCode(cli.ExitFailed, err)
	}
	return o.publish(r, out)
}

// publish prints the result, and fails if a promise did not hold.
func (o *options) publish(r report, out io.Writer) error {
	write := r.table
	if o.json {
		write = r.json
	}
	if err := write(out); err != nil {
		return cli.WithCode(cli.ExitFailed, err)
	}
	if len(r.broken) == 0 {
		return nil
	}
	return cli.Failedf("the demo failed: %s", strings.Join(r.broken, "; "))
}

// terminal returns a function that gets the size of the terminal behind w, or nil
// if w is not a terminal that can redraw.
func terminal(w io.Writer) func() (rows, columns int) {
	f, ok := w.(*os.File)
	if !ok || !term.IsTerminal(int(f.Fd())) || os.Getenv("TERM") == "dumb" || os.Getenv("TERM") == "" {
		return nil
	}
	return func() (rows, columns int) {
		columns, rows, err := term.GetSize(int(f.Fd()))
		if err != nil || rows < 2 || columns < 2 {
			return screenRows, screenColumns
		}
		return rows, columns
	}
}

// cancelOnSignal cancels the demo on Ctrl-C, SIGTERM or a closed terminal. Further signals have no effect. It does
// not watch SIGPIPE, because the program ignores that signal, and the failed write ends the demo instead.
func cancelOnSignal(cancel func(error)) (end func()) {
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP)
	var watching sync.WaitGroup
	watching.Go(func() {
		for s := range signals {
			cancel(cli.Interrupted{Signal: s})
		}
	})
	return func() {
		signal.Stop(signals)
		close(signals)
		watching.Wait()
	}
}

// errOutputGone ends the demo if nobody reads its output.
var errOutputGone = errors.New("the output is gone")
