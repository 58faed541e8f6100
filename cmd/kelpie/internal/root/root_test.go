package root

import (
	"slices"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/cli"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/config"
)

// A program that handles a job of a flow has these variables, and may run kelpie.
func TestTheVariablesOfAFlowSetNoFlag(t *testing.T) {
	t.Parallel()
	names, root := []string{"KELPIE_FLOW", "KELPIE_STEP", "KELPIE_INPUTS", "KELPIE_ADD"}, New()
	environ := cli.Map(names, func(name string) string { return name + "=x" })
	var visit func(cmd *cobra.Command)
	visit = func(cmd *cobra.Command) {
		cmd.Flags().VisitAll(func(f *pflag.Flag) {
			if slices.Contains(names, cli.EnvName(f.Name)) && f.Annotations[cli.CommandLineOnlyKey] == nil {
				t.Errorf("%s --%s reads %s; mark it with cli.CommandLineOnly", cmd.CommandPath(), f.Name, cli.EnvName(f.Name))
			}
		})
		if cmd.Name() == "node" {
			if warnings := config.EnvWarnings(root, cmd.Flags(), environ); len(warnings) > 0 {
				t.Errorf("%s warns: %q", cmd.CommandPath(), warnings)
			}
		}
		for _, below := range cmd.Commands() {
			visit(below)
		}
	}
	visit(root)
}
