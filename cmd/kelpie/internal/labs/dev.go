// Package labs has the commands to try, measure and test Kelpie: dev, bench and chaos.
package labs

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"path/filepath"
	"strings"

	"github.com/rs/zerolog"
	"github.com/spf13/cobra"

	"github.com/kelpiehq/kelpie/chaos/process"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/cli"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/nodecmd"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/access"
	"github.com/kelpiehq/kelpie/node"
	"github.com/kelpiehq/kelpie/node/webhook"
	"github.com/kelpiehq/kelpie/queue"
)

const devHelp = `Run a Redis and a node with sample kinds in one command, to try Kelpie and to develop
against it. Nothing needs to be installed.

If a redis-server or valkey-server (6.2.7 or later) is on the PATH it is used; else a Redis
inside this process, which keeps nothing. It listens on 127.0.0.1. The jobs are deleted when
the command ends, unless --keep names a folder for them; that needs a server.

Kinds: "echo" logs its payload; "sleep" waits, {"ms": 1000}; "fail" fails always, or so many
times, {"times": 2, "error": "why"}; "split" adds jobs to a batch of its flow, {"jobs": 50};
"webhook" delivers HTTP, also to this machine. stdout says what to type in another terminal,
also for a sample flow; the log of the node, with every job, goes to stderr.

On this machine the dashboard and the HTTP API need no token. Other callers, such as those in a
container, need --http with an address that they reach, and --http-tokens.

The first SIGINT or SIGTERM drains as a node does; exit 0. No process is left behind, however
this one ends.`

const devExample = `  kelpie dev
  kelpie dev --port 6380 --keep ~/kelpie-dev
  kelpie dev --queues default,mail --workers 2`

const (
	defaultPrefix = "kelpie"
	devHTTP       = "127.0.0.1:9746" // unless this port is in use
)

type devFlags struct {
	config  node.Config
	prefix  string
	workers *int
	port    *int
	keep    string
	level   zerolog.Level
}

// NewDev returns "kelpie dev".
func NewDev() *cobra.Command {
	f := &devFlags{level: zerolog.InfoLevel}
	cmd := &cobra.Command{
		Use:     "dev",
		Short:   "Run a Redis and a node with sample kinds, to try Kelpie",
		Long:    devHelp,
		Example: devExample,
		Args:    cli.ExactArgs(0, ""),
		RunE:    cli.RunOwnSignals(f.run),
	}
	fs := cmd.Flags()
	fs.Var(cli.IntFlag(&f.port, cli.Between(1, 65535)), "port", "port of Redis on 127.0.0.1 (default a free one)")
	fs.StringVar(&f.keep, "keep", "", "`FOLDER` that keeps the jobs, for one process at a time (default: they are deleted at the end)")
	fs.Var(cli.NameFlag(&f.prefix, "prefix", defaultPrefix), "prefix", "namespace: first part of every key")
	fs.Var(cli.ListFlag(&f.config.Queues, "NAMES", queue.DefaultQueue, nodecmd.ParseQueue), "queues", "queues that the node serves, as for kelpie node")
	workers := cli.IntFlag(&f.workers, cli.Between(1, 100_000))
	workers.Text = "10"
	fs.Var(workers, "workers", "jobs at a time, over all queues")
	fs.StringVar(&f.config.HTTP, "http", "", "`HOST:PORT` for the dashboard, the API, /livez, /readyz and /metrics (default "+devHTTP+" or a free port)")
	fs.BoolVar(&f.config.HTTPOpen, "http-open", true, "give requests on loopback all roles without a token")
	fs.StringVar(&f.config.HTTPTokens, "http-tokens", "", "`FILE` with the lines of \"kelpie token new\"")
	nodecmd.AddOriginsFlag(cmd, &f.config)
	fs.Var(cli.ValueFlag(&f.level, "LEVEL", "info", nodecmd.ParseLevel), "log-level", "debug, info, warn or error")
	return cmd
}

// run starts the store, prints what to do with it, and runs a node until a signal comes or
// the store ends. The process group is closed before the store releases its folder, since it
// ends the server that writes there.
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
	if err := f.complete(s, log); err != nil {
		return err
	}
	done := make(chan struct{})
	defer close(done)
	ctx, f.config.Abort = watchStore(ctx, s, abort.Closed, done)
	n, err := node.New(f.config)
	if err != nil {
		return err
	}
	hooks, err := webhook.New(webhook.Options{Version: f.config.Version, Log: log, Allow: thisMachine})
	if err != nil {
		return err
	}
	defer hooks.Close()
	node.Handle(n, webhook.Kind, hooks.Deliver)
	serveSamples(n, log)
	if err := f.guide(s).print(cmd.OutOrStdout()); err != nil {
		return err
	}
	defer nodecmd.StartTraces(log)()
	err = n.Run(ctx)
	switch {
	case context.Cause(ctx) == errStoreEnded:
		return cli.Failedf("the %s of this command ended by itself: %s", s.Name, group.LogTails())
	case errors.Is(err, node.ErrAborted):
		return cli.WithCode(cli.SignalCode(abort.Signal), err)
	}
	return err
}

// thisMachine are the networks that webhooks may reach besides the public ones.
var thisMachine = []netip.Prefix{netip.MustParsePrefix("127.0.0.0/8"), netip.MustParsePrefix("::1/128")}

func (f *devFlags) open(ctx context.Context, group *process.Group) (*store.Store, error) {
	o := store.Options{Keep: f.keep, Port: orZero(f.port)}
	s, err := store.Open(ctx, group, o)
	switch {
	case errors.Is(err, store.ErrKeepsNothing), errors.Is(err, store.ErrFolder):
		return nil, cli.Errorf(cli.ExitConfig, "", "--keep %s: %w", f.keep, err)
	case errors.Is(err, store.ErrPort):
		return nil, cli.Errorf(cli.ExitConfig, "without --port a free one is taken", "--port %d: %w", o.Port, err)
	}
	return s, err
}

// complete fills the configuration of the node, and finds a free port for HTTP.
func (f *devFlags) complete(s *store.Store, log zerolog.Logger) error {
	c := &f.config
	c.Name, c.Redis, c.Prefix, c.Log, c.Version = "dev", s.URL, f.prefix, log, cli.Build().Version
	c.Workers = orZero(f.workers)
	if f.keep != "" {
		c.StateDir = filepath.Join(f.keep, "node") // after a crash the next start recovers the jobs
	}
	wanted := []string{devHTTP, "127.0.0.1:0"}
	if c.HTTP != "" {
		if _, port, err := net.SplitHostPort(c.HTTP); err != nil || port != "0" {
			return nil // the node reports a wrong address
		}
		wanted = []string{c.HTTP}
	}
	for _, addr := range wanted {
		if l, err := net.Listen("tcp", addr); err == nil {
			c.HTTP = l.Addr().String()
			return l.Close()
		}
	}
	return cli.Failedf("no free port for --http on %s", wanted[len(wanted)-1])
}

var errStoreEnded = errors.New("the store has ended")

// watchStore returns a context that is cancelled with errStoreEnded if the store ends.
// aborted is closed then, or by a second signal. It watches until done is closed.
func watchStore(parent context.Context, s *store.Store, signal, done <-chan struct{}) (ctx context.Context, aborted <-chan struct{}) {
	ctx, cancel := context.WithCancelCause(parent)
	abort := make(chan struct{})
	go func() {
		defer close(abort)
		select {
		case <-s.Ended():
			cancel(errStoreEnded)
		case <-signal:
		case <-done:
			cancel(nil)
		}
	}()
	return ctx, abort
}

// devGuide is what the command prints at the start.
type devGuide struct {
	redis  string // URL of the store
	store  string // its name
	detail string // its description
	keep   string // folder of the jobs, "" if they are deleted at the end
	prefix string // "" for the default one
	queue  string // for the examples, "" for the default one
	http   string // host:port
	api    string // URL at which the API needs no token, "" if there is none
	served string // a queue of the node
}

func (f *devFlags) guide(s *store.Store) devGuide {
	g := devGuide{redis: s.URL, store: s.Name, detail: s.Detail, keep: f.keep, http: f.config.HTTP, api: openURL(f.config), served: queue.DefaultQueue}
	if f.prefix != defaultPrefix {
		g.prefix = f.prefix
	}
	if c := f.config.Queues; len(c) > 0 && c[0].Name != queue.DefaultQueue {
		g.queue, g.served = "-q "+c[0].Name+" ", c[0].Name
	}
	return g
}

// openURL returns the URL at which the API needs no token, or "".
func openURL(c node.Config) string {
	address := c.HTTP
	if host, port, _ := net.SplitHostPort(address); host == "" || net.ParseIP(host).IsUnspecified() {
		address = "127.0.0.1:" + port
	}
	if !c.HTTPOpen || !access.IsLoopback(address) {
		return ""
	}
	return "http://" + address
}

// print writes the guide. Only lines to be typed are indented.
func (g devGuide) print(w io.Writer) error {
	jobs := "Jobs are deleted when this process ends. --keep FOLDER keeps them."
	if g.keep != "" {
		jobs = "Jobs are kept in " + g.keep + ". A crash of the machine can lose those of the last two seconds."
	} else if g.store == "miniredis" {
		jobs = "Jobs are deleted when this process ends. With a redis-server or valkey-server on the PATH, --keep FOLDER keeps them."
	}
	var b strings.Builder
	fmt.Fprintf(&b, "Dashboard: %s/\n", cmp.Or(g.api, "http://"+g.http))
	fmt.Fprintf(&b, "Store: %s at %s, %s.\n%s\n", g.store, g.redis, g.detail, jobs)
	fmt.Fprintf(&b, "Node: kinds echo, sleep, fail, split and webhook (also to this machine), metrics at http://%s/metrics.\n", g.http)
	fmt.Fprintf(&b, "\nIn another terminal:\n\n  export KELPIE_REDIS=%s\n", g.redis)
	if g.prefix != "" {
		fmt.Fprintf(&b, "  export KELPIE_PREFIX=%s\n", g.prefix)
	}
	for _, line := range []string{
		`enqueue ` + g.queue + `-k echo '"hello"'`,
		`enqueue ` + g.queue + `-k echo --delay 10s '"ten seconds later"'`,
		`enqueue ` + g.queue + `-k sleep '{"ms":5000}'`,
		`enqueue ` + g.queue + `-k fail '{"times":2}'`,
		`enqueue ` + g.queue + `-k fail --max-attempts 1`,
		`enqueue ` + g.queue + `-k webhook '{"url":"http://127.0.0.1:8080/hook","body":{"n":1}}'`,
		`queues`, `dead list`, `nodes`,
	} {
		b.WriteString("  kelpie " + line + "\n")
	}
	fmt.Fprintf(&b, "\nRun a flow, and watch it in the dashboard:\n\n  echo '%s' |\n", strings.Join(sampleFlow(g.served), "\n  "))
	b.WriteString("  kelpie flows start --file - | xargs kelpie flows wait\n")
	if g.api != "" {
		fmt.Fprintf(&b, "\nOr use the HTTP API, which %s/docs describes:\n\n", g.api)
		fmt.Fprintf(&b, `  curl %s/v1/queues/%s/jobs -H 'Content-Type: application/json' -d '{"kind":"echo","payload":"by HTTP","await":true}'`+"\n", g.api, g.served)
		fmt.Fprintf(&b, "  curl %s/v1/queues\n", g.api)
	}
	b.WriteString("\nCtrl-C ends it. The log follows on stderr.\n")
	_, err := io.WriteString(w, b.String())
	return err
}
