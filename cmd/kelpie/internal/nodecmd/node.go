// Package nodecmd implements "kelpie node", which runs a node for users who write no Go program of their own, and
// "kelpie config", which checks and explains the node's settings.
//
// Package node does the actual work. This package turns flags, environment variables and the configuration file
// into a node.Config, registers the handlers for webhooks and external programs, and connects the node to signals
// and systemd.
//
// Building a node (Flags.Build) is separate from running it (Flags.run). So "kelpie config check" and a reload can
// validate a configuration with the same code as a start, without contacting Redis.
package nodecmd

import (
	"cmp"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"

	"github.com/rs/zerolog"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/kelpiehq/kelpie/chaos/load"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/cli"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/config"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/connect"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/jobs"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/otlp"
	"github.com/kelpiehq/kelpie/internal/basics/access"
	"github.com/kelpiehq/kelpie/internal/basics/cmdnode"
	"github.com/kelpiehq/kelpie/internal/basics/logbridge"
	"github.com/kelpiehq/kelpie/internal/basics/systemd"
	"github.com/kelpiehq/kelpie/internal/ops/gossipconf"
	"github.com/kelpiehq/kelpie/internal/ops/nodecontrol"
	"github.com/kelpiehq/kelpie/node"
	"github.com/kelpiehq/kelpie/node/command"
	"github.com/kelpiehq/kelpie/node/webhook"
	"github.com/kelpiehq/kelpie/queue"
)

const nodeHelp = `Run a node. It takes jobs from its queues and runs them. It needs only a Redis: nodes with
the same --prefix find each other through it, and one of them becomes the sweeper.

The kind "webhook" is built in: HTTP delivery with retries. Its payload is {"url", "method",
"headers", "body" or "body_text" or "body_base64", "timeout_ms"}. Addresses that are not
public are refused unless --webhook-allow names their network. docs/reference/webhooks.md says what
each answer means, and docs/reference/webhook-signatures.md how an endpoint checks signatures.

--command makes a program the handler of a kind. Each job starts one process, with the
payload on its standard input. Its environment has KELPIE_JOB_ID, KELPIE_JOB_KIND,
KELPIE_JOB_QUEUE, KELPIE_JOB_GROUP, KELPIE_JOB_ATTEMPT, KELPIE_JOB_MAX_ATTEMPTS, KELPIE_JOB_FENCE,
KELPIE_JOB_META, KELPIE_JOB_ENQUEUED_AT, KELPIE_JOB_DUE_AT and KELPIE_JOB_TIMEOUT_MS.
Exit code 0 completes the job. 65 moves it to dead at once.
Any other code, and a signal, cause another attempt. No shell is used. After exit code 0 the
program's child processes have 10 s to end. Otherwise they are killed, and the job is dead.
KELPIE_REDIS and KELPIE_PREFIX lead a "kelpie enqueue" in the program to the node's cluster.
A program can write its result to $KELPIE_RESULT and its progress to $KELPIE_PROGRESS.
A line such as {"save":{"page":18}} there saves a value, which later attempts find in $KELPIE_SAVED.
In a flow it gets KELPIE_FLOW and KELPIE_STEP, reads $KELPIE_INPUTS and adds jobs to $KELPIE_ADD.
"kelpie jobs show" has the output of a failed program. With --command-log output each job keeps
the output of its program, which "kelpie jobs output" prints or follows.

With --http and --http-tokens the node serves the HTTP API: programs in any language enqueue,
inspect and run jobs through it. "kelpie token new" makes a token, and /docs lists the calls.

With --outbox the node moves the committed rows of a database table to Redis as jobs, also with
--workers off. It does not need the database to start or to run jobs. See "kelpie outbox --help".

At the first SIGINT or SIGTERM the node drains: it takes no new jobs, and running jobs have
--drain-timeout to finish. Then they are cancelled and, a second later, returned to their
queues without using up an attempt; exit 0. A job with one attempt is dead instead. The second
signal returns them at once; exit 130 or 143. A third ends the process immediately. Jobs that
could not be returned are named on stderr; exit 1. SIGHUP reads the configuration file again
and applies the settings that can change in a running node. SIGHUP, SIGUSR1 and SIGUSR2 do not
end the node, but a node in a terminal drains when the terminal closes. SIGQUIT prints all
stacks and ends the process with 2; its jobs run on other nodes, as after a kill.

Under systemd (Type=notify) the node reports when it is ready, what it does, and that its
loops still run. Its state directory is that of the unit.

With OTEL_EXPORTER_OTLP_ENDPOINT the node sends OpenTelemetry traces: see docs/reference/traces.md.

The log goes to stderr, as text to a terminal, else as JSON.`

const nodeExample = `  kelpie node
  kelpie node --queues mail=3,reports --workers 50 --http 127.0.0.1:9746
  kelpie node --webhook-allow 10.0.0.0/8 --state-dir /var/lib/kelpie
  kelpie node --workers off --http 127.0.0.1:9746 --http-tokens /etc/kelpie/tokens
  kelpie node --config /etc/kelpie/kelpie.yaml
  kelpie node --command 'report.build=/usr/local/bin/report --quiet'
  kelpie node --outbox postgres://relay@db/shop
  KELPIE_REDIS=rediss://user:secret@redis.example.com:6380 kelpie node --name eu-1`

// New returns "kelpie node".
func New() *cobra.Command {
	cmd, _ := nodeCommand()
	return cmd
}

func nodeCommand() (*cobra.Command, *Flags) {
	f := &Flags{}
	cmd := &cobra.Command{
		Use:     "node",
		Short:   "Run a node, which runs jobs",
		Long:    nodeHelp,
		Example: nodeExample,
		Args:    cli.ExactArgs(0, ""),
		RunE:    cli.RunOwnSignals(f.run),
	}
	f.AddFlags(cmd)
	f.AddWorkFlags(cmd)
	f.AddHTTPFlags(cmd)
	f.AddClusterFlags(cmd)
	f.AddGossipFlags(cmd)
	cmd.Flags().StringVar(&f.chaos, "chaos", "", "`FOLDER` of a chaos run: serve its kind, write its records, apply its link faults")
	cmd.Flags().StringVar(&f.planted.StuckLoop, "chaos-stuck", "", "`LOOP` of the node that hangs once it has joined")
	// This cannot fail, because both flags exist.
	_, _ = cmd.Flags().MarkHidden("chaos"), cmd.Flags().MarkHidden("chaos-stuck")
	return cmd, f
}

// run builds the node, and runs it until a signal has stopped it or it has failed.
func (f *Flags) run(cmd *cobra.Command, _ []string) error {
	// Filter only by the global level, which a reload can change.
	log := cli.NewLog(cmd.ErrOrStderr(), zerolog.TraceLevel)
	abort := NewAbortSignal()
	supervisor := systemd.Supervisor(log)
	if supervisor != nil {
		supervisor.Explain = f.Explain
	}
	f.Config.Abort, f.Config.Systemd = abort.Closed, true
	if err := f.CheckKnown(connect.Write); err != nil {
		return err
	}
	p, err := f.Build(cmd.Flags(), log)
	if err == nil {
		err = f.checkFiles(cmd.Flags(), p)
	}
	if err != nil {
		return err
	}
	defer p.Close()
	zerolog.SetGlobalLevel(f.level)
	if f.UnreadableConfig != "" {
		log.Warn().Str("file", f.UnreadableConfig).Msg("this user may not read the configuration file: it is ignored")
	}
	f.command.warnOfFileLimit(&f.Config, log)
	defer StartTraces(log)()
	defer relaxCollector()()
	reload := supervisor.Reloading(newReload(cmd, f, p, log))
	ctx, release := DrainOnSignal(cmd.Context(), log, cli.IsTerminal(cmd.ErrOrStderr()), abort, reload)
	defer release()
	if os.Getpid() == 1 { // the first process of a container must reap orphaned processes
		defer cli.Background(command.Reap)()
	}
	if f.chaos != "" {
		end, err := f.serveChaos(p.node)
		if err != nil {
			return err
		}
		defer end()
	}
	closeOutboxes, err := AddRelays(p.node, &f.Outboxes, log)
	if err != nil {
		return err
	}
	defer closeOutboxes()
	err = p.node.Run(cmdnode.With(ctx))
	if errors.Is(err, node.ErrAborted) {
		return cli.WithCode(cli.SignalCode(abort.Signal), err)
	}
	return f.Explain(err)
}

// StartTraces sends the spans of a node to a collector, if the OTEL_* variables ask for it.
func StartTraces(log zerolog.Logger) (stop func()) {
	return otlp.Start(otlp.Options{Version: cli.Build().Version, Retry: true, Warn: func(text string) { log.Warn().Msg(text) }})
}

// chaosLinks is the file in which a chaos run (a test that injects faults) describes the packet loss and the delays
// between nodes. See package faulty.
const chaosLinks = "links.json"

// serveChaos registers the handlers for the test jobs of a chaos run. These jobs enqueue further jobs, for which
// they get their own connection to Redis. Call end after the last job.
func (f *Flags) serveChaos(n *node.Node) (end func(), err error) {
	if f.Config.Name == "" {
		return nil, cli.Usagef("--chaos needs --name: the records of the run use it")
	}
	own := f.Connection // a copy, since Dial sets RDB
	client, closeAll, err := own.Dial()
	if err != nil {
		return nil, err
	}
	worker, err := load.Open(f.chaos, f.Config.Name, client)
	if err != nil {
		closeAll()
		return nil, err
	}
	node.Handle(n, load.Kind, worker.Handle)
	if kind, size := worker.Many(); size > 0 {
		node.HandleMany(n, kind, node.Many{Size: size}, worker.HandleMany)
	}
	return func() {
		_ = worker.Close()
		closeAll()
	}, nil
}

// Parts holds a node that is built but not started, with its handlers.
type Parts struct {
	File     *config.File // nil if there is no configuration file
	Warnings []string     // about doubtful settings that do not prevent the start
	node     *node.Node
	closers  []io.Closer // its handlers
	later    *laterHandlers
}

// Close closes the handlers. Call it after the node has ended.
func (p Parts) Close() {
	for _, c := range p.closers {
		_ = c.Close()
	}
}

// Build creates a node from the command line, the environment and the configuration file, without starting it. The
// error lists all faults that were found. Build only reads files and looks for programs, and opens no connection.
func (f *Flags) Build(flags *pflag.FlagSet, log zerolog.Logger) (p Parts, err error) {
	if p.File, f.UnreadableConfig, err = config.Find(f.ConfigFile); err != nil {
		return p, err
	}
	if p.File != nil {
		p.File.Apply(flags, New().Flags())
		f.Config.App, f.Config.Schedules = p.File.Schedules(jobs.ScheduleFlags)
		f.Config.Revision, f.Config.Limits = p.File.Revision, p.File.Limits()
	}
	conflicts := f.build(&p, log)
	p.Warnings = append(config.EnvWarnings(cmp.Or(f.root, f.Cmd.Root()), flags, os.Environ()), f.command.warnings...)
	if p.File != nil {
		p.Warnings = append(p.Warnings, cli.Map(p.File.Warnings, config.Fault.String)...)
	}
	p.Warnings = append(p.Warnings, f.command.scriptWarnings(cli.PlaceOf(flags.Lookup("command")))...)
	for _, name := range []string{"queues", "command"} {
		if flag := flags.Lookup(name); f.Config.Workers == node.NoWorkers && cli.OriginOf(flag) != cli.FromDefault {
			p.Warnings = append(p.Warnings, cli.PlaceOf(flag)+": a node with workers off ignores the setting "+name)
		}
	}
	for _, warning := range p.Warnings {
		log.Warn().Msg(warning)
	}
	c := &f.Config
	ports := nodecontrol.Ports{HTTP: c.HTTP, HTTPTokens: c.HTTPTokens, HTTPOpen: c.HTTPOpen, Gossip: c.Gossip, Advertise: c.Advertise}
	for _, w := range ports.Warnings() { // the node logs these itself when it starts
		p.Warnings = append(p.Warnings, cli.PlaceOf(flags.Lookup(flagOf(w.Field)))+": "+w.Text)
	}
	p.Warnings = append(p.Warnings, f.notifyWarnings(flags)...)
	return p, p.File.Errors(flags, conflicts)
}

// build makes the node and its handlers, and returns the settings that contradict each other.
func (f *Flags) build(p *Parts, log zerolog.Logger) (conflicts []config.Conflict) {
	c := &f.Config
	c.Redis, c.Prefix, c.Log, c.Version = string(f.Redis), f.Prefix, log, cli.Build().Version
	c.StateDir = cmp.Or(c.StateDir, os.Getenv("STATE_DIRECTORY"))
	for _, address := range []*string{&c.Gossip, &c.Advertise, &c.HTTP} {
		*address = strings.TrimSpace(*address)
	}
	if c.HTTP == "off" {
		c.HTTP = ""
	}
	if f.chaos != "" {
		f.planted.LinksFile = filepath.Join(f.chaos, chaosLinks)
	}
	conflicts = f.applyLimits()
	var err error
	if p.node, err = node.New(*c); err != nil {
		conflicts = append(conflicts, conflictsOf(err)...)
		// Use a stand-in node, so that the handlers can still be checked.
		p.node, _ = node.New(node.Config{Redis: connect.DefaultURL, KindMax: c.KindMax})
	}
	conflicts = append(conflicts, conflictsOf(nodecontrol.Of(p.node).PlantFaults(f.planted))...)
	f.webhook.Version, f.webhook.Logger = c.Version, logbridge.Wrap(log)
	hooks, err := webhook.New(f.webhook)
	if err != nil {
		conflicts = append(conflicts, config.NewConflict(cli.WithCode(cli.ExitConfig, err), "webhook-secret"))
	} else {
		p.closers = append(p.closers, hooks)
	}
	node.Handle(p.node, webhook.Kind, hooks.Deliver)
	conflicts = append(conflicts, f.command.serve(p, log)...)
	if f.chaos != "" { // the handler of the chaos jobs is added later, so Check must wait
		return conflicts
	}
	return append(conflicts, conflictsOf(p.node.Check())...)
}

// checkFiles checks the files that the settings name: those in the address of Redis, the gossip keys, the API
// tokens and the TLS certificate.
func (f *Flags) checkFiles(flags *pflag.FlagSet, p Parts) error {
	var wrong []config.Conflict
	if rdb, err := queue.Open(string(f.Redis)); err != nil {
		wrong = append(wrong, config.NewConflict(cli.Errorf(cli.ExitConfig, "", "--redis: %w", err), "redis"))
	} else {
		_ = rdb.Close()
	}
	if file := f.Config.GossipKeyFile; file != "" && f.Config.Gossip != "off" {
		if _, err := gossipconf.ReadKeys(nil, file); err != nil {
			wrong = append(wrong, config.NewConflict(cli.WithCode(cli.ExitConfig, err), "gossip-key-file"))
		}
	}
	if c := f.Config; c.HTTP != "" {
		if _, err := access.New(access.Options{TokenFile: c.HTTPTokens}); err != nil {
			wrong = append(wrong, config.NewConflict(cli.WithCode(cli.ExitConfig, err), "http-tokens"))
		}
		if c.HTTPCert != "" {
			if _, err := access.TLS(c.HTTPCert, c.HTTPKey, nil); err != nil {
				wrong = append(wrong, config.NewConflict(cli.WithCode(cli.ExitConfig, err), "http-cert", "http-key"))
			}
		}
	}
	return p.File.Errors(flags, wrong)
}

// otherFlags maps a field of node.Config to its flag, if the flag is not simply the field's name in lower case.
var otherFlags = map[string]string{
	"Advertise": "gossip-advertise", "DrainTimeout": "drain-timeout", "GossipKeyFile": "gossip-key-file", "GossipKeys": "gossip-key",
	"HTTPCert": "http-cert", "HTTPKey": "http-key", "HTTPOpen": "http-open", "HTTPOrigins": "http-origins", "HTTPTokens": "http-tokens",
	"DashboardURL": "dashboard-url", "HTTPBasePath": "http-base-path", "HTTPPlain": "http-plain", "KindMax": "kind-max", "Preset": "gossip-preset",
	"NotifyAlive": "notify-alive",
}

func flagOf(field string) string { return cmp.Or(otherFlags[field], strings.ToLower(field)) }

// conflictsOf converts the faults in a node.ConfigError, which name fields of node.Config, into conflicts that name
// flags. So a message can point to the flag or the line of the file that the user must change.
func conflictsOf(err error) (all []config.Conflict) {
	var c *node.ConfigError
	if !errors.As(err, &c) {
		return nil
	}
	for _, fault := range c.Faults {
		m := config.NewConflict(&node.ConfigError{Faults: []node.Fault{fault}}, cli.Map(fault.Fields, flagOf)...)
		if len(fault.Fields) == 0 || fault.Fields[0] == "KindMax" || fault.Fields[0] == "Breaker" {
			m.Flags = append(m.Flags, "command") // all handlers except the one for webhooks come from --command
		}
		all = append(all, m)
	}
	return all
}
