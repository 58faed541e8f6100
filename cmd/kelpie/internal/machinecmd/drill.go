package machinecmd

import (
	"fmt"
	"strings"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/cli"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/machinecmd/drill"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/machinecmd/plan"
)

// "kelpie machines drill" lets operators test a failover on their own installation before a real failure does. Here
// are the command, its question to the operator, and the table of results. The steps on the hosts come from
// plan.NewDrill. Package drill runs test jobs between those steps, and decides on PASS or FAIL.

const drillHelp = `Show on your own machines that any one may fail. It runs jobs of its own in the queue kelpie-drill,
and lets each machine die in turn. Then it accounts for every job, prints the pauses and a verdict,
and cleans up. Running jobs of your application are interrupted, as in a real failure, and those with
one attempt become dead. So it asks first.

The Redis, the Sentinel and the node of a machine first freeze, as if its power had failed. Once work
goes on without them, they are killed and start again. The next machine follows when the reserve is
whole. If the drill is interrupted, a frozen machine comes back by itself after a minute.

The verdict is PASS if no accepted job is lost, and work pauses for under 30 s. The jobs of the dead
machine must run again within 45 s. Other jobs may run twice only if a pause was over 10 s, and never
after their completion was confirmed. After a FAIL the exit code is 1.

The jobs run on this computer. They reach the nodes through ssh, which must allow forwarding.

The JSON is {dry_run, warnings, steps, error, verdict, broken, accepted, lost, repeated, machines:
[{host, redis, interrupted, pause_ms, recovery_ms, whole_ms}]}.`

type drillFlags struct{ operation }

func newDrill() *cobra.Command {
	var f drillFlags
	cmd := &cobra.Command{
		Use: "drill", Short: "Kill each machine in turn, and show that no job is lost",
		Long: drillHelp, Example: "  kelpie machines drill\n  kelpie machines drill --yes --json | jq .verdict",
		Args: noHostArgs, RunE: f.run(f.drill),
	}
	f.addFlags(cmd)
	return cmd
}

func (f *drillFlags) drill([]string) (string, any, error) {
	if err := f.look(); err != nil {
		return "", nil, err
	}
	token, line := drill.NewToken()
	steps, err := plan.NewDrill(f.all, line)
	if err != nil {
		return "", nil, unchanged(err)
	}
	if text, err := f.announce(steps.Plan()); err != nil || f.DryRun {
		return text, f.result(err), err
	}
	v, err := drill.Run(f.cmd.Context(), f.operator, steps, token)
	if v.Verdict == "" || f.cmd.Context().Err() != nil {
		return "", nil, err
	}
	if err != nil {
		f.out.Error = err.Error()
	} else if len(v.Broken) > 0 {
		err = cli.Errorf(cli.ExitFailed, `"kelpie machines" and "kelpie doctor" may show the cause; "kelpie machines --report FILE" collects the logs`, "the drill has failed")
	}
	return verdictText(v), struct {
		outcome
		drill.Verdict
	}{f.out, v}, err
}

func verdictText(v drill.Verdict) string {
	seconds := func(ms int64) string { return fmt.Sprintf("%.1f s", float64(ms)/1000) }
	var text strings.Builder
	w := tabwriter.NewWriter(&text, 2, 0, 2, ' ', 0)
	fmt.Fprintln(w, "\nMACHINE\tREDIS\tWORK PAUSED\tITS JOBS RAN AGAIN\tRESERVE WHOLE")
	for _, r := range v.Machines {
		again := "never"
		if r.RecoveryMS != nil {
			again = fmt.Sprintf("%d after %s", r.Interrupted, seconds(*r.RecoveryMS))
		}
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\tafter %s\n", r.Host, r.Redis, seconds(r.PauseMS), again, seconds(r.WholeMS))
	}
	_ = w.Flush() // into memory
	fmt.Fprintf(&text, "\n%d jobs were accepted, %d were lost, and %d started more than once.\n", v.Accepted, v.Lost, v.Repeated)
	if len(v.Broken) == 0 {
		return text.String() + "PASS: any one machine may fail."
	}
	return text.String() + "FAIL: " + strings.Join(cli.Map(v.Broken, cli.OneLine), "\nFAIL: ")
}
