// Package machinecmd implements "kelpie machines", with which an operator installs and runs Kelpie on three
// machines, of which any one may fail. The visible subcommands run on the operator's computer, and reach the hosts
// by SSH. Package plan decides their steps, and package hosts carries them out.
//
// This file has the command itself, which prints the status of the three machines, and says whether one of them may
// fail now. For that, the reserve must be whole, which means that both replicas and all Sentinels are ready for a
// failover. Nodes must be working on at least two hosts, not counting those inside the operator's own programs. No
// machine's node may have failed or keep crashing. If the setting notify is on, some node must also deliver the
// notifications.
package machinecmd

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/cli"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/connect"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/machinecmd/hosts"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/machinecmd/hosts/scripts"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/machinecmd/plan"
	notices "github.com/kelpiehq/kelpie/internal/ops/notifier"
	"github.com/kelpiehq/kelpie/internal/ops/overview"
	"github.com/kelpiehq/kelpie/internal/redis/health"
	"github.com/kelpiehq/kelpie/internal/redis/sentinel"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/queue"
)

const machinesHelp = `Show each of the three machines: the role of its Redis, its Sentinel, its node, its disk and its
clock. Then come the troubles, each with its cause and a command for root. The last line says
whether a machine may fail now. That needs a whole reserve of Redis, and working nodes on two hosts.
Nodes in your own programs do not count. No machine's node may keep crashing, and with the setting
notify some node must deliver the notifications.
The commands below install and run the machines.

All of them run on your computer, and reach the hosts by ssh. Name these by --hosts or in
KELPIE_MACHINES. A command that changes hosts first looks at all of them, has --dry-run, and continues
when you repeat it. It keeps other operators' commands away while it runs.

The status works while Redis is down, and needs no hosts on one of the machines. It names a command
that is not finished, with the line that continues it. Troubles change the exit code only with --check.
It does not look at jobs: "kelpie top" on a machine does. The manual is in /usr/share/doc/kelpie there.

The JSON is {may_fail, whole, lacks, machines, plain_tokens, unfinished}. may_fail is the last line,
whole is only about the reserve, and unfinished has those lines.
A machine is {name, address, redis, sentinel, node, keeper, disk: {size, free,
needed, error, no_inodes}, clock_ms, troubles}. A trouble is {cause, level, text, advice, command, on}.
Its level is blocks (the reserve is not whole), problem or warning. plain_tokens are those that still
arrive in clear at a node with TLS. With --report the JSON is {file, hosts, missing}.`

const machinesExample = `  export KELPIE_MACHINES=vm1,vm2,vm3
  kelpie machines apply                     # install
  kelpie machines                           # the status
  kelpie machines --check                   # for a monitor
  kelpie machines --report report.tar.gz    # for support`

type machinesFlags struct {
	connect.Connection
	hosts.Login
	json   bool
	check  bool
	report string
}

// New returns the command "kelpie machines".
func New() *cobra.Command {
	var f machinesFlags
	cmd := &cobra.Command{
		Use:     "machines",
		Short:   "Show the three machines, and whether one may fail now",
		Long:    machinesHelp,
		Example: machinesExample,
		Args:    cli.KnownCommand,
		RunE:    cli.Run(f.show),
	}
	f.Connection.AddFlags(cmd)
	f.Login.AddFlags(cmd)
	cmd.Flags().StringVar(&f.report, "report", "", "write an archive for support to this `FILE`: status, settings, versions and logs, without secrets or payloads")
	cmd.Flags().BoolVar(&f.check, "check", false, "exit with 1 unless any one machine may fail now")
	cli.CommandLineOnly(cmd, "report", "check")
	cmd.MarkFlagsMutuallyExclusive("report", "check")
	cli.JSONFlag(cmd, &f.json, "one JSON object")
	cmd.AddCommand(newApply(), newSettings(), newRestart(), newRotate(), newBackup(), newRestore(), newDrill(), newRemove())
	cmd.AddCommand(forScripts()...)
	return cmd
}

type machinesJSON struct {
	MayFail  bool             `json:"may_fail"`
	Whole    bool             `json:"whole"`
	Lacks    []string         `json:"lacks"`
	Machines []health.Machine `json:"machines"`

	PlainTokens []string `json:"plain_tokens,omitempty"`
	Unfinished  []string `json:"unfinished,omitempty"`
}

// show prints the status. With --check, every failure except a usage error exits with 1, so that a monitor sees the
// same code if nothing answers.
func (f *machinesFlags) show(cmd *cobra.Command, _ []string) error {
	err := f.showStatus(cmd)
	if f.check && err != nil && cli.CodeOf(err) != cli.ExitUsage {
		return cli.WithCode(cli.ExitFailed, err)
	}
	return err
}

// checked returns the error with which --check fails if no machine may fail now.
func (f *machinesFlags) checked(mayFail bool) error {
	if f.check && !mayFail {
		return cli.Failedf("no machine may fail now")
	}
	return nil
}

func (f *machinesFlags) showStatus(cmd *cobra.Command) error {
	switch flags := cmd.Flags(); {
	case flags.Changed("report"):
		return f.writeReport(cmd)
	case flags.Changed("hosts"), len(f.Targets()) > 0 && !flags.Changed("redis"):
		return f.showBySSH(cmd)
	}
	c, closeAll, err := f.OpenUnchecked(connect.Read)
	if err != nil {
		return err
	}
	defer closeAll()
	if !store.Of(c).Sentinel.IsUsed() {
		return cli.Errorf(cli.ExitConfig, `add --hosts vm1,vm2,vm3, or run this as root on one of them; "kelpie doctor" checks any other Redis`,
			"the Redis at %s is not one of three machines", f.Address())
	}
	r, nodes := inspectWithNodes(cmd.Context(), c)
	if err := context.Cause(cmd.Context()); err != nil {
		return err
	}
	wantsNotices := hosts.IsOnHost() && hasNotify()
	text, plain := machinesText(r, nodes, wantsNotices), plainTokens(nodes)
	if len(plain) > 0 {
		text = cli.OneLine("These tokens still arrive in clear: "+strings.Join(plain, ", ")) + ". Their programs need https:// and KELPIE_CA.\n\n" + text
	}
	mayFail := r.Whole && lackOfNodes(r, nodes, wantsNotices) == ""
	err = cli.NewOutput(cmd, f.json).Result(machinesJSON{mayFail, r.Whole, r.Lacks, append([]health.Machine{}, r.Machines...), plain, unfinishedLines()}, text)
	if hosts.IsOnHost() {
		f.warnOfHosts(cmd, new(hosts.Operator), plan.Hosts{{}})
	}
	return cmp.Or(err, f.checked(mayFail))
}

// unfinishedLines returns the command lines that continue the unfinished commands which are noted on this host.
func unfinishedLines() (lines []string) {
	paths, _ := filepath.Glob(filepath.Join(scripts.StateDir, scripts.UnfinishedPrefix+"*")) // the pattern is valid
	for _, path := range paths {
		note, _ := os.ReadFile(path) // the command may just have ended
		for _, u := range plan.ParseUnfinished(string(note)) {
			lines = append(lines, u.Line)
		}
	}
	return lines
}

// inspectWithNodes reads the state of the three machines and the list of nodes concurrently. The list comes from
// the master, and is nil if no master answers within 2 seconds, so that the status also works while Redis is down.
func inspectWithNodes(ctx context.Context, c *queue.Client) (*sentinel.Reserve, []overview.Node) {
	const patience = 2 * time.Second
	inspected := make(chan *sentinel.Reserve, 1)
	go func() { inspected <- store.Of(c).Reserve(ctx) }()
	limited, cancel := context.WithTimeout(sentinel.Unconfirmed(ctx), patience)
	defer cancel()
	nodes, err := overview.ReadNodes(limited, c)
	if err != nil {
		return <-inspected, nil
	}
	return overview.WithNodes(<-inspected, nodes), append([]overview.Node{}, nodes...)
}

// plainTokens returns the names of the tokens that still arrive without TLS at some node.
func plainTokens(nodes []overview.Node) (plain []string) {
	for _, n := range nodes {
		plain = append(plain, n.PlainTokens...)
	}
	slices.Sort(plain)
	return slices.Compact(plain)
}

func machinesText(r *sentinel.Reserve, nodes []overview.Node, wantsNotices bool) string {
	var text strings.Builder
	if r.Machines == nil {
		fmt.Fprintln(&text, cli.OneLine(r.Summary()))
	} else {
		writeMachines(&text, r.Machines)
	}
	return text.String() + verdictOn(r, nodes, wantsNotices)
}

// verdictOn returns the end of the status: first the troubles that belong to no single machine, and then the line
// that says whether a machine may fail now.
func verdictOn(r *sentinel.Reserve, nodes []overview.Node, wantsNotices bool) string {
	var text strings.Builder
	for _, lack := range r.OtherLacks() {
		fmt.Fprintf(&text, "\n! %s\n", cli.OneLine(lack))
	}
	const no = "No further machine may fail now."
	switch {
	case r.Machines != nil && !slices.ContainsFunc(r.Machines, func(m health.Machine) bool { return m.Redis == "master" }):
		return text.String() + "\nNo master serves, so no job runs. " + no
	case !r.Whole:
		return text.String() + "\n" + no
	case nodes == nil:
		return text.String() + "\nThe nodes could not be read in time, so it is unknown whether a machine may fail now."
	}
	if lack := lackOfNodes(r, nodes, wantsNotices); lack != "" {
		return text.String() + "\n" + lack + " " + no
	}
	return text.String() + "\nAny one machine may fail now."
}

// lackOfNodes returns a sentence that says why the nodes are not ready for the loss of a machine, or "".
// wantsNotices says that this machine has the setting notify.
func lackOfNodes(r *sentinel.Reserve, nodes []overview.Node, wantsNotices bool) string {
	failing := slices.IndexFunc(r.Machines, func(m health.Machine) bool { return m.Has(health.NodeFails) })
	delivers := func(n overview.Node) bool { return n.State == overview.Running && notices.Delivers(n.NodeInfo) }
	switch {
	case failing >= 0:
		return "The node of " + cli.OneLine(r.Machines[failing].Name) + " fails."
	case !overview.SurvivesLossOfNode(nodes):
		return "Nodes work on fewer than two hosts."
	case !overview.SurvivesLossOfNode(slices.DeleteFunc(slices.Clone(nodes), overview.Node.IsGuest)):
		return "Apart from the nodes in your own programs, nodes work on fewer than two hosts."
	case wantsNotices && !slices.ContainsFunc(nodes, delivers):
		return `No node delivers notifications, although notify is set; "kelpie doctor" says more.`
	}
	return ""
}

func writeMachines(text *strings.Builder, machines []health.Machine) {
	w := tabwriter.NewWriter(text, 2, 0, 2, ' ', 0)
	fmt.Fprintln(w, "MACHINE\tADDRESS\tREDIS\tSENTINEL\tNODE\tDISK\tCLOCK\tTROUBLE")
	for _, m := range machines {
		causes := strings.Join(slices.Compact(cli.Map(m.Troubles, func(t health.Trouble) string { return string(t.Cause) })), ", ")
		cells := []string{m.Name, m.Address, m.Redis, m.Sentinel, m.Node, m.DiskText(), m.ClockText(), cmp.Or(causes, "-")}
		fmt.Fprintln(w, strings.Join(cli.Map(cells, cli.OneLine), "\t"))
	}
	_ = w.Flush()      // into memory
	isAdvised := false // one command restarts all machines with an old program, so that advice is printed once
	for _, m := range machines {
		for _, t := range m.Troubles {
			mark := "!"
			if t.Level == health.Warning {
				mark = "warning:"
			}
			fmt.Fprintf(text, "\n%s %s\n", mark, cli.OneLine(m.Describe(t)))
			if t.Cause != health.OldProgram || !isAdvised {
				fmt.Fprintf(text, "  > %s\n", cli.OneLine(t.Advice))
			}
			isAdvised = isAdvised || t.Cause == health.OldProgram
			if t.Command != "" {
				fmt.Fprintf(text, "  on %s: %s\n", cli.OneLine(t.On), cli.OneLine(t.Command))
			}
		}
	}
}
