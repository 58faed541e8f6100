package labs

import (
	"cmp"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/kelpiehq/kelpie/chaos"
	"github.com/kelpiehq/kelpie/chaos/check"
	"github.com/kelpiehq/kelpie/chaos/load"
	reports "github.com/kelpiehq/kelpie/chaos/report"
	"github.com/kelpiehq/kelpie/chaos/scenario"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/cli"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/connect"
)

// "kelpie chaos" lets anyone test the claim that Kelpie loses no jobs. It starts real nodes on a real Redis,
// injects faults such as kills, and checks the recorded history. Package chaos does that work. This file only turns
// flags into options, and the verdict into an exit code.
//
// The faults follow from a seed, and the report includes the command line that repeats them. The hidden subcommands
// "produce" and "pull" are the producers and pull workers that a run starts as child processes.

// NewChaos returns "kelpie chaos".
func NewChaos() *cobra.Command {
	return cli.Group(&cobra.Command{
		Use:   "chaos",
		Short: "Break a cluster of real processes and check that no job is lost",
		Long: `Start a cluster of real nodes on a real Redis, break it by a plan that follows from a seed,
and check the result: every transition in Redis, every call of a producer and every start and
end of a handler is recorded and checked against the rules.

A run needs a redis-server or valkey-server on the PATH, or --redis. A scenario takes about a
minute. Its folder has the whole history, report.json and report.html.

"kelpie chaos run" tests Kelpie. "kelpie chaos app" tests the handlers of your own application.`,
		Example: `  kelpie chaos run
  kelpie chaos run --scenario kills --seed 7
  kelpie chaos check chaos-kills-7`,
	}, newChaosRun(), newChaosApp(), newChaosCheck(), newChaosList(), newChaosProduce(), newChaosPull())
}

const chaosRunHelp = `Run a scenario and check the result. The plan of faults and work follows from the seed: the
same seed gives the same plan. The course of a run also depends on the machine.

Without --redis the run starts its own Redis servers in its folder. With --redis it uses its
own prefix there, deletes the keys afterwards unless the verdict is FAIL, and leaves out the
faults of Redis itself.

The folder of the run (--report) keeps the history, the logs of all processes, report.json and
report.html. The JSON is report.json: it begins with verdict, why, invariants, coverage,
measures and bars; the package documentation of chaos/report explains the rest.

The verdict is PASS, FAIL or UNKNOWN: too little happened to prove anything, or the set-up did
not work. Exit code 0: PASS; 1: FAIL; 3: UNKNOWN, or the run could not start. Ctrl-C repairs
the faults, ends all processes and checks the history until then; exit 130.`

type chaosFlags struct {
	scenario scenario.Scenario
	nodes    *int
	workers  *int
	jobs     *int
	duration time.Duration
	seed     uint64
	seeded   *cli.Value[uint64]
	redis    connect.URL
	dir      string
	kelpie   string
	skewed   string
	old      string
	oldNodes *int
	netns    bool
	delays   bool
	asJSON   bool
}

func newChaosRun() *cobra.Command {
	cmd, _ := chaosRunCommand()
	return cmd
}

func chaosRunCommand() (*cobra.Command, *chaosFlags) {
	f := &chaosFlags{}
	cmd := &cobra.Command{
		Use: "run", Short: "Run a scenario and check the result", Long: chaosRunHelp,
		Example: `  kelpie chaos run                                       # random faults of all kinds
  kelpie chaos run --scenario kills
  kelpie chaos run --scenario rolling --nodes 7 --jobs 30000 --duration 1m
  kelpie chaos run --scenario upgrade --old-kelpie /usr/bin/kelpie
  kelpie chaos run --seed 42 --json | jq -r .verdict
  kelpie chaos run --redis redis://10.0.0.5:6379 --scenario stop-long`,
		Args: cli.ExactArgs(0, ""),
		RunE: cli.Run(f.run),
	}
	fs := cmd.Flags()
	f.scenario, _ = scenario.Find("mixed")
	fs.Var(cli.ValueFlag(&f.scenario, "NAME", f.scenario.Name, parseScenario), "scenario",
		`scenario; "kelpie chaos list" lists them`)
	_ = cmd.RegisterFlagCompletionFunc("scenario", completeScenario) // cannot fail, because the flag exists
	fs.Var(cli.IntFlag(&f.nodes, cli.Between(1, 50)), "nodes", "number of nodes (default the scenario's)")
	fs.Var(cli.IntFlag(&f.workers, cli.Between(1, 1000)), "workers", "jobs at a time of each node (default the scenario's)")
	fs.Var(cli.IntFlag(&f.jobs, cli.Between(1, 10_000_000)), "jobs", "jobs to enqueue (default the scenario's)")
	fs.Var(cli.PositiveFlag(&f.duration, ""), "duration", "duration of faults and work (default the scenario's)")
	f.seeded = cli.ValueFlag(&f.seed, "S", "", parseSeed)
	fs.Var(f.seeded, "seed", "seed of the plan (default: a random one, which is printed)")
	fs.Var(&f.redis, "redis", "address of a Redis of your own (default: the run starts its own)")
	fs.StringVar(&f.dir, "report", "", "`FOLDER` of the history and the report (default chaos-<scenario>-<seed>)")
	fs.StringVar(&f.kelpie, "kelpie", "", "`FILE` of the binary under test (default this one)")
	fs.StringVar(&f.skewed, "skewed", "", "`FILE` of a binary whose clock can be wrong (default: built from the sources if a scenario needs it)")
	fs.StringVar(&f.old, "old-kelpie", "", "`FILE` of another release's binary, which some nodes run until the last fault")
	fs.Var(cli.IntFlag(&f.oldNodes, cli.Between(1, 49)), "old-nodes", "number of nodes that run --old-kelpie (default half of them)")
	fs.BoolVar(&f.netns, "netns", false, "give each node a network namespace of its own (Linux, root)")
	fs.BoolVar(&f.delays, "delays", false, "add 1 ms to each round trip, 2 ms to each sync, and bursts of short jobs (Linux, root, a C compiler)")
	cli.JSONFlag(cmd, &f.asJSON, "report.json")
	return cmd, f
}

func parseSeed(s string) (uint64, error) {
	n, err := strconv.ParseUint(s, 10, 64)
	if err != nil {
		return 0, errors.New("must be a whole number from 0 to 18446744073709551615")
	}
	return n, nil
}

func parseScenario(name string) (scenario.Scenario, error) {
	s, ok := scenario.Find(name)
	if !ok {
		return s, errors.New(`must be a scenario of "kelpie chaos list"`)
	}
	return s, nil
}

func completeScenario(*cobra.Command, []string, string) ([]string, cobra.ShellCompDirective) {
	var names []string
	for _, s := range scenario.All() {
		names = append(names, cobra.CompletionWithDesc(s.Name, s.Says))
	}
	return names, cobra.ShellCompDirectiveNoFileComp | cobra.ShellCompDirectiveKeepOrder
}

func (f *chaosFlags) options(cmd *cobra.Command) (chaos.Options, error) {
	if f.oldNodes != nil && f.old == "" {
		return chaos.Options{}, cli.Usagef("--old-nodes needs --old-kelpie")
	}
	if !f.seeded.Given {
		f.seed = rand.Uint64N(1 << 32) // short enough to type
	}
	o := chaos.Options{
		Scenario: f.scenario, Redis: string(f.redis), Dir: f.dir, Kelpie: f.kelpie, Skewed: f.skewed, Netns: f.netns,
		Version: cli.Build().Version, Commit: cli.Build().Commit, OldKelpie: f.old, OldNodes: orZero(f.oldNodes),
		Draw: scenario.Options{
			Seed: f.seed, Duration: f.duration, Foreign: f.redis != "", Delays: f.delays,
			Nodes: orZero(f.nodes), Workers: orZero(f.workers), Jobs: orZero(f.jobs),
		},
	}
	o.Dir = cmp.Or(o.Dir, fmt.Sprintf("chaos-%s-%d", f.scenario.Name, f.seed))
	if o.Kelpie == "" {
		var err error
		if o.Kelpie, err = os.Executable(); err != nil {
			return o, cli.Failedf("path of this program: %w", err)
		}
	}
	o.Command = repeatCommand("kelpie chaos run --scenario "+f.scenario.Name, f.seed, cmd.Flags())
	return o, nil
}

// orZero returns the value of a flag, or 0 if it was not given.
func orZero(flag *int) int { return *cmp.Or(flag, new(0)) }

// repeatCommand returns the command line that repeats a run with the same seed. It leaves out the secrets in the
// address of Redis.
func repeatCommand(start string, seed uint64, flags *pflag.FlagSet) string {
	words := []string{start, "--seed", strconv.FormatUint(seed, 10)}
	flags.VisitAll(func(flag *pflag.Flag) {
		value := flag.Value.String()
		known := slices.Contains([]string{"scenario", "seed", "report", "json", "help"}, flag.Name)
		if known || value == flag.DefValue || value == "" || value == "false" {
			return
		}
		words = append(words, "--"+flag.Name)
		if flag.Value.Type() != "bool" {
			words = append(words, cli.ShellQuote(value))
		}
	})
	return strings.Join(words, " ")
}

func (f *chaosFlags) run(cmd *cobra.Command, _ []string) error {
	o, err := f.options(cmd)
	if err != nil {
		return err
	}
	show := newChaosProgress(cmd.ErrOrStderr())
	o.Tell, o.Show = show.tell, show.show
	r, err := chaos.Run(cmd.Context(), o)
	show.clear()
	if r == nil {
		return explainChaos(err)
	}
	return errors.Join(publish(cmd, r, f.asJSON), err)
}

// explainChaos sets the exit code for a run that could not start.
func explainChaos(err error) error {
	if code := cli.CodeOf(err); code != cli.ExitFailed {
		return err
	}
	return cli.WithCode(cli.ExitUnproven, err)
}

// publish prints the verdict, and returns it as an error unless it is PASS.
func publish(cmd *cobra.Command, r *chaos.Result, asJSON bool) error {
	out := cli.NewOutput(cmd, asJSON)
	out.Strict = true
	if asJSON {
		text, err := os.ReadFile(r.Dir + "/" + reports.JSONFile)
		if err != nil {
			return cli.Failedf("report: %w", err)
		}
		_ = out.Print(string(text))
	} else if err := reports.Table(out.W, r.Verdict); err != nil {
		return cli.Failedf("stdout: %w", err)
	}
	if err := out.Flush(); err != nil {
		return err
	}
	return verdictError(cmd, r.Dir, r.Verdict.Verdict, r.Verdict.Why)
}

// verdictError tells the user where the report is, and returns an error if the verdict is not PASS.
func verdictError(cmd *cobra.Command, dir, verdict string, why []string) error {
	hint := "the report is " + dir + "/" + reports.HTMLFile
	switch verdict {
	case check.Pass:
		fmt.Fprintln(cmd.ErrOrStderr(), hint)
		return nil
	case check.Fail:
		return cli.Errorf(cli.ExitFailed, hint, "verdict FAIL: %s", strings.Join(why, "; "))
	default:
		return cli.Errorf(cli.ExitUnproven, hint, "verdict UNKNOWN: %s", strings.Join(why, "; "))
	}
}

func newChaosCheck() *cobra.Command {
	var asJSON bool
	cmd := &cobra.Command{
		Use: "check FOLDER", Short: "Check the history of a run again",
		Long: `Check the history of an earlier run again and write a new report. The JSON and the exit
codes are those of "kelpie chaos run".`,
		Example: "  kelpie chaos check chaos-kills-7 --json | jq .why",
		Args:    cli.ExactArgs(1, "the folder of a run"),
		RunE: cli.Run(func(cmd *cobra.Command, args []string) error {
			r, err := chaos.Check(args[0])
			if errors.Is(err, os.ErrNotExist) && r == nil {
				return cli.Errorf(cli.ExitNotFound, `"kelpie chaos run" makes one`, "%s holds no chaos run", args[0])
			}
			if err != nil {
				return cli.Errorf(cli.ExitData, "", "%w", err)
			}
			return publish(cmd, r, asJSON)
		}),
	}
	cli.JSONFlag(cmd, &asJSON, "report.json")
	return cmd
}

// scenarioView is the JSON of a scenario.
type scenarioView struct {
	Name  string   `json:"name"`
	Says  string   `json:"says"`
	Cases []string `json:"cases"`
}

func newChaosList() *cobra.Command {
	var asJSON bool
	cmd := &cobra.Command{
		Use: "list", Short: "List the scenarios",
		Long: `List the scenarios, what each does, and which cases of chaos/cases.md it covers. The JSON is an
array of {name, says, cases}.`,
		Example: "  kelpie chaos list --json | jq -r '.[].name'",
		Args:    cli.ExactArgs(0, ""),
		RunE: cli.Run(func(cmd *cobra.Command, _ []string) error {
			l := cli.NewOutput(cmd, asJSON).Listing("SCENARIO", "CASES", "WHAT IT DOES")
			for _, s := range scenario.All() {
				view := scenarioView{s.Name, s.Says, append([]string{}, s.Cases...)}
				if err := l.Add(view, s.Name, strings.Join(s.Cases, " "), s.Says); err != nil {
					return err
				}
			}
			return l.End(cmd.ErrOrStderr(), "no scenarios")
		}),
	}
	cli.JSONFlag(cmd, &asJSON, "a JSON array")
	return cmd
}

// newChaosPull returns the hidden command with which a chaos run starts its pull workers. It is internal, so it may
// change in any release.
func newChaosPull() *cobra.Command {
	var dir, name string
	cmd := &cobra.Command{
		Use: "pull NODE=URL...", Short: "Be a pull worker of a chaos run", Hidden: true,
		Args: cobra.ArbitraryArgs,
		RunE: cli.Run(func(cmd *cobra.Command, nodes []string) error {
			if dir == "" || name == "" || len(nodes) == 0 {
				return cli.Usagef("--dir, --name and a node are required")
			}
			return load.Pull(cmd.Context(), dir, name, nodes)
		}),
	}
	cmd.Flags().StringVar(&dir, "dir", "", "`FOLDER` of the run")
	cmd.Flags().StringVar(&name, "name", "", "`NAME` of the worker")
	return cmd
}

// newChaosProduce returns the hidden command with which a chaos run starts its producers. It is internal, so it may
// change in any release.
func newChaosProduce() *cobra.Command {
	var o load.Options
	var s connect.Connection
	var number *int
	cmd := &cobra.Command{
		Use: "produce", Short: "Be a producer of a chaos run", Hidden: true,
		Args: cli.ExactArgs(0, ""),
		RunE: cli.Run(func(cmd *cobra.Command, _ []string) error {
			if o.Dir == "" || number == nil {
				return cli.Usagef("--dir and --number are required")
			}
			o.Redis, o.Prefix, o.Number = string(s.Redis), s.Prefix, *number
			return load.Produce(cmd.Context(), o)
		}),
	}
	s.AddFlags(cmd)
	cmd.Flags().StringVar(&o.Dir, "dir", "", "`FOLDER` of the run")
	cmd.Flags().Var(cli.IntFlag(&number, cli.Between(1, 1000)), "number", "of the producer, from 1")
	return cmd
}
