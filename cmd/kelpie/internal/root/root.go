// Package root builds the command tree of kelpie from the packages that implement the subcommands. It also adds
// what must be the same for all commands: the layout of the help, and tab completion in the shell. Completion
// offers the real names of queues, nodes and schedules, which it reads from Redis while the user types.
package root

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/cli"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/clusterctl"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/connect"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/croncmd"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/doctor"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/flowcmd"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/jobs"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/labs"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/labs/demo"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/machinecmd"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/nodecmd"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/outboxcmd"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/tokencmd"
	"github.com/kelpiehq/kelpie/internal/basics/access"
	"github.com/kelpiehq/kelpie/internal/store/nodestore"
	"github.com/kelpiehq/kelpie/queue"
)

const rootHelp = `Kelpie runs background jobs on a cluster of nodes that share one Redis. If a node is killed
in the middle of a job, another node runs the job again. No job is lost.

Data goes to stdout, everything else to stderr. Each flag has an environment variable, such
as KELPIE_REDIS for --redis or KELPIE_DRAIN_TIMEOUT for --drain-timeout. The flag wins.
--yes, --all, --force, --file (for job ids) and the size flags of bench have no variable.
A node also has a configuration file. All commands read the address of Redis from it ("kelpie
config --help").

Do not write a password on the command line, where every user of the machine can read it.
Use KELPIE_REDIS.

` + cli.ExitHelp

const rootExample = `  kelpie demo                                      # see it work, nothing to install
  kelpie dev                                       # try it: a Redis and a node in one
  kelpie node --webhook-allow 127.0.0.0/8          # run a node
  kelpie enqueue -k webhook '{"url":"http://127.0.0.1:8080/hook","body":{"n":1}}'
  kelpie queues
  kelpie jobs list --state dead --json
  kelpie doctor                                    # find problems of a deployment`

func init() { cobra.EnableCommandSorting = false } // keep the order below, which has the most used commands first

// New returns the command kelpie with all its subcommands.
func New() *cobra.Command {
	root := cli.Group(&cobra.Command{
		Use:               "kelpie",
		Short:             "A job scheduler that survives the death of its nodes",
		Long:              rootHelp,
		Example:           rootExample,
		Version:           cli.Build().Version,
		SilenceErrors:     true,
		SilenceUsage:      true,
		PersistentPreRunE: cli.ApplyEnv,
	})
	addGroup(root, "Jobs and queues:", jobs.NewEnqueue(), jobs.NewJobs(), jobs.NewDead(), clusterctl.NewQueues(), clusterctl.NewGroups(), jobs.NewSchedules(), croncmd.New(),
		flowcmd.New(), outboxcmd.New(), clusterctl.NewAudit())
	addGroup(root, "Nodes:", nodecmd.New(), clusterctl.NewNodes(), machinecmd.New(), clusterctl.NewHealth(), clusterctl.NewSweeper(), nodecmd.NewConfig(), tokencmd.New(), doctor.NewDoctor(),
		clusterctl.NewTop(), clusterctl.NewSilence())
	addGroup(root, "Try and test Kelpie:", demo.New(), labs.NewDev(), labs.NewBench(), labs.NewBenchWorker(), labs.NewChaos())
	root.AddCommand(newVersion(), newManual())
	root.RunE = func(cmd *cobra.Command, args []string) error { return cmd.Help() }
	root.SetFlagErrorFunc(cli.FlagError)
	root.SetVersionTemplate("kelpie {{.Version}}\n")
	root.SetHelpFunc(printHelp)
	cli.AddHelpCommands(root)
	completeAll(root)
	return root
}

// printHelp prints the help of a command. It begins with what most people need: the first paragraph of the
// description, the examples, the subcommands and the flags. The rest of the description follows.
func printHelp(cmd *cobra.Command, _ []string) {
	intro, details, more := strings.Cut(strings.TrimSpace(cmp.Or(cmd.Long, cmd.Short)), "\n\n")
	text := intro + "\n\n" + cmd.UsageString()
	if more {
		text += "\n" + details + "\n"
	}
	fmt.Fprint(cmd.OutOrStdout(), text)
}

// addGroup adds commands that "kelpie --help" lists together under a title.
func addGroup(root *cobra.Command, title string, cmds ...*cobra.Command) {
	root.AddGroup(&cobra.Group{ID: title, Title: title})
	for _, cmd := range cmds {
		cmd.GroupID = title
	}
	root.AddCommand(cmds...)
}

func newVersion() *cobra.Command {
	var asJSON bool
	cmd := &cobra.Command{
		Use:   "version",
		Short: "Print version, commit and Go version",
		Long: `Print the version, the commit that it was built from, if the build knew it, and the Go
version. The JSON is {version, commit, modified, go, platform}.`,
		Example: "  kelpie version --json",
		Args:    cli.ExactArgs(0, ""),
		RunE: cli.Run(func(cmd *cobra.Command, _ []string) error {
			return cli.NewOutput(cmd, asJSON).Result(cli.Build(), cli.Build().String())
		}),
	}
	cli.JSONFlag(cmd, &asJSON, "a JSON object")
	return cmd
}

func queueNames(ctx context.Context, c *queue.Client) ([]string, error) { return c.QueueNames(ctx) }

// kindNames returns the kinds for which live nodes have handlers.
func kindNames(ctx context.Context, c *queue.Client) ([]string, error) {
	infos, err := nodestore.Of(c).Nodes(ctx)
	var kinds []string
	for _, n := range infos {
		kinds = append(kinds, n.Kinds...)
	}
	return kinds, err
}

func nodeNames(ctx context.Context, c *queue.Client) ([]string, error) {
	infos, err := nodestore.Of(c).Nodes(ctx)
	return cli.Map(infos, func(n nodestore.NodeInfo) string { return n.Name }), err
}

func scheduleNames(ctx context.Context, c *queue.Client) ([]string, error) {
	infos, err := c.Schedules(ctx)
	return cli.Map(infos, func(s queue.ScheduleInfo) string { return s.Name }), err
}

// causes returns the causes of dead jobs. Each is followed by a tab and a description, which shells show beside it.
func causes(ctx context.Context, c *queue.Client) ([]string, error) {
	found, err := c.DeadGroups(ctx, queue.Filter{})
	var list []string
	for _, g := range found.Groups {
		list = append(list, g.Cause+"\t"+cli.OneLine(g.Kind+": "+g.Error))
	}
	return list, err
}

// knownFlags and knownArgs say which names to fetch from Redis for completion: by the name of a flag for its value,
// and by the path of a command for its arguments.
var (
	knownFlags = map[string]connect.NameLookup{"queue": queueNames, "queues": queueNames, "kind": kindNames, "cause": causes}
	knownArgs  = map[string]connect.NameLookup{
		"kelpie queues": queueNames, "kelpie queues pause": queueNames, "kelpie queues resume": queueNames,
		"kelpie queues limit": queueNames, "kelpie queues purge": queueNames, "kelpie queues remove": queueNames,
		"kelpie groups list": queueNames, "kelpie groups limit": queueNames, "kelpie groups pause": queueNames, "kelpie groups resume": queueNames,
		"kelpie nodes": nodeNames, "kelpie nodes drain": nodeNames, "kelpie nodes resume": nodeNames,
		"kelpie schedules show": scheduleNames, "kelpie schedules set": scheduleNames, "kelpie schedules remove": scheduleNames,
		"kelpie schedules pause": scheduleNames, "kelpie schedules resume": scheduleNames, "kelpie schedules run": scheduleNames,
		"kelpie flows show": flowcmd.IDs, "kelpie flows jobs": flowcmd.IDs, "kelpie flows wait": flowcmd.IDs,
		"kelpie flows retry": flowcmd.IDs, "kelpie flows skip": flowcmd.IDs, "kelpie flows cancel": flowcmd.IDs, "kelpie flows remove": flowcmd.IDs,
	}
)

// completeAll adds the completion of flags and arguments to all commands: names from Redis,
// fixed words, files where a path is expected, and nothing elsewhere.
func completeAll(cmd *cobra.Command) {
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		if offer := completionOf(f); offer != nil {
			// This fails if the command has registered its own completion, which then stays.
			_ = cmd.RegisterFlagCompletionFunc(f.Name, offer)
		}
	})
	if from := knownArgs[cmd.CommandPath()]; from != nil {
		single := strings.Contains(cmd.Use+" ", " QUEUE ") || cmd.Parent().Name() == "schedules" || cmd.Parent().Name() == "flows"
		cmd.ValidArgsFunction = func(cmd *cobra.Command, args []string, typed string) ([]string, cobra.ShellCompDirective) {
			if single && len(args) > 0 {
				return nil, cobra.ShellCompDirectiveNoFileComp
			}
			return matching(connect.NamesFromRedis(cmd, from), args, typed)
		}
	} else if cmd.ValidArgsFunction == nil && len(cmd.ValidArgs) == 0 && cmd.Name() != "help" {
		cmd.ValidArgsFunction = cobra.NoFileCompletions
	}
	for _, below := range cmd.Commands() {
		completeAll(below)
	}
}

func completionOf(f *pflag.Flag) cobra.CompletionFunc {
	what, _ := pflag.UnquoteUsage(f)
	from, fixed := knownFlags[f.Name], slices.Concat(fixedWords[f.Name], f.Annotations[jobs.ChoicesKey])
	switch {
	case f.Value.Type() == "bool", what == "PATH", what == "FILE", what == "FOLDER":
		return nil
	case from != nil:
		return func(cmd *cobra.Command, _ []string, typed string) ([]string, cobra.ShellCompDirective) {
			return completeValue(f, typed, connect.NamesFromRedis(cmd, from))
		}
	case fixed != nil:
		return func(_ *cobra.Command, _ []string, typed string) ([]string, cobra.ShellCompDirective) {
			return completeValue(f, typed, fixed)
		}
	}
	return cobra.NoFileCompletions
}

// fixedWords are the possible values of flags, besides those of job options.
var fixedWords = map[string][]string{
	"state":         jobs.StateNames(queue.States),
	"reason":        queue.Reasons,
	"missed":        {"once", "skip", "all"},
	"overlap":       {"allow", "skip", "replace"},
	"role":          cli.Map(access.Roles, access.Role.String),
	"log-level":     {"debug", "info", "warn", "error"},
	"command-log":   {"failed", "output", "all", "job"},
	"gossip-preset": {"fast", "lan", "wan"},
}

// completeValue completes the value of a flag. If the flag takes a list with commas, it completes the last item.
func completeValue(f *pflag.Flag, typed string, words []string) ([]string, cobra.ShellCompDirective) {
	i := 0
	if strings.HasSuffix(f.Value.Type(), "S") { // a list has a plural as its type, such as NAMES or STATES
		i = strings.LastIndexByte(typed, ',') + 1
	}
	head := typed[:i]
	matches, directive := matching(words, strings.Split(head, ","), typed[i:])
	return cli.Map(matches, func(word string) string { return head + word }), directive
}

// matching returns the words that begin with the text in "typed", apart from the words in "taken".
func matching(words, taken []string, typed string) ([]string, cobra.ShellCompDirective) {
	words = slices.DeleteFunc(slices.Clone(words), func(w string) bool {
		return !strings.HasPrefix(w, typed) || slices.Contains(taken, w)
	})
	slices.Sort(words)
	return slices.Compact(words), cobra.ShellCompDirectiveNoFileComp
}
