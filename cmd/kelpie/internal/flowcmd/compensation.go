package flowcmd

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/cli"
	"github.com/kelpiehq/kelpie/internal/flows"
)

// warnOfStarted names the steps with "when: failed" that had started before a retry or a skip.
func (c call) warnOfStarted(steps []string) {
	for _, name := range steps {
		fmt.Fprintf(c.cmd.ErrOrStderr(), "warning: step %s (when: failed) has already started; the flow goes on, and does not undo what that step has done\n", name)
	}
}

// warnOfNeedless says how to give up the steps with "when: failed" whose failure was taken back.
func warnOfNeedless(cmd *cobra.Command, f *flows.Flow) {
	for _, s := range flows.NeedlessCompensations(f.Info) {
		state, advice := "has failed", commandFor("skip", f.ID, s.Name)+" gives it up"
		if s.State == flows.Running {
			ids := "JOB..."
			if page, _, _ := f.Jobs(cmd.Context(), s.Name, false, 0); s.Jobs == 1 && len(page) == 1 {
				ids = page[0].ID
			} else {
				advice += "; " + commandFor("jobs", f.ID, s.Name) + " lists its jobs"
			}
			state, advice = "still runs", fmt.Sprintf(`"kelpie jobs cancel -q %s %s" stops it, and then %s`, cli.ShellQuote(s.Queue), ids, advice)
		}
		fmt.Fprintf(cmd.ErrOrStderr(), "warning: step %s (when: failed) %s, but no step before it has a failed job now; %s\n", s.Name, state, cli.OneLine(advice))
	}
}
