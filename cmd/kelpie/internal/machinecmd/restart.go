package machinecmd

import (
	"github.com/spf13/cobra"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/cli"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/machinecmd/plan"
)

// "kelpie machines restart" restarts or reboots the hosts one at a time, for example after an update of Redis or of
// the kernel. The command first asks a machine which replicas and Sentinels are ready for a failover, because
// plan.Restart takes a machine that is not ready before the others.

const restartHelp = `Restart Redis, the Sentinel, the keeper and the node on all hosts, or on one. Do that after you
have updated Redis, or edited settings by hand. With --reboot it reboots the hosts, as after a new kernel.

The hosts take turns, and the master is last. Each node first finishes its jobs, however long they
may take. Work pauses for a few seconds when the master stops. A machine stops only while the other
two can do without it, and the next follows when it is ready again. The command stops if a restarted
node keeps crashing, or fails every job of a kind that others complete. If you interrupt it, a node that
is finishing its jobs still restarts. The lines of "kelpie cron" go on during a restart. A reboot ends
them, so it asks if some run. Before a reboot, the nodes in your own programs on that host finish their
jobs too. The planned absence of a machine raises no alert for 15 minutes.

A repeat within an hour leaves out the hosts that an interrupted run has done, unless their packages
or the files in /etc/kelpie or /etc/systemd have changed.

The JSON is {` + outcomeHelp + `}.`

type restartFlags struct {
	operation
	plan.Restart
}

func newRestart() *cobra.Command {
	var f restartFlags
	cmd := &cobra.Command{
		Use: "restart [HOST]", Short: "Restart or reboot the machines in turn, without interrupting a job",
		Long: restartHelp, Example: "  kelpie machines restart\n  kelpie machines restart vm2 --reboot",
		Args: oneHostAtMost, RunE: f.run(f.restart),
	}
	f.addFlags(cmd)
	cmd.Flags().BoolVar(&f.Reboots, "reboot", false, "reboot each host")
	cmd.Flags().BoolVar(&f.IgnoreFailing, "ignore-failing", false, "go on although a restarted node fails or crashes")
	cli.CommandLineOnly(cmd, "reboot", "ignore-failing")
	return cmd
}

func (f *restartFlags) restart(args []string) (string, any, error) {
	const ofOneHost = "restart-host" // its own kind of note, so that it does not end the note of a restart of all hosts
	if len(args) > 0 {
		f.Only, f.kind = args[0], ofOneHost
	} else {
		f.alsoEnds = []string{ofOneHost}
	}
	if err := f.look(); err != nil {
		return "", nil, err
	}
	reserve, err := f.operator.Reserve(f.cmd.Context(), f.all[0].Name)
	if err != nil {
		return "", nil, unchanged(err)
	}
	text, _, err := f.carryOut(f.Plan(f.all, reserve))
	if err == nil && !f.DryRun {
		text = "Done."
	}
	return text, f.result(err), err
}
