package jobs

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/cli"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/connect"
	"github.com/kelpiehq/kelpie/internal/ops/admin"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/queue"
)

// Flags such as --kind, --error and --since must select the same jobs in "kelpie jobs list" as in "kelpie jobs
// remove", so that an operator can look at jobs before changing them. All these commands therefore get their flags
// from the type filter. It generates most of them from admin.Fields, and converts their values into a queue.Filter.

// filter holds the flags that select jobs: one flag for each of admin.Fields, the search flags --payload and
// --meta, and --limit.
type filter struct {
	values  map[string]pflag.Value
	payload string
	meta    []string
	limit   *int
}

func (f *filter) flags(cmd *cobra.Command) {
	f.values = map[string]pflag.Value{}
	for _, field := range admin.Fields {
		parse := func(s string) (string, error) { return s, field.Check(s) }
		var v pflag.Value = cli.ValueFlag(new(string), field.Arg, "", parse)
		if field.List {
			v = cli.ListFlag(new([]string), field.Arg, "", parse)
		}
		f.values[field.Name] = v
		cmd.Flags().VarP(v, field.Name, map[string]string{"kind": "k"}[field.Name], field.Help)
	}
	f.searchFlags(cmd)
	cmd.Flags().Var(cli.IntFlag(&f.limit, checkLimit), "limit", "at most N jobs (default: no limit)")
}

func checkLimit(n int64) error {
	if n < 1 {
		return errors.New("must be a whole number, 1 or more")
	}
	return nil
}

// selection returns the values of the flags. It is empty for a command that has no filter flags.
func (f *filter) selection() admin.Selection {
	if f.values == nil {
		return admin.Selection{}
	}
	s := admin.Select(func(name string) string { return f.values[name].String() })
	s.Payload, s.Meta = f.payload, f.meta
	return s
}

// given reports whether the command line has a filter.
func (f *filter) given(cmd *cobra.Command) bool {
	return f.selection().Searches() || slices.ContainsFunc(admin.Fields, func(field admin.Field) bool { return cmd.Flags().Changed(field.Name) })
}

// check refuses a --since that is not before --until. It can compare two ages, such as 2h and 1h, or two absolute
// times. An age and a time need the clock of Redis, so resolve compares those.
func (f *filter) check(*cobra.Command, []string) error {
	if s := f.selection(); admin.IsAge(s.Since) == admin.IsAge(s.Until) {
		return f.order(s.Filter(time.Now(), nil))
	}
	return nil
}

func (f *filter) order(q queue.Filter) error {
	if s := f.selection(); s.Since != "" && s.Until != "" && !q.Since.Before(q.Until) {
		return cli.Usagef("--since %s: must be before --until %s", s.Since, s.Until)
	}
	return nil
}

// resolve converts the flags into a queue.Filter. An age such as "--since 2h" counts back from the current time of
// Redis.
func (f *filter) resolve(ctx context.Context, s *connect.Connection, c *queue.Client) (queue.Filter, error) {
	q, err := f.selection().Resolve(ctx, store.Of(c))
	if err != nil {
		return q, s.Explain(err)
	}
	if f.limit != nil {
		q.Limit = *f.limit
	}
	return q, f.order(q)
}
