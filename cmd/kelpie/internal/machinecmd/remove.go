package machinecmd

import (
	"strings"

	"github.com/spf13/cobra"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/cli"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/machinecmd/plan"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/machinecmd/remote"
)

// "kelpie machines remove" uninstalls Kelpie from one host that runs only nodes, or from all hosts. plan.Remove
// decides the steps. The removal leaves the data and the backups in place, so the command ends by listing what is
// left on each host.

const removeHelp = `Take away a further node. Without HOST, take away the whole installation. It asks first.

The nodes finish their jobs. Then the package, the settings, the passwords and the tokens are deleted.
The data, the daily backups, your jobs' files in /var/lib/kelpie and Debian's Redis stay. If Redis
serves, it makes a last backup, which "kelpie machines restore" takes. The last lines say what is
left, and how to delete it. It refuses while a host has crontabs in /etc/kelpie-cron.

The JSON is {` + outcomeHelp + `, left: [{host, what}]}.`

type removeFlags struct{ operation }

func newRemove() *cobra.Command {
	var f removeFlags
	cmd := &cobra.Command{
		Use: "remove [HOST]", Short: "Take away a further node, or the whole installation",
		Long: removeHelp, Example: "  kelpie machines remove vm4\n  kelpie machines remove --dry-run",
		Args: oneHostAtMost, RunE: f.run(f.remove),
	}
	f.addFlags(cmd)
	return cmd
}

// oneHostAtMost accepts no argument, or one valid host name. It refuses an empty argument, as from an unset shell
// variable, because the command would then act on all hosts.
func oneHostAtMost(cmd *cobra.Command, args []string) error {
	if len(args) == 1 && !remote.IsName(args[0]) {
		return cli.Usagef("%s: %s is no name of a host", cmd.CommandPath(), cli.QuoteArg(args[0]))
	}
	return cli.MaxArgs(1)(cmd, args)
}

type leftover struct {
	Host string `json:"host"`
	What string `json:"what"`
}

func (f *removeFlags) remove(args []string) (_ string, _ any, err error) {
	if f.operator, f.all, err = f.Open(f.cmd); err != nil {
		return "", nil, err
	}
	name := strings.Join(args, "")
	if _, isListed := f.all.Named(name); name != "" && !isListed {
		f.all = append(f.all, plan.Host{Name: name})
	}
	if err := f.look(); err != nil {
		return "", nil, err
	}
	text, results, err := f.carryOut(plan.Remove(f.all, name))
	if err != nil || f.DryRun {
		return text, f.result(err), err
	}
	text = "Kelpie is removed."
	left := []leftover{}
	for _, r := range results {
		text += "\n\nLeft on " + r.Host + ":"
		for _, line := range r.Result {
			left = append(left, leftover{r.Host, line})
			text += "\n  - " + cli.OneLine(line)
		}
	}
	if name != "" {
		text += "\n\nTake " + name + " out of your list of hosts, or the next apply adds it again."
	}
	return text, struct {
		outcome
		Left []leftover `json:"left"`
	}{f.out, left}, nil
}
