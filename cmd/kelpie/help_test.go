package main

import (
	"regexp"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/root"
)

// Users type a default of one word as a value. Several words describe a default.
func TestEachDefaultInTheHelpCanBeTyped(t *testing.T) {
	oneWord, checked := regexp.MustCompile(`\(default:? ([^ )]+)\)`), 0
	var visit func(*cobra.Command)
	visit = func(cmd *cobra.Command) {
		cmd.Flags().VisitAll(func(f *pflag.Flag) {
			if m := oneWord.FindStringSubmatch(f.Usage); m != nil {
				checked++
				if err := f.Value.Set(m[1]); err != nil {
					t.Errorf("%s --%s %s: %v", cmd.CommandPath(), f.Name, m[1], err)
				}
			}
		})
		for _, below := range cmd.Commands() {
			visit(below)
		}
	}
	if visit(root.New()); checked == 0 {
		t.Error("no flag names a default")
	}
}
