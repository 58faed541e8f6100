// Package labs contains the commands with which users try, measure and test Kelpie: "kelpie dev", "kelpie bench"
// and "kelpie chaos". Each of them can start its own Redis, so it needs no running cluster.
package labs

import (
	"cmp"
	"context"
	"errors"
	"io"
	"net"
	"net/netip"
	"path/filepath"
	"time"

	"github.com/rs/zerolog"
	"github.com/spf13/cobra"

	"github.com/kelpiehq/kelpie/chaos/process"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/cli"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/labs/devredis"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/nodecmd"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/outboxcmd"
	"github.com/kelpiehq/kelpie/internal/basics/cmdnode"
	"github.com/kelpiehq/kelpie/internal/basics/devnode"
	"github.com/kelpiehq/kelpie/internal/basics/logbridge"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/node"
	"github.com/kelpiehq/kelpie/node/webhook"
	"github.com/kelpiehq/kelpie/queue"
)

// A developer who writes a producer or a worker needs a running Kelpie, and so do that developer's tests. "kelpie
// dev" provides it in one command: it starts a temporary Redis (the code says "store") and runs a node with sample
// kinds, the HTTP API and the dashboard.
//
// For a person, it keeps finished jobs for an hour so that they can be inspected. A test passes --stop-on-eof and
// holds the command's stdin open, so that Kelpie ends with the test process, however that process ends.

const devHelp = `Run a Redis and a node with sample kinds in one command, to try Kelpie and to develop
against it. Nothing needs to be installed.

If a redis-server or valkey-server (6.2.7 or later) is on the PATH it is used; else a Redis
inside this process, which keeps nothing. It listens on 127.0.0.1. The jobs are deleted when
the command ends, unless --keep names a folder for them; that needs a server.

Kinds: "echo" logs its payload; "sleep" waits, {"ms": 1000}; "fail" fails always, or so many
times, {"times": 2, "error": "why"}; "split" adds jobs to a batch of its flow, {"jobs": 50};
"webhook" delivers HTTP, also to this machine. stdout says what to type in another terminal,
also for a sample flow; the log of the node, with every job, goes to stderr.

Completed and cancelled jobs stay for an hour, with their payloads and logs, as if each queue
had that retention. With --stop-on-eof they do not, so that tests see what production does.
With that flag no job waits for the end of an outage or of a deploy: circuit breakers are off.

Jobs of other kinds wait for a pull worker. With --outbox the committed rows of that database
become jobs, and are deleted there; KELPIE_OUTBOX is ignored. A test starts the command as in
the last example, reads one line, and keeps its standard input open.

On this machine the dashboard and the HTTP API need no token. Other callers, such as those in a
container, need --http with an address that they reach, and --http-tokens.

The first SIGINT or SIGTERM drains as a node does; exit 0. No process is left behind, however
this one ends.`

const devExample = `  kelpie dev
  kelpie dev --port 6380 --keep ~/kelpie-dev
  kelpie dev --queues default,mail --workers 2
  kelpie dev --outbox sqlite:///home/me/shop/shop.db
  kelpie dev --json --stop-on-eof --workers off --http 127.0.0.1:0`

const (
	defaultPrefix = "kelpie"
	devRetention  = time.Hour
	devHTTP       = "127.0.0.1:9746" // the default address; if this port is in use, a free one is taken
)

type devFlags struct {
	config    node.Config
	prefix    string
	outboxes  outboxcmd.Settings
	json      bool
	stopOnEOF bool
	port      *int
	keep      string
	level     zerolog.Level
}

// NewDev returns "kelpie dev".
func NewDev() *cobra.Command {
	f := &devFlags{level: zerolog.InfoLevel}
	cmd := &cobra.Command{
		Use:     "dev",
		Short:   "Run a Redis and a node with sample kinds, to try Kelpie",
		Long:    devHelp + devSamples(),
		Example: devExample,
		Args:    cli.ExactArgs(0, ""),
		RunE:    cli.RunOwnSignals(f.run),
	}
	fs := cmd.Flags()
	fs.Var(cli.IntFlag(&f.port, cli.Between(1, 65535)), "port", "port of Redis on 127.0.0.1 (default a free one)")
	fs.StringVar(&f.keep, "keep", "", "`FOLDER` that keeps the jobs, for one process at a time (default: they are deleted at the end)")
	fs.Var(cli.NameFlag(&f.prefix, "prefix", defaultPrefix), "prefix", "namespace: first part of every key")
	fs.Var(cli.ListFlag(&f.config.Queues, "NAMES", queue.DefaultQueue, nodecmd.ParseQueue), "queues", "queues that the node serves, as for kelpie node")
	fs.Var(cli.ValueFlag(&f.config.Workers, "N|off", "10", nodecmd.ParseWorkers), "workers", "jobs at a time, over all queues; off: only pull workers run jobs")
	fs.StringVar(&f.config.HTTP, "http", "", "`HOST:PORT` for the dashboard, the API, /livez, /readyz and /metrics (default "+devHTTP+" or a free port)")
	fs.BoolVar(&f.config.HTTPOpen, "http-open", true, "give requests on loopback all roles without a token")
	fs.StringVar(&f.config.HTTPTokens, "http-tokens", "", "`FILE` with the lines of \"kelpie token new\"")
	nodecmd.AddOriginsFlag(cmd, &f.config)
	fs.Var(cli.ValueFlag(&f.level, "LEVEL", "info", nodecmd.ParseLevel), "log-level", "debug, info, warn or error")
	f.outboxes.AddDevFlags(cmd)
	cli.JSONFlag(cmd, &f.json, "{api, redis, prefix, version} in one line once the node serves, and no guide")
	fs.BoolVar(&f.stopOnEOF, "stop-on-eof", false, "end when standard input closes, without waiting for running jobs")
	cli.CommandLineOnly(cmd, "json", "stop-on-eof")
	return cmd
}

// run starts Redis, prints the guide, and runs a node until a signal arrives or Redis ends. It closes the process
// group before the store, because the group ends the Redis server, and the store must not unlock its folder while
// that server still writes there.
func (f *devFlags) run(cmd *cobra.Command, _ []string) (err error) {
	log := cli.NewLog(cmd.ErrOrStderr(), f.level)
	abort := nodecmd.NewAbortSignal()
	ctx, release := nodecmd.DrainOnSignal(cmd.Context(), log, cli.IsTerminal(cmd.ErrOrStderr()), abort, nil)
	defer release()
	group, err := process.Open(process.Options{Name: "kelpie-dev"})
	if err != nil {
		return err
	}
	s, err := f.open(ctx, group)
	if err != nil {
		return errors.Join(err, group.Close())
	}
	defer func() { err = errors.Join(err, group.Close(), s.Close()) }()
	f.complete(s, log)
	done := make(chan struct{})
	defer close(done)
	var eof <-chan struct{}
	if f.stopOnEOF {
		eof = atEOF(cmd.InOrStdin())
		f.config.Breaker = map[string]node.BreakerMode{"*": node.BreakerOff}
	}
	ctx, f.config.Abort = watchStore(ctx, s, abort.Closed, eof, done)
	err = f.serve(ctx, cmd, s, log)
	switch {
	case context.Cause(ctx) == errStoreEnded:
		return cli.Failedf("the %s of this command ended by itself: %s", s.Name, group.LogTails())
	case errors.Is(err, node.ErrAborted) && context.Cause(ctx) == errInputClosed:
		return nil
	case errors.Is(err, node.ErrAborted):
		return cli.WithCode(cli.SignalCode(abort.Signal), err)
	}
	return err
}

// serve runs the node until ctx ends.
func (f *devFlags) serve(ctx context.Context, cmd *cobra.Command, s *devredis.Store, log zerolog.Logger) error {
	n, err := node.New(f.config)
	if err != nil {
		return err
	}
	hooks, err := webhook.New(webhook.Options{Version: f.config.Version, Logger: logbridge.Wrap(log), Allow: thisMachine})
	if err != nil {
		return err
	}
	defer hooks.Close()
	node.Handle(n, webhook.Kind, hooks.Deliver)
	serveSamples(n, log)
	closeOutboxes, err := nodecmd.AddRelays(n, &f.outboxes, log)
	if err != nil {
		return err
	}
	defer closeOutboxes()
	defer nodecmd.StartTraces(log)()
	if !f.stopOnEOF {
		stop, err := keepFinishedJobs(ctx, n)
		if err != nil {
			return err
		}
		defer stop()
	}

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	listens := make(chan string, 1)
	var unprinted error
	stop := cli.Background(func(running context.Context) {
		if unprinted = f.announce(running, cmd, s, n, listens); unprinted != nil {
			cancel()
		}
	})
	hooksOfDev := &devnode.Hooks{Listens: func(address string) { listens <- address }, IsForTests: f.stopOnEOF}
	err = n.Run(devnode.With(cmdnode.With(ctx), hooksOfDev))
	stop()
	return cmp.Or(unprinted, err)
}

// keepFinishedJobs makes all queues keep their finished jobs for devRetention. Producers apply that setting when
// they create a queue. The call is repeated each second, in case Redis was emptied or a producer was started before
// this Redis.
func keepFinishedJobs(ctx context.Context, n *node.Node) (stop func(), err error) {
	c, err := n.Client()
	if err == nil {
		err = store.Of(c).SetDevRetention(context.WithoutCancel(ctx), devRetention)
	}
	if err != nil {
		return nil, err
	}
	return cli.Background(func(ctx context.Context) {
		for {
			select {
			case <-ctx.Done():
				return
			case <-time.After(time.Second):
				_ = store.Of(c).SetDevRetention(ctx, devRetention) // if Redis fails, the node logs that
			}
		}
	}), nil
}

// atEOF returns a channel that is closed when in ends. A read cannot be cancelled, so its
// goroutine may last as long as the process.
func atEOF(in io.Reader) <-chan struct{} {
	eof := make(chan struct{})
	go func() {
		defer close(eof)
		_, _ = io.Copy(io.Discard, in) // an error ends the input too
	}()
	return eof
}

// thisMachine lists the loopback networks. Webhooks may reach them in addition to public addresses, so that a
// developer can test a local receiver.
var thisMachine = []netip.Prefix{netip.MustParsePrefix("127.0.0.0/8"), netip.MustParsePrefix("::1/128")}

func (f *devFlags) open(ctx context.Context, group *process.Group) (*devredis.Store, error) {
	o := devredis.Options{Keep: f.keep, Port: orZero(f.port)}
	s, err := devredis.Open(ctx, group, o)
	switch {
	case errors.Is(err, devredis.ErrKeepsNothing), errors.Is(err, devredis.ErrFolder):
		return nil, cli.Errorf(cli.ExitConfig, "", "--keep %s: %w", f.keep, err)
	case errors.Is(err, devredis.ErrPort):
		return nil, cli.Errorf(cli.ExitConfig, "without --port a free one is taken", "--port %d: %w", o.Port, err)
	}
	return s, err
}

// complete fills the configuration of the node, and finds a free port for HTTP.
func (f *devFlags) complete(s *devredis.Store, log zerolog.Logger) {
	c := &f.config
	c.Name, c.Redis, c.Prefix, c.Log, c.Version = "dev", s.URL, f.prefix, log, cli.Build().Version
	if f.keep != "" {
		c.StateDir = filepath.Join(f.keep, "node") // so that the next start recovers the jobs after a crash
	}
	c.Gossip = "127.0.0.1:0" // other nodes find the port in Redis
	if c.HTTP == "" {
		c.HTTP = "127.0.0.1:0"
		if l, err := net.Listen("tcp", devHTTP); err == nil && l.Close() == nil {
			c.HTTP = devHTTP
		}
	}
}

var (
	errStoreEnded  = errors.New("the store has ended")
	errInputClosed = errors.New("standard input has closed")
)

// watchStore returns a context that tells why the node must stop at once. Its cause is errStoreEnded if Redis ends,
// and errInputClosed if "eof" is closed. In both cases the channel "aborted" is closed as well. A second Ctrl-C,
// which closes "signal", closes only "aborted". The watch ends when "done" is closed.
func watchStore(parent context.Context, s *devredis.Store, signal, eof, done <-chan struct{}) (ctx context.Context, aborted <-chan struct{}) {
	ctx, cancel := context.WithCancelCause(parent)
	abort := make(chan struct{})
	go func() {
		defer close(abort)
		select {
		case <-s.Ended():
			cancel(errStoreEnded)
		case <-eof:
			cancel(errInputClosed)
		case <-signal:
		case <-done:
			cancel(nil)
		}
	}()
	return ctx, abort
}
