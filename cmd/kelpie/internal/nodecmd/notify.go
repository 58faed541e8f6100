package nodecmd

import (
	"slices"

	"github.com/spf13/pflag"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/cli"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/config"
	notices "github.com/kelpiehq/kelpie/internal/ops/notifier"
)

// A node can tell people about problems. --notify names a URL that receives a message, or a kind of job that gets
// the message as its payload. --notify-alive names the URL of an outside monitor. Such a URL is a secret, so these
// flags need their own type, which keeps the URL out of the help and of "kelpie config print".

// notifyFlag is the value of --notify or --notify-alive. String returns the name of a kind, but hides a URL.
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

// notifyWarnings warns if --notify names a kind for which this node has no handler, because the kind may be
// misspelt. The warning is for "kelpie config check". A running node logs its own.
func (f *Flags) notifyWarnings(flags *pflag.FlagSet) []string {
	if t := notices.Target(f.Config.Notify); t == "" || t.IsURL() || slices.Contains(f.command.kinds(), t.Kind()) {
		return nil
	}
	return []string{cli.PlaceOf(flags.Lookup("notify")) + ": notify: its kind has no command here; another node or a pull worker must serve the queue " + notices.Queue}
}
