package nodecmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"regexp"
	"strings"

	"github.com/rs/zerolog"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/cli"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/config"
	"github.com/kelpiehq/kelpie/internal/ops/nodecontrol"
)

// An operator wants to know that a configuration works before restarting a node with it. "kelpie config check"
// lists the faults, and "kelpie config print" shows each setting with its source. Both build a node with the same
// code as "kelpie node", but do not start it, so they read the settings as a real start would.
//
// "kelpie config example" prints a commented configuration file. Its comments are generated from the help texts of
// the flags, so each setting is explained in only one place.

// NewConfig returns "kelpie config".
func NewConfig() *cobra.Command {
	return cli.Group(&cobra.Command{
		Use:   "config",
		Short: "Check, show or write the configuration of a node",
		Long: `A setting of a node comes from its flag, else from its environment variable, else from a
YAML file, else it has its default. The file is --config or KELPIE_CONFIG, else
` + config.DefaultPath + `. Its keys are the flags of "kelpie node" with _ for -. SIGHUP
makes a running node read the file again; "kelpie config example" says which settings change
then.

Other commands read the address of Redis and the prefix from this file, too.`,
		Example: `  kelpie config example > /etc/kelpie/kelpie.yaml
  kelpie config check /etc/kelpie/kelpie.yaml
  kelpie config print`,
	}, newConfigCheck(), newConfigPrint(), newConfigExample())
}

func newConfigCheck() *cobra.Command {
	var file string
	var asJSON, connect bool
	cmd := &cobra.Command{
		Use:   "check [FILE]",
		Short: "Check whether a node would start with a configuration",
		Long: `Read a configuration as a node on this machine would, including the environment
variables, and print all faults, one a line: FILE:LINE:COLUMN: SETTING VALUE: RULE. The exit
code is 78 if there is any. A mistake that does not prevent the start is a warning.

With --connect it also tries Redis, with user, password and rights, and the ports of gossip
and HTTP. The exit codes are those of "kelpie node": 77 if Redis refuses the login or a
command, 1 if a port is in use, and 69 if Redis is not reachable, in which case a node would
wait. The ports that this node itself uses now are no fault. It also warns of each schedule
and limit that the file would remove, replace or bring into force, and of each schedule whose
queue or kind no node serves.

The JSON is an array of {file, line, column, setting, fault}, [] if all is well.
Warnings, and the faults that --connect finds, go to stderr.`,
		Example: `  kelpie config check
  kelpie config check --connect
  kelpie config check ./kelpie.yaml --json`,
		Args: cli.MaxArgs(1),
		ValidArgsFunction: func(_ *cobra.Command, args []string, _ string) ([]string, cobra.ShellCompDirective) {
			if len(args) > 0 {
				return nil, cobra.ShellCompDirectiveNoFileComp
			}
			return nil, cobra.ShellCompDirectiveDefault
		},
		RunE: cli.Run(func(cmd *cobra.Command, args []string) error {
			if len(args) > 0 {
				file = args[0]
			}
			return checkConfig(cmd, cli.NewOutput(cmd, asJSON), file, connect)
		}),
	}
	config.AddFlag(cmd, &file)
	cmd.Flags().BoolVar(&connect, "connect", false, "try Redis and the ports, too")
	cli.JSONFlag(cmd, &asJSON, "a JSON array of the faults")
	return cmd
}

func checkConfig(cmd *cobra.Command, out *cli.Output, file string, connect bool) error {
	flags, f, p, err := buildAgain(cmd.Root(), nil, file)
	defer p.Close()
	for _, warning := range p.Warnings {
		fmt.Fprintln(cmd.ErrOrStderr(), "kelpie: warning:", warning)
	}
	if err == nil {
		err = f.checkReadable()
	}
	if err == nil {
		err = f.checkFiles(flags, p)
	}
	if err == nil && connect {
		err = f.probe(cmd.Context(), p)
		// ExitFailed means only that another process uses the ports
		if p.File != nil && (err == nil || cli.CodeOf(err) == cli.ExitFailed) {
			f.warnOfRemovals(cmd.Context(), cmd.ErrOrStderr())
		}
	}
	if !out.JSON {
		if err != nil {
			return err
		}
		return out.PrintAll(okText(flags, p.File) + "\n")
	}
	var found config.Faults
	if err != nil && !errors.As(err, &found) {
		return err
	}
	l := out.Listing()
	for _, f := range found {
		_ = l.Add(f) // End returns the error
	}
	if e := l.End(nil, ""); e != nil || err == nil {
		return e
	}
	return cli.Printed(err)
}

// okText returns the message for a valid configuration. If no file was found, the message says so, because a plain
// "ok" would suggest that a file was checked.
func okText(flags *pflag.FlagSet, file *config.File) string {
	if file != nil {
		return "ok"
	}
	n := 0
	for _, f := range config.Settings(flags) {
		if cli.OriginOf(f) == cli.FromEnvironment {
			n++
		}
	}
	return "ok (no file, " + cli.Plural(n, "setting", "settings") + " from the environment)"
}

// probe tries to reach Redis and to bind the node's ports. The error lists all faults, and has the exit code of the
// first.
func (f *Flags) probe(ctx context.Context, p Parts) error {
	faults := cli.Map(nodecontrol.Of(p.node).Probe(ctx), f.Explain)
	if len(faults) == 0 {
		return nil
	}
	return cli.Errorf(cli.CodeOf(faults[0]), cli.HintOf(faults[0]), "%s", errors.Join(faults...))
}

// buildAgain builds a node from the arguments args, the environment and a configuration file, exactly as "kelpie
// node" does, but does not start it. It uses a fresh set of flags, so a running node can also call it for a reload.
func buildAgain(root *cobra.Command, args []string, file string) (flags *pflag.FlagSet, f *Flags, p Parts, err error) {
	cmd, f := nodeCommand()
	if err = cmd.ParseFlags(args); err == nil {
		err = cli.ReadEnv(cmd.Flags(), os.Getenv)
	}
	if err == nil {
		f.root, f.ConfigFile = root, file
		p, err = f.Build(cmd.Flags(), zerolog.Nop())
	}
	return cmd.Flags(), f, p, err
}

// checkReadable returns an error if this user may not read the configuration file. A node ignores such a file with
// a warning, but a command that reports on the configuration would then give a misleading answer.
func (f *Flags) checkReadable() error {
	if f.UnreadableConfig == "" {
		return nil
	}
	return cli.Errorf(cli.ExitConfig, "sudo, or --config off", "%s: permission denied", f.UnreadableConfig)
}

// settingView is one row of "kelpie config print".
type settingView struct {
	Setting string `json:"setting"`
	Value   string `json:"value"` // "..." for a secret
	From    string `json:"from"`
}

func newConfigPrint() *cobra.Command {
	var file string
	var asJSON bool
	cmd := &cobra.Command{
		Use:   "print",
		Short: "Show every setting that a node would have, and where it comes from",
		Long: `Show every setting that a node on this machine would have, and its source: default,
file or environment. Secrets are hidden.

The JSON is an array of {setting, value (as the flag takes it, "" if it has none, "..."
for a secret), from}.`,
		Example: `  kelpie config print
  kelpie config print --json | jq -r '.[] | select(.from != "default") | .setting'`,
		Args: cli.ExactArgs(0, ""),
		RunE: cli.Run(func(cmd *cobra.Command, _ []string) error {
			flags, node, parts, err := buildAgain(cmd.Root(), nil, file)
			defer parts.Close()
			if err == nil {
				err = node.checkReadable()
			}
			if err != nil {
				return err
			}
			l := cli.NewOutput(cmd, asJSON).Listing("SETTING", "VALUE", "FROM")
			for _, f := range config.Settings(flags) {
				v := settingView{config.SettingName(f.Name), shown(f), cli.OriginOf(f)}
				_, def := explained(f)
				_ = l.Add(v, v.Setting, cmp.Or(v.Value, def), v.From) // End returns the error
			}
			for _, v := range appSettings(node.Config) {
				_ = l.Add(v, v.Setting, cmp.Or(v.Value, "none"), v.From)
			}
			return l.End(cmd.ErrOrStderr(), "")
		}),
	}
	config.AddFlag(cmd, &file)
	cli.JSONFlag(cmd, &asJSON, "a JSON array")
	return cmd
}

// shown returns the value of a flag for printing, or "..." if the value is a secret.
func shown(f *pflag.Flag) string {
	if s, ok := f.Value.(cli.SecretValue); ok && s.Secret() != "" && f.Value.String() == "" {
		return "..."
	}
	return f.Value.String()
}

func newConfigExample() *cobra.Command {
	var instance string
	cmd := &cobra.Command{
		Use:   "example",
		Short: "Write a configuration with every setting explained",
		Long: `Write a configuration file with every setting: what it does, its default, and whether it
can change while the node runs (SIGHUP). All settings are comments, except those that a
systemd service needs.`,
		Example: `  kelpie config example > /etc/kelpie/kelpie.yaml
  kelpie config example --instance mail > /etc/kelpie/mail.yaml    # kelpie@mail.service`,
		Args: cli.ExactArgs(0, ""),
		RunE: cli.Run(func(cmd *cobra.Command, _ []string) error {
			return cli.NewOutput(cmd, false).PrintAll(exampleConfig(instance))
		}),
	}
	cmd.Flags().Var(cli.NameFlag(&instance, "instance", ""), "instance", "write the file for this instance, on a machine with several nodes")
	cli.CommandLineOnly(cmd, "instance")
	return cmd
}

// configSection is a titled group of settings in the example file. A test checks that each setting is in exactly
// one section.
type configSection struct {
	title   string
	samples []sample
}

// sample is a setting with its value in the example file. If value is "", the example shows the default.
type sample struct{ flag, value string }

var configSections = []configSection{
	{"Where the jobs are", []sample{{"redis", ""}, {"prefix", ""}}},
	{"Which jobs this node runs", []sample{
		{"queues", "[mail=3, web]"}, {"strict", ""}, {"workers", ""}, {"queue-max", "{mail: 8}"}, {"kind-max", "{webhook: 5}"}, {"breaker", `{"*": half}`},
		{"no-ahead", ""},
	}},
	{"Webhooks and programs", []sample{
		{"webhook-allow", "[10.0.0.0/8]"}, {"webhook-secret", "[file:/etc/kelpie/webhook.secret]"}, {"webhook-hold", "[api.shop.example]"},
		{"command", `{report.build: [/usr/local/bin/report, "--quiet"]}`}, {"command-log", ""},
	}},
	{"This node", []sample{
		{"name", "eu-1"}, {"state-dir", "/var/lib/kelpie"}, {"log-level", ""}, {"drain-timeout", ""}, {"allow-eviction", ""},
		{"allow-job-loss", ""},
	}},
	{"Health, metrics and the HTTP API", []sample{
		{"http", "127.0.0.1:9746"}, {"http-tokens", "/etc/kelpie/tokens"}, {"http-open", ""},
		{"http-cert", "/etc/kelpie/cert.pem"}, {"http-key", "/etc/kelpie/key.pem"}, {"http-plain", ""},
		{"http-origins", `["https://app.example.com"]`}, {"http-base-path", "/admin/jobs"},
	}},
	{"Outbox", []sample{{"outbox", "[cred:kelpie.outbox]"}, {"outbox-table", ""}, {"outbox-poll", ""}, {"outbox-replicas", "1"}}},
	{"Notifications", []sample{
		{"notify", "file:/etc/kelpie/notify.url"}, {"notify-alive", "file:/etc/kelpie/alive.url"}, {"dashboard-url", "https://kelpie.example.com"},
	}},
	{"When a node counts as dead", []sample{{"heartbeat", ""}, {"silence", ""}, {"lease", ""}}},
	{"Gossip between the nodes", []sample{
		{"gossip", "eth1:7946"}, {"gossip-advertise", "203.0.113.7:7946"}, {"gossip-preset", ""}, {"join", "[10.0.0.5:7946]"},
		{"gossip-key", "[cred:kelpie.gossip]"}, {"gossip-key-file", "/etc/kelpie/gossip.keys"},
	}},
}

const exampleHead = `# The configuration of a Kelpie node. A setting that is a comment has its default. A flag or
# a variable (KELPIE_WORKERS for workers) wins over this file.
#
# "kelpie config check" finds mistakes, "kelpie config print" shows the settings in force.
# "systemctl reload" applies the settings that say so.
#
# redis, webhook_secret, gossip_key, outbox, notify and notify_alive can name another place:
# file:PATH, or cred:NAME for a credential of the systemd unit, or else in /etc/credstore.
`

// exampleConfig returns a configuration file that explains every setting. instance is the name of one of several
// nodes on a machine, or "".
//
// Almost all settings are commented out. The few that are enabled must be known to the previous release too,
// because an edited file stays in place when the package is downgraded.
func exampleConfig(instance string) string {
	enabled := map[string]string{"http": "127.0.0.1:9746", "state-dir": "/var/lib/kelpie"}
	if instance != "" {
		enabled = map[string]string{"name": instanceName(instance), "http": "127.0.0.1:9747", "state-dir": "/var/lib/kelpie/" + instance}
	}
	cmd := New()
	var b strings.Builder
	b.WriteString(exampleHead)
	if instance != "" {
		b.WriteString("#\n# Each node of a machine needs a name, an http port and a state_dir of its own.\n")
	}
	for _, t := range configSections {
		fmt.Fprintf(&b, "\n\n## %s\n", t.title)
		for _, s := range t.samples {
			f := cmd.Flags().Lookup(s.flag)
			help, def := explained(f)
			fmt.Fprintf(&b, "\n%s%s", comment(cli.Capitalize(help)), comment(fmt.Sprintf("%sDefault: %s. %s.", form(f), def, reloaded(f))))
			if enabled[s.flag] == "" {
				b.WriteString("#")
			}
			fmt.Fprintf(&b, "%s: %s\n", config.SettingName(s.flag), cmp.Or(enabled[s.flag], s.value, f.DefValue))
		}
	}
	return b.String() + exampleApp
}

// instanceName returns the node name HOST-INSTANCE, which differs from the name of the same instance on another
// machine.
func instanceName(instance string) string {
	host, _ := os.Hostname()
	host, _, _ = strings.Cut(host, ".")
	if host == "" {
		return instance
	}
	return host + "-" + instance
}

// forCommandLine finds the parts of the help of a flag that concern only the command line.
var forCommandLine = regexp.MustCompile(`; repeatable|[.;] [Bb]etter in [^(]*[a-zA-Z_]`)

// explained rewrites the help of a flag as a sentence for the configuration file, and returns the flag's default
// separately.
func explained(f *pflag.Flag) (help, def string) {
	what, help := pflag.UnquoteUsage(f)
	if strings.Trim(what, "ABCDEFGHIJKLMNOPQRSTUVWXYZ") == "" { // FOLDER, but not HOST:PORT
		help = strings.Replace(help, what, strings.ToLower(what), 1)
	}
	help = forCommandLine.ReplaceAllString(help, "")
	help = config.FlagsAsSettings(help)
	def = f.DefValue
	if i := strings.LastIndex(help, " (default"); i >= 0 {
		help, def = help[:i], strings.TrimLeft(strings.TrimSuffix(help[i+len(" (default"):], ")"), ": ")
	}
	return help + ".", cmp.Or(def, "none")
}

// form returns the sentence that tells how the value of a setting is written, or "" if no such sentence is needed.
func form(f *pflag.Flag) string {
	switch many, ok := f.Value.(cli.ListValue); {
	case ok && many.TakesPairs():
		return "A list or a map. "
	case ok:
		return "A list. "
	}
	switch f.Value.Type() {
	case "bool":
		return "True or false. "
	case "DURATION":
		return "A duration, such as 250ms, 90s, 1h30m or 2d. "
	case "N|off":
		return "A whole number, or off. "
	}
	return ""
}

// reloaded returns the sentence that tells whether a change of the setting needs a restart.
func reloaded(f *pflag.Flag) string {
	if why := f.Annotations[reloadKey]; why != nil {
		return "Can be changed by a reload" + why[0]
	}
	return "Needs a restart"
}

// comment wraps a text into lines that begin with #.
func comment(s string) string {
	const width = 88
	var b strings.Builder
	line := "#"
	for _, word := range strings.Fields(s) {
		if len(line)+1+len(word) > width {
			b.WriteString(line + "\n")
			line = "#"
		}
		line += " " + word
	}
	return b.String() + line + "\n"
}
