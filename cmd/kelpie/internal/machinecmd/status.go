// Package machinecmd has "kelpie machines".
package machinecmd

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/cli"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/connect"
	"github.com/kelpiehq/kelpie/internal/machine"
	"github.com/kelpiehq/kelpie/internal/machine/health"
	"github.com/kelpiehq/kelpie/internal/overview"
	"github.com/kelpiehq/kelpie/internal/sentinel"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/queue"
)

const machinesHelp = `Show each of the three machines: the role of its Redis, its Sentinel, its node, its disk and its
clock. Then come the troubles, each with its cause and a command for root. The last line says
whether a machine may fail now.

On one of the machines it also works while Redis is down. Troubles do not change the exit code.

The JSON is {whole, lacks, machines}. A machine is {name, address, redis, sentinel, node, keeper,
disk: {size, free, needed, error}, clock_ms, troubles}. A trouble is {cause, level, text, advice,
command, on}. Its level is blocks (no machine may fail), problem or warning.`

type machinesFlags struct {
	connect.Connection
	json bool
}

// New returns the command "kelpie machines".
func New() *cobra.Command {
	var f machinesFlags
	cmd := &cobra.Command{
		Use:     "machines",
		Short:   "Show the three machines, and whether one may fail now",
		Long:    machinesHelp,
		Example: "  kelpie machines\n  kelpie machines --json | jq .whole",
		Args:    cli.KnownCommand,
		RunE:    cli.Run(f.show),
	}
	f.AddFlags(cmd)
	cli.JSONFlag(cmd, &f.json, "one JSON object")
	cmd.AddCommand(&cobra.Command{
		Use: "redis", Short: "Run a command of the script kelpie-redis", Hidden: true, DisableFlagParsing: true,
		RunE: cli.RunOwnSignals(func(cmd *cobra.Command, args []string) error {
			if code := machine.Run(cmd.Context(), args, store.Probes, cmd.OutOrStdout(), cmd.ErrOrStderr()); code != cli.ExitOK {
				return cli.Printed(cli.Errorf(code, "", "kelpie-redis has failed"))
			}
			return nil
		}),
	})
	return cmd
}

type machinesJSON struct {
	Whole    bool             `json:"whole"`
	Lacks    []string         `json:"lacks"`
	Machines []health.Machine `json:"machines"`
}

func (f *machinesFlags) show(cmd *cobra.Command, _ []string) error {
	c, closeAll, err := f.OpenUnchecked(connect.Read)
	if err != nil {
		return err
	}
	defer closeAll()
	if !c.Store().Sentinel.IsUsed() {
		return cli.Errorf(cli.ExitConfig, `run this as root on one of them, or give their address by --redis; "kelpie doctor" checks any other Redis`,
			"the Redis at %s is not one of three machines", f.Address())
	}
	r := inspectWithNodes(cmd.Context(), c)
	if err := context.Cause(cmd.Context()); err != nil {
		return err
	}
	return cli.NewOutput(cmd, f.json).Result(machinesJSON{r.Whole, r.Lacks, append([]health.Machine{}, r.Machines...)}, machinesText(r))
}

// inspectWithNodes leaves the state of the nodes unknown if no master answers soon.
func inspectWithNodes(ctx context.Context, c *queue.Client) *sentinel.Reserve {
	const patience = 2 * time.Second
	inspected := make(chan *sentinel.Reserve, 1)
	go func() { inspected <- c.Store().Reserve(ctx) }()
	limited, cancel := context.WithTimeout(sentinel.Unconfirmed(ctx), patience)
	defer cancel()
	nodes, err := overview.ReadNodes(limited, c)
	if err != nil {
		return <-inspected
	}
	return overview.WithNodes(<-inspected, nodes)
}

func machinesText(r *sentinel.Reserve) string {
	var text strings.Builder
	if r.Machines == nil {
		fmt.Fprintln(&text, cli.OneLine(r.Summary()))
	} else {
		writeMachines(&text, r.Machines)
	}
	for _, lack := range r.OtherLacks() {
		fmt.Fprintf(&text, "\n! %s\n", cli.OneLine(lack))
	}
	if r.Machines != nil && !slices.ContainsFunc(r.Machines, func(m health.Machine) bool { return m.Redis == "master" }) {
		return text.String() + "\nNo master serves, so no job runs. No further machine may fail now."
	}
	if r.Whole {
		return text.String() + "\nAny one machine may fail now."
	}
	return text.String() + "\nNo further machine may fail now."
}

func writeMachines(text *strings.Builder, machines []health.Machine) {
	w := tabwriter.NewWriter(text, 2, 0, 2, ' ', 0)
	fmt.Fprintln(w, "MACHINE\tADDRESS\tREDIS\tSENTINEL\tNODE\tDISK\tCLOCK\tTROUBLE")
	for _, m := range machines {
		causes := strings.Join(cli.Map(m.Troubles, func(t health.Trouble) string { return string(t.Cause) }), ", ")
		cells := []string{m.Name, m.Address, m.Redis, m.Sentinel, m.Node, m.DiskText(), m.ClockText(), cmp.Or(causes, "-")}
		fmt.Fprintln(w, strings.Join(cli.Map(cells, cli.OneLine), "\t"))
	}
	_ = w.Flush() // into memory
	for _, m := range machines {
		for _, t := range m.Troubles {
			mark := "!"
			if t.Level == health.Warning {
				mark = "warning:"
			}
			fmt.Fprintf(text, "\n%s %s\n  > %s\n", mark, cli.OneLine(m.Describe(t)), cli.OneLine(t.Advice))
			if t.Command != "" {
				fmt.Fprintf(text, "  on %s: %s\n", cli.OneLine(t.On), cli.OneLine(t.Command))
			}
		}
	}
}
