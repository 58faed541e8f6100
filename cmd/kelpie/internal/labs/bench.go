package labs

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/cli"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/connect"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/labs/bench"
	"github.com/kelpiehq/kelpie/internal/basics/atomicfile"
	"github.com/kelpiehq/kelpie/internal/lab/measure"
	"github.com/kelpiehq/kelpie/queue"
)

// "kelpie bench" tells users how fast Kelpie is on their own Redis and hardware. This file is only the command
// line: it turns the flags into measure.Options, runs the measurements of package measure, and prints the report
// with package bench. A "measure" is one named benchmark, such as drain or pickup. benchtarget.go starts or checks
// the Redis that is measured.

const benchHelp = `Measure how fast Kelpie is on a Redis: jobs per second, the time until a handler starts,
bytes per job, recovery after a kill -9, and the limit of Redis itself. Without names
everything is measured; "kelpie bench --list" explains the measures. Each report also says how
long a round trip and a sync take on this Redis, and what follows from them.

Without --redis the bench starts a redis-server or valkey-server of the PATH, with an AOF that
is synced every second, or else a Redis inside this process, whose figures mean nothing. With
--redis it uses keys of its own there and deletes them, also after Ctrl-C. A bench uses the
full capacity of Redis, so it refuses one with other keys unless you give --beside.

--cluster starts a Redis Cluster of 3 masters. On any cluster the bench spreads its --queues
evenly over the masters, and adds up their CPU time, commands and memory.

Each measure runs --runs times, and some once more before to warm up. A figure is the median
with the minimum and maximum; times have percentiles. Every run checks that each accepted job
was delivered exactly once.

Only --redis and --json have an environment variable, so that a command line repeats a bench.
The JSON is one object: {at, took_s, kelpie, machine, server, delays, options, measures};
docs/evidence/bench.md explains it, and how to read the figures.

Exit code 1: a job was lost or delivered twice. Ctrl-C prints the measures until then; exit
130.`

const benchExample = `  kelpie bench                                       # all, on a Redis of its own
  kelpie bench --quick                               # the same in less than a minute
  kelpie bench drain --workers 100 --processes 3
  kelpie bench enqueue enqueue-bulk drain --redis redis://10.0.0.5:6379 --runs 5
  kelpie bench drain pickup --rtt 1ms                # as if Redis were further away
  kelpie bench drain --cluster --queues 3            # on 3 masters of its own
  kelpie bench --json > bench.json
  kelpie bench --html bench.html`

// benchSize describes a numeric flag: its name, its allowed range, the option that it sets, and its help text. The
// rows of benchSizes list these in the same order.
type benchSize struct {
	name        string
	least, most int64
	of          func(*measure.Options) *int
	says        string
}

var benchSizes = []benchSize{
	{"runs", 1, 100, func(o *measure.Options) *int { return &o.Runs }, "runs of each measure that count (default 3)"},
	{"jobs", 1, 10_000_000, func(o *measure.Options) *int { return &o.Jobs }, "jobs of a run of enqueue, enqueue-bulk, drain, drain-json and, per state, memory (default 100000)"},
	{"payload", measure.MinPayload, 1 << 20, func(o *measure.Options) *int { return &o.Payload }, "bytes of each job (default 200)"},
	{"workers", 1, 10_000, func(o *measure.Options) *int { return &o.Workers }, "jobs at a time of each process in drain, shared out to its nodes (default 100)"},
	{"processes", 0, 64, func(o *measure.Options) *int { return &o.Processes }, "processes that drain; 0: this one does (default 0)"},
	{"nodes", 1, 100, func(o *measure.Options) *int { return &o.Nodes }, "nodes in each process that drains (default 1)"},
	{"queues", 1, 10_000, func(o *measure.Options) *int { return &o.Queues }, "queues that the jobs of drain, pickup, lateness and idle are spread over (default 1)"},
	{"groups", 0, 1_000_000, func(o *measure.Options) *int { return &o.Groups }, "groups of each queue that the jobs of drain are spread over (default 0)"},
	{"batch", 1, 100_000, func(o *measure.Options) *int { return &o.Batch }, "jobs that enqueue-bulk hands over at a time (default 1000)"},
	{"callers", 1, 10_000, func(o *measure.Options) *int { return &o.Callers }, "goroutines of enqueue, and connections of limit (default 50)"},
	{"samples", 1, 1_000_000, func(o *measure.Options) *int { return &o.Samples }, "jobs of a run of pickup and lateness (default 1000)"},
	{"held", 1, 10_000, func(o *measure.Options) *int { return &o.Held }, "jobs that the killed process of recovery holds (default 20)"},
	{"backlog", 0, 10_000_000, func(o *measure.Options) *int { return &o.Backlog }, "further jobs that wait during the enqueue measures and drain (default 0)"},
	{"far", 0, 10_000_000, func(o *measure.Options) *int { return &o.Far }, "further jobs, due in a year, during lateness (default 500000)"},
}

// benchFlags are the flags of "kelpie bench".
type benchFlags struct {
	conn    connect.Connection
	sizes   []*int // the values of benchSizes, by index; nil if a flag was not given
	spread  time.Duration
	watch   time.Duration
	keep    time.Duration
	rtt     time.Duration
	unique  bool
	cluster bool
	quick   bool
	beside  bool
	list    bool
	asJSON  bool
	html    string

	leftover string // --sweep: the key prefix of a bench that was killed
}

// NewBench returns "kelpie bench".
func NewBench() *cobra.Command {
	cmd, _ := benchCommand()
	return cmd
}

func benchCommand() (*cobra.Command, *benchFlags) {
	f := &benchFlags{sizes: make([]*int, len(benchSizes))}
	cmd := &cobra.Command{
		Use: "bench [MEASURE...]", Short: "Measure what Kelpie does on a Redis", Long: benchHelp, Example: benchExample,
		Args: knownMeasures, ValidArgsFunction: completeMeasures,
		RunE: cli.Run(func(cmd *cobra.Command, args []string) error {
			switch {
			case f.list:
				return listMeasures(cmd, f.asJSON)
			case f.cluster && f.conn.Redis != "":
				return cli.Usagef("--cluster starts its own servers, so it does not go with --redis; give a cluster of yours as --redis redis+cluster://host:port")
			case f.leftover != "":
				return f.sweep(cmd)
			}
			return f.run(cmd, args)
		}),
	}
	fs := cmd.Flags()
	fs.Var(&f.conn.Redis, "redis", "address of a Redis of your own (default: the bench starts one)")
	for i, s := range benchSizes {
		fs.Var(cli.IntFlag(&f.sizes[i], cli.Between(s.least, s.most)), s.name, s.says)
		cli.CommandLineOnly(cmd, s.name)
	}
	fs.Var(cli.PositiveFlag(&f.spread, ""), "spread", "time over which the due times of lateness lie (default 5s)")
	fs.Var(cli.PositiveFlag(&f.watch, ""), "watch", "how long idle and trickle measure; within 10s a node does all its periodic work (default 10s)")
	fs.Var(cli.DurationFlag(&f.keep, "0s"), "retention", "how long drain keeps completed jobs; 0s drops them at once")
	fs.Var(cli.DurationFlag(&f.rtt, "0s"), "rtt", "delay added to every round trip to Redis, by a proxy in this process")
	fs.BoolVar(&f.unique, "unique", false, "give each job a unique key, except delayed jobs and those of trickle")
	fs.BoolVar(&f.cluster, "cluster", false, "start a Redis Cluster of 3 masters instead of one server; --queues 3 uses them all")
	fs.BoolVar(&f.quick, "quick", false, "small sizes and one run, with rough figures; other flags can raise the sizes")
	fs.BoolVar(&f.beside, "beside", false, "measure also if Redis has other keys, whose users will notice it")
	fs.BoolVar(&f.list, "list", false, "only list the measures")
	fs.StringVar(&f.html, "html", "", "also write a page with charts to `PATH`")
	fs.Var(cli.ValueFlag(&f.leftover, "PREFIX", "", parseLeftover), "sweep", "only delete the keys of a bench that was killed")
	cli.CommandLineOnly(cmd, "sweep", "spread", "watch", "retention", "rtt", "unique", "cluster", "quick", "beside", "list", "html")
	cli.JSONFlag(cmd, &f.asJSON, "a JSON object, or an array with --list")
	return cmd, f
}

// knownMeasures checks that each argument is the name of a measure.
func knownMeasures(cmd *cobra.Command, args []string) error {
	all := benchNames()
	for _, name := range args {
		if !slices.Contains(all, name) {
			return cli.Usagef("%s: %q is none of the measures: %s", cmd.CommandPath(), cli.Clip(name), strings.Join(all, ", "))
		}
	}
	return nil
}

func benchNames() []string {
	var names []string
	for _, m := range measure.Catalogue() {
		names = append(names, m.Name)
	}
	return names
}

func completeMeasures(_ *cobra.Command, args []string, _ string) ([]string, cobra.ShellCompDirective) {
	var names []string
	for _, m := range measure.Catalogue() {
		if !slices.Contains(args, m.Name) {
			names = append(names, cobra.CompletionWithDesc(m.Name, m.Short))
		}
	}
	return names, cobra.ShellCompDirectiveNoFileComp | cobra.ShellCompDirectiveKeepOrder
}

func listMeasures(cmd *cobra.Command, asJSON bool) error {
	l := cli.NewOutput(cmd, asJSON).Listing("MEASURE", "WHAT IT IS")
	for _, m := range measure.Catalogue() {
		if err := l.Add(m, m.Name, m.Short); err != nil {
			return err
		}
	}
	return l.End(cmd.ErrOrStderr(), "no measures")
}

// quickSizes are the sizes that --quick uses.
var quickSizes = measure.Options{Runs: 1, Jobs: 10_000, Samples: 200, Far: 10_000, Spread: time.Second, Watch: 2 * time.Second}

// options converts the flags into measure.Options. A size that was not given stays 0, so that package measure uses
// its default. That is why an explicit "--far 0" becomes -1.
func (f *benchFlags) options(args []string) measure.Options {
	o := measure.Options{Version: cli.Build().Version, Measures: args, Spread: f.spread, Watch: f.watch, Retention: f.keep, RTT: f.rtt, Unique: f.unique}
	if f.quick {
		o.Spread, o.Watch = cmp.Or(o.Spread, quickSizes.Spread), cmp.Or(o.Watch, quickSizes.Watch)
	}
	for i, s := range benchSizes {
		if f.quick {
			*s.of(&o) = *s.of(&quickSizes)
		}
		if f.sizes[i] != nil {
			*s.of(&o) = *f.sizes[i]
		}
		if s.name == "far" && f.sizes[i] != nil && *f.sizes[i] == 0 {
			o.Far = -1
		}
	}
	return o
}

// run runs the measures and prints the report. It checks the path of --html first, so that a wrong path fails at
// once and not after the measurements.
func (f *benchFlags) run(cmd *cobra.Command, args []string) error {
	if err := checkPagePath(f.html); err != nil {
		return err
	}
	o := f.options(args)
	show := newBenchProgress(cmd.ErrOrStderr())
	end, err := f.open(cmd.Context(), o, show.tell)
	if err != nil {
		return err
	}
	o.Redis, o.Progress = string(f.conn.Redis), show.show
	report, err := measure.Run(cmd.Context(), o)
	show.bar.Clear()
	err = end(f.explain(cmd.Context(), err))
	if report == nil {
		return err
	}
	return errors.Join(f.publish(cmd, report), err)
}

// explain gives the error of a bench its exit code and a message for the user.
func (f *benchFlags) explain(ctx context.Context, err error) error {
	switch {
	case err == nil:
		return nil
	case context.Cause(ctx) != nil:
		return cli.Failedf("%w: the measures until then are above, and the keys are deleted", context.Cause(ctx))
	case errors.Is(err, measure.ErrLost):
		return cli.Failedf("%w; the report says where", err)
	case errors.Is(err, measure.ErrOptions):
		return cli.Usagef("%w", err)
	case errors.Is(err, queue.ErrRefused): // this includes a node that timed out because Redis refused it
		return cli.Errorf(cli.ExitRefused, "", "%w", err)
	}
	return f.conn.Explain(err)
}

// publish prints the report, and writes the HTML page if --html was given.
func (f *benchFlags) publish(cmd *cobra.Command, r *measure.Report) error {
	out := cli.NewOutput(cmd, f.asJSON)
	out.Strict = true
	if f.asJSON {
		if err := out.PrintJSON(r); err != nil {
			return err
		}
	} else {
		if err := bench.Table(out.W, r); err != nil {
			return cli.Failedf("stdout: %w", err)
		}
		if err := out.Flush(); err != nil {
			return err
		}
	}
	if f.html == "" {
		return nil
	}
	text, err := bench.Page(r)
	if err == nil {
		err = atomicfile.Write(f.html, text, 0o644)
	}
	if err != nil {
		return cli.Failedf("--html: %w", err)
	}
	fmt.Fprintln(cmd.ErrOrStderr(), "the page is "+f.html)
	return nil
}

// NewBenchWorker returns the hidden command that runs in the child processes of a bench. It is internal, so it may
// change in any release.
func NewBenchWorker() *cobra.Command {
	return &cobra.Command{
		Use: "bench-worker TASK", Short: "Be a process of a bench", Hidden: true,
		Args: cli.ExactArgs(1, "the task"),
		RunE: cli.Run(func(cmd *cobra.Command, args []string) error {
			return measure.Work(cmd.Context(), args[0], nil)
		}),
	}
}
