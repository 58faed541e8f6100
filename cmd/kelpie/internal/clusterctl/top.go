package clusterctl

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/cli"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/connect"
	"github.com/kelpiehq/kelpie/internal/ops/overview"
	"github.com/kelpiehq/kelpie/internal/ops/view"
	"github.com/kelpiehq/kelpie/internal/redis/sentinel"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/queue"
)

// "kelpie top" is the first command that an operator runs when something seems wrong. It shows the problems that
// need a person, with advice for each, and then the nodes and the queues. Package overview finds the problems, as
// it does for the dashboard, and this file only lays them out. In a terminal the screen is redrawn for each new
// snapshot; otherwise the command prints once.
//
// "kelpie silence", at the end of the file, hides a known problem for some time.

const (
	topCountLimit = 10 * time.Second // how long the command reads before it prints once
	topRows       = 20               // the most problems, and the most queues, when it prints once

	enterScreen = "\x1b[?1049h\x1b[?25l\x1b[?7l" // alternate screen, no cursor, no line wrapping
	leaveScreen = "\x1b[?7h\x1b[?25h\x1b[?1049l"
)

type topFlags struct {
	connect.Connection
	once, json bool
}

// NewTop returns the command "kelpie top".
func NewTop() *cobra.Command {
	var f topFlags
	cmd := &cobra.Command{
		Use:   "top",
		Short: "Show what needs you, and the busiest queues",
		Long: `Show what needs you and what helps, the nodes, and the queues: first those with trouble,
then the busiest. In a terminal it updates itself until Ctrl-C; otherwise it prints once.
Problems do not change the exit code. "kelpie silence" hides one by its key in brackets.

The JSON is {at, headline, counting, problems, silenced, queues, nodes}. A problem is {key,
rule, title, detail, advice, queue, cause, jobs}. counting is true if 10 s were too short to
read everything. If a part cannot be read or is too old, it also has unknown: {what, why, advice}.
On a Redis Cluster it also has masters: {address, away, shared, bytes, queues,
jobs_per_minute, percent, hot, advice}. away_queues names the queues that cannot be read. Behind
Sentinels it has reserve: {whole, confirmed, lacks, instances: {role, address, trouble}}. On three
machines that also has the machines of "kelpie machines".`,
		Example: "  kelpie top\n  kelpie top --json | jq -r '.problems[].title'",
		Args:    cli.ExactArgs(0, ""),
		RunE:    f.Run(connect.Read, nil, f.show),
	}
	cmd.RunE = f.blameMachines(cmd.RunE)
	f.AddFlags(cmd)
	cmd.Flags().BoolVar(&f.once, "once", false, "print once, also in a terminal")
	cli.JSONFlag(cmd, &f.json, "one JSON object")
	return cmd
}

// blameMachines wraps run to give a better error when Redis is unreachable in an installation made by "kelpie
// machines". It then inspects the three machines, and says what is wrong with them.
func (f *topFlags) blameMachines(run cli.RunFunc) cli.RunFunc {
	return func(cmd *cobra.Command, args []string) error {
		ctx := cmd.Context() // saved first, because run replaces it with a context that ends when run returns
		err := run(cmd, args)
		if cli.CodeOf(err) != cli.ExitUnreachable || !sentinel.HandleOf(f.RDB).Confirms() {
			return err
		}
		if r := sentinel.HandleOf(f.RDB).Inspect(ctx, f.Prefix); r.LacksOfMachines() != nil {
			return cli.MarkInterrupted(ctx, cli.Errorf(cli.ExitUnreachable, overview.AdviceReserve(r), "Redis is not reachable. %s", overview.DescribeLacks(r)))
		}
		return err
	}
}

type topJSON struct {
	At       view.Time          `json:"at"`
	Headline string             `json:"headline"`
	Counting bool               `json:"counting"`
	Problems []overview.Problem `json:"problems"`
	Silenced []overview.Problem `json:"silenced"`
	Queues   []view.Queue       `json:"queues"`
	Nodes    []view.Node        `json:"nodes"`
	Unknown  []overview.Unknown `json:"unknown,omitempty"`
	Masters  []overview.Master  `json:"masters,omitempty"`
	Away     []string           `json:"away_queues,omitempty"`
	Reserve  *sentinel.Reserve  `json:"reserve,omitempty"`
}

func (f *topFlags) show(cmd *cobra.Command, c *queue.Client, _ []string) error {
	out := cli.NewOutput(cmd, f.json)
	if out.Screen && !f.once && !f.json && os.Getenv("TERM") != "dumb" {
		return watchTop(cmd.Context(), c, out)
	}
	s, err := overview.Read(cmd.Context(), c, topCountLimit)
	if err != nil {
		return f.Explain(err)
	}
	return out.Result(topJSON{
		view.Time(s.At), s.Headline(), s.Counting.Any() || s.Flows.Unchecked,
		append([]overview.Problem{}, s.Problems...), append([]overview.Problem{}, s.Silenced...),
		cli.Map(s.Queues, (*overview.Queue).View), view.WithWorkers(cli.Map(s.Nodes, overview.Node.View), s.Workers), s.Unknown, s.Masters, s.Away, s.Reserve,
	}, strings.Join(append(summaryLines(s, topRows, 1000), queueLines(s, topRows)...), "\n"))
}

// watchTop redraws the whole terminal for each new snapshot, until ctx ends.
func watchTop(ctx context.Context, c *queue.Client, out *cli.Output) error {
	snapshots := overview.New(ctx, c).Listen(ctx)
	err := out.PrintAll(enterScreen)
	for err == nil {
		select {
		case <-ctx.Done():
			return out.PrintAll(leaveScreen)
		case s := <-snapshots:
			width, height, _ := term.GetSize(int(os.Stdout.Fd())) // 0 if unknown
			width, height = cmp.Or(width, 80), cmp.Or(height, 24)
			lines := summaryLines(s, max(height/8, 1), width)
			lines = append(lines, queueLines(s, max(height-len(lines)-3, 1))...)
			err = out.PrintAll("\x1b[H" + strings.Join(lines[:min(len(lines), height)], "\x1b[K\n") + "\x1b[J")
		}
	}
	return err
}

// summaryLines returns the lines above the table of queues: the headline, the first problems, the nodes and the
// state of Redis.
func summaryLines(s *overview.Snapshot, problems, width int) []string {
	lines := []string{s.Headline()}
	if len(s.Problems) > 0 && s.Counting.Any() {
		lines[0] += " (still counting)"
	}
	if len(s.Silenced) > 0 {
		lines[0] += fmt.Sprintf(" (%d silenced)", len(s.Silenced))
	}
	if s.Err != nil {
		lines = append(lines, wrap(" ", s.Err.Error(), width)...)
	}
	if s.Flows.Unchecked {
		lines = append(lines, wrap(" ", overview.UncheckedFlows, width)...)
	}
	for _, u := range s.Unknown {
		lines = slices.Concat(lines, wrap("?", u.String(), width), wrap("  >", u.Advice, width))
	}
	for _, p := range s.Problems[:min(len(s.Problems), problems)] {
		lines = slices.Concat(lines, wrap("!", p.Title+" "+p.Detail+" ["+p.Key+"]", width), wrap("  >", p.Advice, width))
	}
	if more := len(s.Problems) - problems; more > 0 {
		lines = append(lines, fmt.Sprintf("and %d more; --json lists all", more))
	}
	lines = append(append(lines, ""), nodeLines(s, width)...)
	if s.Reserve != nil && s.Reserve.Machines != nil {
		lines = append(lines, wrap("Redis:", overview.DescribeMachines(s.Reserve.Machines), width)...)
	} else if s.Reserve != nil {
		lines = append(lines, wrap("Redis:", s.Reserve.Summary(), width)...)
	}
	if s.Masters != nil {
		lines = append(lines, wrap("Masters:", strings.Join(cli.Map(s.Masters, masterText), ", "), width)...)
	}
	return lines
}

// nodeLines returns the lines that count the nodes and the pull workers. If there are pull workers and none of the
// nodes' own slots is busy, it does not mention those slots.
func nodeLines(s *overview.Snapshot, width int) []string {
	names, busy, slots := map[overview.NodeState][]string{}, 0, 0
	for _, n := range s.Nodes {
		names[n.State] = append(names[n.State], n.Name)
		busy, slots = busy+n.Busy(), slots+n.Workers
	}
	nodes := fmt.Sprintf("%d running, ", len(names[overview.Running]))
	if len(s.Workers) == 0 {
		nodes += fmt.Sprintf("%d of %d workers busy, ", busy, slots)
	} else if busy > 0 {
		nodes += fmt.Sprintf("%d of their own %d slots busy, ", busy, slots)
	}
	sweeper := s.Sweeper.Node
	if sweeper == "" || s.Sweeper.Trouble != "" {
		sweeper = "none"
	}
	nodes += "sweeper: " + sweeper
	for _, state := range []overview.NodeState{overview.Draining, overview.Suspected, overview.Dead} {
		if names[state] != nil {
			nodes += fmt.Sprintf("; %s: %s", state, cli.FirstOf(names[state]))
		}
	}
	lines := wrap("Nodes:", nodes, width)
	if len(s.Workers) > 0 {
		lines = append(lines, wrap("Workers:", view.WorkersText(s.Workers), width)...)
	}
	return lines
}

func masterText(m overview.Master) string {
	switch {
	case m.Away:
		return m.Addr + " away"
	case m.Hot:
		return fmt.Sprintf("%s %d%% (hot)", m.Addr, m.Share)
	}
	return fmt.Sprintf("%s %d%%", m.Addr, m.Share)
}

// wrap breaks a text into printable lines that fit into width. The first line begins with the label "mark", and the
// other lines are indented by the length of that label.
func wrap(mark, text string, width int) (lines []string) {
	line := mark
	for word := range strings.FieldsSeq(cli.OneLine(text)) {
		if len(line) > len(mark) && len(line)+1+len(word) >= width {
			lines, line = append(lines, line), strings.Repeat(" ", len(mark))
		}
		line += " " + word
	}
	return append(lines, line)
}

func queueLines(s *overview.Snapshot, rows int) []string {
	if len(s.Queues) == 0 {
		return []string{"", "There are no queues yet."}
	}
	var text strings.Builder
	w, n := tabwriter.NewWriter(&text, 2, 0, 2, ' ', 0), cli.FormatCount
	grouped := slices.ContainsFunc(s.Queues, func(q *overview.Queue) bool { return q.Grouped })
	row := func(cells ...string) {
		if !grouped {
			cells = slices.Delete(cells, 2, 3)
		}
		fmt.Fprint(w, "\n", strings.Join(cli.Map(cells, cli.OneLine), "\t"))
	}
	row("QUEUE", "WAITING", "THROTTLED", "OLDEST", "ACTIVE", "DEAD", "IN/MIN", "OUT/MIN", "TROUBLE")
	for _, q := range s.Queues[:min(len(s.Queues), rows)] {
		oldest, trouble := "", q.Marks()
		if q.Waiting > 0 {
			oldest = cli.FormatDuration(view.Oldest(q.QueueInfo))
		}
		if q.Paused {
			trouble = "paused"
		}
		cells := []string{q.Name, n(q.Waiting), n(q.Throttled), oldest, n(q.Active), n(q.Dead), n(q.LastMinute.In), n(q.LastMinute.Out), trouble}
		if q.Counting || q.Broken {
			clear(cells[1:8])
		}
		row(cells...)
	}
	if more := len(s.Queues) - rows; more > 0 {
		fmt.Fprintf(w, "\nand %d more; \"kelpie queues\" lists all", more)
	}
	_ = w.Flush() // into memory
	return strings.Split(text.String(), "\n")
}

type silenceFlags struct {
	connect.Connection
	duration  time.Duration
	off, json bool
}

// NewSilence returns the command "kelpie silence".
func NewSilence() *cobra.Command {
	var f silenceFlags
	cmd := &cobra.Command{
		Use:   "silence [KEY]",
		Short: "Hide a problem for some time, or list the silences",
		Long: `Hide a problem in "kelpie top" and in the dashboard, for everybody. Then list the silences.

"kelpie top" shows the key of each problem. The first parts of a key hide more: dead:mail
hides all dead jobs of that queue, and dead the whole rule.

A loss of data does not return when its silence is over. The key data-loss silences the
losses so far, and never a later one.

The JSON is an array of {key, who, until}.`,
		Example: "  kelpie silence paused:imports --for 8h\n  kelpie silence paused:imports --off\n  kelpie silence",
		Args:    cli.MaxArgs(1),
		RunE:    f.Run(connect.Write, f.check, f.run),
	}
	f.AddFlags(cmd)
	cmd.Flags().Var(cli.PositiveFlag(&f.duration, "24h"), "for", "how long the problem is hidden")
	cmd.Flags().BoolVar(&f.off, "off", false, "show the problem again")
	cli.CommandLineOnly(cmd, "for", "off")
	cli.Exclusive(cmd, "for", "off")
	cli.JSONFlag(cmd, &f.json, "a JSON array")
	return cmd
}

func (f *silenceFlags) check(cmd *cobra.Command, args []string) error {
	if len(args) == 0 && (f.off || cmd.Flags().Changed("for")) {
		return cli.Usagef(`the key of a problem is missing; "kelpie top" shows it`)
	}
	for _, key := range args {
		if err := overview.CheckKey(key); err != nil {
			return cli.Usagef("%w", err)
		}
	}
	return nil
}

func (f *silenceFlags) run(cmd *cobra.Command, c *queue.Client, args []string) error {
	ctx, o := cmd.Context(), connect.Operator(cmd, c)
	var err error
	if f.off {
		var was bool
		if was, err = o.Unsilence(ctx, "", args[0]); !was && err == nil {
			fmt.Fprintf(cmd.ErrOrStderr(), "kelpie: there is no silence with the key %q\n", args[0])
		}
	} else if len(args) > 0 {
		err = o.Silence(ctx, "", args[0], f.duration, cli.FormatDuration(f.duration))
	}
	if err != nil {
		return f.Explain(err)
	}
	now, err := store.Of(c).Now(ctx)
	if err != nil {
		return f.Explain(err)
	}
	all, err := store.Of(c).Silences(ctx, now)
	if err != nil {
		return f.Explain(err)
	}
	l := cli.NewOutput(cmd, f.json).Listing("KEY", "WHO", "UNTIL")
	for _, key := range slices.Sorted(maps.Keys(all)) {
		who, until := all[key].Who, view.Time(all[key].Until).String()
		_ = l.Add(map[string]string{"key": key, "who": who, "until": until}, key, who, until) // End returns the error
	}
	return l.End(cmd.ErrOrStderr(), "nothing is silenced")
}
