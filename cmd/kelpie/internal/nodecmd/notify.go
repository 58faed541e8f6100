package nodecmd

import (
	"slices"

	"github.com/spf13/pflag"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/cli"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/config"
	notices "github.com/kelpiehq/kelpie/internal/ops/notifier"
)

// notifyFlag is the flag --notify or --notify-alive. It shows a kind, but no URL.
type notifyFlag struct {
	target  *string
	accepts string // for the help
	check   func(notices.Target) error
}

func (f notifyFlag) Type() string { return f.accepts }

func (f notifyFlag) Secret() string { return *f.target }

func (f notifyFlag) String() string {
	if notices.Target(*f.target).IsURL() {
		return ""
	}
	return *f.target
}

func (f notifyFlag) Set(s string) error {
	target, err := config.ParseSecret(func(s string) (string, error) { return s, f.check(notices.Target(s)) })(s)
	if err == nil {
		*f.target = target
	}
	return err
}

// notifyWarnings finds a kind without a program, which may be misspelt. The node logs that itself.
func (f *Flags) notifyWarnings(flags *pflag.FlagSet) []string {
	if t := notices.Target(f.Config.Notify); t == "" || t.IsURL() || slices.Contains(f.command.kinds(), t.Kind()) {
		return nil
	}
	return []string{cli.PlaceOf(flags.Lookup("notify")) + ": notify: its kind has no command here; another node or a pull worker must serve the queue " + notices.Queue}
}
