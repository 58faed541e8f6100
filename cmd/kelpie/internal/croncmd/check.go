package croncmd

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/cli"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/croncmd/table"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/croncmd/unit"
	"github.com/kelpiehq/kelpie/internal/ops/view"
	"github.com/kelpiehq/kelpie/queue"
)

const checkHelp = `Show what the agent would make of crontabs: the schedule of each line, its next times, and warnings.
It runs nothing, and needs no node. Without PATH it reads the folders in /etc/kelpie-cron.

The exit code is 78 if a line or a file has a fault. Warnings do not change it.

The JSON is an array of {file, line, state, warnings[]}. state is runs, never, elsewhere, ignored, bad,
or cron for a line that is left to cron. The last two have fault. A line that can be read also has
name, schedule, user, cron, zone, command, input and next[].`

// checked is the JSON of a line.
type checked struct {
	File     string      `json:"file"`
	Line     int         `json:"line"` // 0 for the whole file
	State    table.State `json:"state"`
	Fault    string      `json:"fault,omitempty"`
	Warnings []string    `json:"warnings"`
	Name     string      `json:"name,omitempty"`
	Schedule string      `json:"schedule,omitempty"`
	User     string      `json:"user,omitempty"`
	Cron     string      `json:"cron,omitempty"`
	Zone     string      `json:"zone,omitempty"`
	Command  string      `json:"command,omitempty"`
	Input    string      `json:"input,omitempty"`
	Next     []time.Time `json:"next,omitempty"`
}

func newCheck() *cobra.Command {
	var f hostFlags
	var asJSON bool
	cmd := &cobra.Command{
		Use: "check [PATH...]", Short: "Show the names, next times and faults of the lines of crontabs", Long: checkHelp,
		Example: "  kelpie cron check /etc/cron.d/shop\n  kelpie cron check --name db1 cron.d/ --json",
		RunE: cli.Run(func(cmd *cobra.Command, paths []string) error {
			if len(paths) == 0 {
				paths = unit.Folders
			}
			h, err := f.host(paths)
			if err != nil {
				return err
			}
			h.OnlyTest = true
			look, _ := h.Look()
			return printLines(cli.NewOutput(cmd, asJSON), h.Name, h.Lines(look))
		}),
	}
	f.add(cmd, "judge the option on for this host")
	cli.JSONFlag(cmd, &asJSON, "a JSON array")
	return cmd
}

func printLines(out *cli.Output, host string, lines []table.Line) error {
	all := []checked{}
	var texts []string
	runs, faults := 0, 0
	for i, l := range lines {
		if i == 0 || l.File != lines[i-1].File {
			texts = append(texts, l.File)
		}
		c := checkedOf(l)
		all, texts = append(all, c), append(texts, describe(l, c.Next)...)
		if l.IsFault() {
			faults++
		} else if l.State == table.Runs {
			runs++
		}
	}
	texts = append(texts, fmt.Sprintf("%s for %s.", cli.Plural(runs, "line", "lines"), host))
	if err := out.Result(all, strings.Join(cli.Map(texts, view.Printable), "\n")); err != nil || faults == 0 {
		return err
	}
	return cli.Errorf(cli.ExitConfig, "", "the crontabs have %s", cli.Plural(faults, "fault", "faults"))
}

func checkedOf(l table.Line) checked {
	c := checked{File: l.File, Line: l.Number, State: l.State, Fault: l.Fault, Warnings: append([]string{}, l.Warnings...)}
	if l.State == table.Bad || l.State == table.Ignored {
		return c
	}
	c.Name, c.User, c.Cron, c.Zone, c.Command, c.Input = l.Name, l.User, l.Cron, l.Zone, l.Command, l.Input
	if l.State == table.Runs {
		c.Schedule = l.Schedule
		c.Next, _ = queue.Schedule{Cron: l.Cron, Zone: l.Zone}.Next(time.Now(), 3) // it was checked
	}
	return c
}

func describe(l table.Line, next []time.Time) []string {
	const indent = "        "
	first := fmt.Sprintf("%6d  ", l.Number)
	if l.Number == 0 {
		first = indent
	}
	var texts []string
	switch l.State {
	case table.Ignored:
		return []string{first + "ignored: " + l.Warnings[0]}
	case table.Bad, table.LeftToCron:
		return []string{first + "fault: " + l.Fault}
	case table.Elsewhere:
		texts = []string{first + l.Name + ": not on this host, but on " + strings.Join(l.On, ",")}
	case table.Never:
		texts = []string{first + l.Name + ": never fires, so it gets no schedule"}
	default:
		first += l.Schedule + ", as " + cmp.Or(l.User, "the user of the agent")
		if l.OnAny {
			first += ", once on any host"
		}
		times := cli.Map(next, func(t time.Time) string { return t.Format("Mon 2 Jan 15:04") })
		texts = []string{first, indent + "next: " + strings.Join(times, ", ") + " in " + l.Zone}
	}
	for _, warning := range l.Warnings {
		texts = append(texts, indent+"warning: "+warning)
	}
	return texts
}
