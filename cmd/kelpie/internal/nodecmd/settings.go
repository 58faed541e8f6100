package nodecmd

import (
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/rs/zerolog"
	"github.com/spf13/cobra"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/cli"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/config"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/connect"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/outboxcmd"
	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/ops/gossipconf"
	"github.com/kelpiehq/kelpie/internal/ops/nodecontrol"
	notices "github.com/kelpiehq/kelpie/internal/ops/notifier"
	"github.com/kelpiehq/kelpie/node"
	"github.com/kelpiehq/kelpie/node/webhook"
	"github.com/kelpiehq/kelpie/queue"
)

// Each setting of "kelpie node" is defined once, as a flag. Its environment variable, its key in the configuration
// file and its explanation in "kelpie config example" are all derived from that flag. The only exceptions are the
// app, its schedules and its limits (see app.go). The parsers below check each value by itself. Settings that
// contradict each other are found later, by Flags.Build.

// Flags holds the settings of a node, wherever they came from.
type Flags struct {
	connect.Connection
	Config   node.Config
	Outboxes outboxcmd.Settings
	webhook  webhook.Options
	command  programs
	queueMax []limit
	kindMax  []limit
	breakers []breakerSetting
	level    zerolog.Level
	chaos    string
	planted  nodecontrol.Faults
	root     *cobra.Command // the root of all commands; if it is nil, Cmd.Root() is used
}

// reloadKey is the annotation of the flags that a running node applies when it reloads its file. The annotation's
// value is a remark on the changes that still need a restart, or "".
const reloadKey = "kelpie-reload"

// AddWorkFlags adds the flags that say which jobs the node runs, and how.
func (f *Flags) AddWorkFlags(cmd *cobra.Command) {
	c, fs := &f.Config, cmd.Flags()
	fs.Var(cli.PairsFlag(&c.Queues, "NAMES", queue.DefaultQueue, ParseQueue), "queues",
		"queues with their weights: a=3,b gives a three times the share of b while both have jobs")
	fs.BoolVar(&c.Strict, "strict", false, "serve the queues in their order instead of by weight: a later one can starve")
	fs.Var(cli.ValueFlag(&c.Workers, "N|off", "10", ParseWorkers), "workers",
		"maximum number of concurrent jobs, over all queues; off: the node runs no jobs itself, and serves only the API and pull workers")
	fs.Var(cli.PairsFlag(&f.queueMax, "BOUNDS", "", parseLimit("queue")), "queue-max",
		"maximum concurrent jobs of a queue: bulk=8 keeps the other workers free for the other queues; repeatable (default: all workers)")
	fs.Var(cli.PairsFlag(&f.kindMax, "BOUNDS", "", parseLimit("kind")), "kind-max",
		"maximum concurrent jobs of a kind, over all queues: email.send=5; repeatable (default: all workers)")
	fs.Var(cli.PairsFlag(&f.breakers, "MODES", "", parseBreaker), "breaker",
		"how many nodes may pause a kind whose jobs all fail there: half, all or off, such as charge=all; * stands for all other kinds; repeatable (default: *=half)")
	fs.BoolVar(&c.NoAhead, "no-ahead", false, "claim a job only when a worker is free, also if short jobs then wait for a far Redis")
	fs.Var(cli.ListFlag(&f.webhook.Allow, "NETWORKS", "", parseNetwork), "webhook-allow",
		"networks that webhooks may reach although they are not public, such as 10.0.0.0/8; repeatable")
	fs.Var(cli.SecretsFlag(&f.webhook.Secrets, "SECRETS", parseHookSecret), "webhook-secret",
		"secrets that sign webhooks, whsec_<base64>, the newest first; HOST=whsec_<base64> applies to one host only; repeatable; better in KELPIE_WEBHOOK_SECRET")
	fs.Var(cli.ListFlag(&f.webhook.Hold, "HOSTS", "", parseHoldHost), "webhook-hold",
		`hosts whose answer 429, or 503 with Retry-After, holds all webhooks of their group "host:"; * is all hosts; repeatable`)
	fs.Var(&f.command, "command", `program that runs the jobs of a kind: KIND=PROGRAM ARGUMENTS, or KIND=["PROGRAM","ARGUMENT"]; repeatable`)
	fs.Var(cli.ValueFlag(&f.command.log, "WHICH", "failed", parseOutputs), "command-log",
		"where the output of programs goes: failed logs one line per failure; output also makes it the output of the job; all logs the output of successful programs, as level debug does; job adds each line to the log of the job; output,all does both")
	fs.Var(notifyFlag{&c.Notify, "URL|KIND", notices.Target.Check}, "notify",
		"URL that gets a JSON message when a problem appears or ends, or a kind that gets it as a job; the URL is a secret; better in KELPIE_NOTIFY")
	fs.Var(notifyFlag{&c.NotifyAlive, "URL", notices.Target.CheckURL}, "notify-alive",
		"URL of an outside monitor, which one node requests each minute while the cluster works; a secret; better in KELPIE_NOTIFY_ALIVE")
	fs.StringVar(&c.DashboardURL, "dashboard-url", "", "`URL` at which people open the dashboard, such as https://kelpie.example.com; notifications link to it")
	f.Outboxes.AddFlags(cmd)
	f.level = zerolog.InfoLevel
	fs.Var(cli.ValueFlag(&f.level, "LEVEL", "info", ParseLevel), "log-level", "debug, info, warn or error")
	cli.Annotate(cmd, reloadKey, "", "queue-max", "kind-max", "breaker", "log-level", "command", "command-log")
	cli.Annotate(cmd, reloadKey, ", but a change to or from off needs a restart", "workers")
	cli.Annotate(cmd, reloadKey, ", but adding or removing a queue needs a restart", "queues")
}

// AddHTTPFlags adds the flags of the HTTP server, and of the access to its API.
func (f *Flags) AddHTTPFlags(cmd *cobra.Command) {
	c, fs := &f.Config, cmd.Flags()
	fs.StringVar(&c.HTTP, "http", "", "`HOST:PORT` for /livez, /readyz and /metrics, and for the API if --http-tokens or --http-open turns it on (default off)")
	fs.StringVar(&c.HTTPTokens, "http-tokens", "", "`FILE` with the lines of \"kelpie token new\"; the node rereads it when it changes")
	fs.BoolVar(&c.HTTPOpen, "http-open", false, "give requests on loopback all roles without a token; not for a node behind a proxy")
	fs.StringVar(&c.HTTPCert, "http-cert", "", "`FILE` with a certificate chain as PEM, which turns on TLS; other machines then get only health and metrics in plain HTTP. The node rereads it when it changes")
	fs.StringVar(&c.HTTPKey, "http-key", "", "`FILE` with the key of --http-cert as PEM; the node rereads it when it changes")
	fs.BoolVar(&c.HTTPPlain, "http-plain", false, "with --http-cert, still serve the API and the dashboard to other machines in plain HTTP, until all applications use https")
	AddOriginsFlag(cmd, c)
	fs.StringVar(&c.HTTPBasePath, "http-base-path", "", "`PATH` of the API and the dashboard behind a proxy, such as /admin/jobs; health and metrics stay at the root")
}

// AddOriginsFlag adds --http-origins.
func AddOriginsFlag(cmd *cobra.Command, c *node.Config) {
	cmd.Flags().Var(cli.ListFlag(&c.HTTPOrigins, "ORIGINS", "", cli.ParseText("an origin")), "http-origins",
		"origins whose web pages may call the API (CORS), such as https://app.example.com; repeatable")
}

// AddClusterFlags adds the flags for identity, failure detection and shutdown.
func (f *Flags) AddClusterFlags(cmd *cobra.Command) {
	c, fs := &f.Config, cmd.Flags()
	fs.Var(cli.NameFlag(&c.Name, "name", ""), "name", "name of the node (default: the host name)")
	fs.Var(cli.NameFlag(&c.Instance, "instance", ""), "instance", "instance name, for several nodes on one host; --name then defaults to HOST-INSTANCE")
	cli.CommandLineOnly(cmd, "instance") // it belongs to the file that the unit names
	fs.StringVar(&c.StateDir, "state-dir", "", "`FOLDER` that remembers the last process, so that its jobs are recovered at a restart (default $STATE_DIRECTORY, which systemd sets, or none)")
	fs.Var(cli.PositiveFlag(&c.Heartbeat, "500ms"), "heartbeat", "interval of the heartbeats")
	fs.Var(cli.PositiveFlag(&c.Silence, "2s"), "silence", "a node without a heartbeat for this long is declared dead if it does not answer by TCP either")
	fs.Var(cli.PositiveFlag(&c.Lease, "15s"), "lease", "a node without a heartbeat for this long is declared dead in any case")
	fs.Var(cli.PositiveFlag(&c.DrainTimeout, "25s"), "drain-timeout", "how long running jobs get to finish when the node stops")
	fs.BoolVar(&c.AllowEviction, "allow-eviction", false, "start on a Redis whose maxmemory-policy deletes jobs")
	fs.BoolVar(&c.AllowJobLoss, "allow-job-loss", false, "start on a Redis that can lose jobs, because it evicts keys, takes only snapshots, or cannot replay its append-only file")
}

// AddGossipFlags adds the flags of the gossip with other nodes.
func (f *Flags) AddGossipFlags(cmd *cobra.Command) {
	c, fs := &f.Config, cmd.Flags()
	fs.StringVar(&c.Gossip, "gossip", "", "`HOST:PORT` to listen on for gossip, or off. HOST is an address, a host name or an interface such as eth1 (default: the local address towards Redis, and the first free port of 7946 to 7949)")
	fs.StringVar(&c.Advertise, "gossip-advertise", "", "`HOST[:PORT]` at which other nodes reach the gossip (default: the address it listens on)")
	fs.Var(cli.SecretsFlag(&c.GossipKeys, "KEYS", config.ParseSecret(parseGossipKey)), "gossip-key",
		"keys of the gossip: the first encrypts, all decrypt. Each is 32 bytes in base64 or a passphrase; redis: the key that the nodes share in Redis; off: no encryption. Better in KELPIE_GOSSIP_KEY or --gossip-key-file (default redis)")
	fs.StringVar(&c.GossipKeyFile, "gossip-key-file", "", "`FILE` with gossip keys, one per line; the node rereads it when it changes, so keys can be rotated without a restart")
	cli.Exclusive(cmd, "gossip-key", "gossip-key-file")
	cli.Annotate(cmd, reloadKey, ", but turning encryption on or off needs a restart", "gossip-key")
	fs.Var(cli.ListFlag(&c.Join, "HOSTS", "", cli.ParseText("HOST:PORT")), "join",
		"HOST:PORT of other nodes, besides those that Redis knows; names are resolved periodically; repeatable")
	fs.StringVar(&c.Preset, "gossip-preset", "fast", "how soon gossip suspects a node, a `PRESET`: fast (2 s), lan (6 s; busy machines) or wan (40 s; sites far apart)")
}

// ParseWorkers reads a number, or "off".
func ParseWorkers(s string) (int, error) {
	if s == "off" {
		return node.NoWorkers, nil
	}
	n, err := strconv.Atoi(s)
	if err != nil || n < 1 || n > 100_000 {
		return 0, errors.New("must be 1 to 100000, or off")
	}
	return n, nil
}

// ParseQueue reads NAME or NAME=WEIGHT.
func ParseQueue(s string) (node.Queue, error) {
	name, text, weighted := strings.Cut(s, "=")
	q := node.Queue{Name: name, Weight: 1}
	if err := jobdata.CheckName("queue", name); err != nil {
		return q, fmt.Errorf("queue %q %w", cli.Clip(name), cli.Rule(err))
	}
	if !weighted {
		return q, nil
	}
	n, err := strconv.Atoi(text)
	if err != nil || n < 1 || n > 1000 {
		return q, fmt.Errorf("the weight of queue %s must be 1 to 1000", name)
	}
	q.Weight = n
	return q, nil
}

// ParseLevel reads a level of the log.
func ParseLevel(s string) (zerolog.Level, error) {
	switch s = strings.ToLower(s); s {
	case "debug", "info", "warn", "error":
		return zerolog.ParseLevel(s)
	}
	return zerolog.InfoLevel, errors.New("must be debug, info, warn or error")
}

func parseNetwork(s string) (netip.Prefix, error) {
	p, err := netip.ParsePrefix(s)
	if err != nil {
		return p, errors.New("must be a network such as 10.0.0.0/8 or ::1/128")
	}
	return p, nil
}

// parseGossipKey checks one gossip key. The flag splits its value at commas, so a comma can only come from a file
// or a credential that lists several keys. Such a text is refused, because the node would treat it as a single
// passphrase, and could no longer gossip with the other nodes.
func parseGossipKey(s string) (string, error) {
	if strings.Contains(s, ",") {
		return "", errors.New("must be one key, without a comma; --gossip-key-file names a file with several")
	}
	return s, gossipconf.CheckKey(s)
}

// parseHookSecret parses a secret that signs webhooks, or HOST=SECRET for one receiver. The secret can also be a
// reference, such as file:PATH or cred:NAME.
func parseHookSecret(s string) (string, error) {
	parse := config.ParseSecret(cli.ParseText("a secret"))
	host, secret, found := CutHookHost(s)
	if !found {
		return parse(s)
	}
	secret, err := parse(secret)
	return host + "=" + secret, err
}

// CutHookHost splits HOST=SECRET of --webhook-secret.
func CutHookHost(s string) (host, secret string, found bool) {
	host, secret, found = strings.Cut(s, "=")
	return host, secret, found && !config.IsReference(s) && !strings.HasPrefix(s, "whsec_") // base64 can end in "="
}

func parseHoldHost(s string) (string, error) {
	_, err := webhook.New(webhook.Options{Hold: []string{s}, Logger: slog.New(slog.DiscardHandler)})
	return s, cli.Rule(err)
}

// limit is a parsed NAME=N of --queue-max or --kind-max: the most jobs of a queue or a kind that the node runs at a
// time.
type limit struct {
	name string
	most int
}

func parseLimit(what string) func(string) (limit, error) {
	return func(s string) (limit, error) {
		name, text, _ := strings.Cut(s, "=")
		if err := jobdata.CheckName(what, name); err != nil {
			return limit{}, fmt.Errorf("%s %q %w", what, cli.Clip(name), cli.Rule(err))
		}
		n, err := strconv.Atoi(text)
		if err != nil || n < 1 {
			return limit{}, fmt.Errorf("the limit of %s %s must be 1 or more, such as %s=5", what, name, name)
		}
		return limit{name, n}, nil
	}
}

// breakerSetting is a parsed KIND=MODE of --breaker.
type breakerSetting struct {
	kind string
	mode node.BreakerMode
}

func parseBreaker(s string) (breakerSetting, error) {
	kind, text, hasMode := strings.Cut(s, "=")
	if !hasMode {
		return breakerSetting{}, errors.New("must be a kind and half, all or off, such as charge=all, or *=off for all kinds")
	}
	if err := jobdata.CheckName("kind", kind); err != nil && kind != "*" {
		return breakerSetting{}, fmt.Errorf("kind %q %w", cli.Clip(kind), cli.Rule(err))
	}
	mode := node.BreakerMode(text)
	if mode != node.BreakerHalf && mode != node.BreakerAll && mode != node.BreakerOff {
		return breakerSetting{}, fmt.Errorf("the breaker of kind %s must be half, all or off, such as %s=all", kind, kind)
	}
	return breakerSetting{kind, mode}, nil
}

// applyLimits copies --queue-max, --kind-max and --breaker into f.Config. If a name is given twice, the last value
// counts. A limit for a queue that the node does not serve is returned as a conflict.
func (f *Flags) applyLimits() (wrong []config.Conflict) {
	c := &f.Config
	if len(f.queueMax) > 0 && len(c.Queues) == 0 {
		c.Queues = []node.Queue{{Name: queue.DefaultQueue}}
	}
	for _, q := range f.queueMax {
		i := slices.IndexFunc(c.Queues, func(served node.Queue) bool { return served.Name == q.name })
		if i < 0 {
			wrong = append(wrong, config.NewConflict(cli.Usagef("--queue-max %s=%d: --queues does not have queue %s", q.name, q.most, q.name), "queue-max", "queues"))
			continue
		}
		c.Queues[i].Max = q.most
	}
	if c.KindMax == nil && len(f.kindMax) > 0 {
		c.KindMax = map[string]int{}
	}
	for _, k := range f.kindMax {
		c.KindMax[k.name] = k.most
	}
	if c.Breaker == nil && len(f.breakers) > 0 {
		c.Breaker = map[string]node.BreakerMode{}
	}
	for _, b := range f.breakers {
		c.Breaker[b.kind] = b.mode
	}
	return wrong
}
