// Package outboxcmd implements "kelpie outbox". An outbox is a table in an application's database, into which the
// application inserts jobs within its own transactions. A relay in a node then moves the committed rows to Redis.
//
// "kelpie outbox", "kelpie node", "kelpie dev" and "kelpie doctor" all need to find such tables. So this package
// also defines the flags that they share, opens the databases that the flags name, and turns the errors of a
// database into exit codes and hints.
package outboxcmd

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/cli"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/config"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/databases"
	"github.com/kelpiehq/kelpie/internal/ops/input"
	"github.com/kelpiehq/kelpie/queue/outbox"
)

// Settings say where the outboxes are, and how a node relays them.
type Settings struct {
	urls     urlsFlag
	table    string
	Poll     time.Duration // the pause between two reads of an empty outbox; 0 for the relay's default
	Replicas *int          // how many replicas must have a job before its row is deleted; nil means 0
}

// AddFlags adds the flags of a node.
func (s *Settings) AddFlags(cmd *cobra.Command) {
	s.addPlaceFlags(cmd)
	cmd.Flags().Var(cli.ValueFlag(&s.Poll, "DURATION", "50ms", parsePoll), "outbox-poll", "how often a relay looks for new rows while its outbox is empty")
	cmd.Flags().Var(cli.IntFlag(&s.Replicas, input.CheckReplicas), "outbox-replicas",
		"replicas of Redis that must have a job before the relay deletes its row (default 0)")
}

// AddDevFlags adds the flags of "kelpie dev". KELPIE_OUTBOX has no effect there: it may name the
// real database, whose rows would become jobs of a Redis that is deleted at the end.
func (s *Settings) AddDevFlags(cmd *cobra.Command) {
	cmd.Flags().Var(&s.urls, "outbox", "databases with an outbox table, whose rows become jobs, as for kelpie node; repeatable")
	s.addTableFlag(cmd)
	cli.CommandLineOnly(cmd, "outbox")
}

// addPlaceFlags adds --outbox and --outbox-table, which say where the outboxes are.
func (s *Settings) addPlaceFlags(cmd *cobra.Command) {
	cmd.Flags().Var(&s.urls, "outbox",
		"databases with an outbox table, whose rows become jobs: postgres://user:password@host/database, mysql://... or sqlite:///path; repeatable; better in KELPIE_OUTBOX")
	s.addTableFlag(cmd)
}

func (s *Settings) addTableFlag(cmd *cobra.Command) {
	s.table = outbox.DefaultTable
	cmd.Flags().Var(cli.ValueFlag(&s.table, "NAME", s.table, parseTable), "outbox-table", "name of the outbox table in each database, or SCHEMA.TABLE")
}

func parsePoll(s string) (time.Duration, error) {
	d, err := cli.ParseDuration(s)
	if err == nil && (d < time.Millisecond || d > time.Minute) {
		err = errors.New("must be 1ms to 1m")
	}
	return d, err
}

func parseTable(name string) (string, error) {
	if _, err := (outbox.Table{Dialect: outbox.Postgres, Name: name}).Schema(); err != nil || name == "" {
		return "", errors.New("must be TABLE or SCHEMA.TABLE, each of 1 to 63 letters, digits and _, with no digit first")
	}
	return name, nil
}

// urlsFlag is the value of --outbox. It is never printed, because a URL can contain a password.
type urlsFlag struct{ urls, names []string }

func (*urlsFlag) Type() string { return "URLS" }

func (*urlsFlag) String() string { return "" }

func (f *urlsFlag) Secret() string { return strings.Join(f.urls, ",") }

func (*urlsFlag) TakesPairs() bool { return false }

// nextURL finds a comma between two values. Other commas belong to a password or to a list of hosts.
var nextURL = regexp.MustCompile(`,\s*(?:[a-z][a-z0-9+]*://|file:|cred:)`)

// SplitURLs splits one value of --outbox into its URLs and references (file: or cred:).
func SplitURLs(s string) []string {
	if at := nextURL.FindStringIndex(s); at != nil {
		return append([]string{s[:at[0]]}, SplitURLs(s[at[0]+1:])...)
	}
	return []string{s}
}

func (f *urlsFlag) Set(s string) error {
	for _, url := range SplitURLs(s) {
		if _, err := config.ParseSecret(f.add)(url); err != nil {
			return err
		}
	}
	return nil
}

func (f *urlsFlag) add(url string) (string, error) {
	d, err := databases.Open(url)
	if err != nil {
		return "", err
	}
	_ = d.DB.Close() // it was opened only to check the URL, and has not connected
	if slices.Contains(f.names, d.Name) {
		return "", fmt.Errorf("%s is given twice", d.Name)
	}
	f.urls, f.names = append(f.urls, url), append(f.names, d.Name)
	return url, nil
}

// Outbox is an outbox table together with its database.
type Outbox struct {
	*databases.Database
	Table outbox.Table
}

// Open returns the outboxes without connecting to their databases. Call closeAll when they are no longer needed.
func (s *Settings) Open() (all []Outbox, closeAll func(), err error) {
	var opened []Outbox
	closeAll = func() {
		for _, o := range opened {
			_ = o.DB.Close()
		}
	}
	for _, url := range s.urls.urls {
		d, err := databases.Open(url)
		if err != nil { // the URL was checked before, so a file that it names must have changed
			closeAll()
			return nil, nil, cli.Errorf(cli.ExitConfig, "", "outbox: %w", err)
		}
		if s.table != outbox.DefaultTable { // another node may relay another table of this database
			d.Name += "#" + s.table
		}
		opened = append(opened, Outbox{d, outbox.Table{Dialect: d.Dialect, Name: s.table}})
	}
	return opened, closeAll, nil
}

// Connect checks that the database is reachable and accepts the login. Its error has an exit code and a hint.
func (o Outbox) Connect(ctx context.Context) error {
	err := o.DB.PingContext(ctx)
	switch parameter := databases.UnknownParameter(err); {
	case err == nil:
		return nil
	case parameter == "schema":
		return o.fault(cli.ExitConfig, "remove the parameter schema from the URL, and set outbox_table to SCHEMA.TABLE", err)
	case parameter != "":
		return o.fault(cli.ExitConfig, "remove the parameter "+parameter+" from the URL; docs/production/configuration.md lists those that work", err)
	case o.Dialect == outbox.SQLite:
		return o.fault(cli.ExitUnreachable, "the file must exist, and this user must be able to write to it and to its folder", err)
	case databases.IsRefused(err):
		return o.fault(cli.ExitRefused, "check user, password and database in the setting outbox", err)
	}
	return o.fault(cli.ExitUnreachable, "check that the server runs, and host, port, database and TLS in the setting outbox", err)
}

// Explain gives the error of a statement an exit code and a hint.
func (o Outbox) Explain(err error) error {
	if databases.IsRefused(err) {
		return o.fault(cli.ExitRefused, "the user needs the rights SELECT, UPDATE and DELETE on the table "+o.Table.Name, err)
	}
	if what, remedy, _ := strings.Cut(strings.TrimPrefix(err.Error(), "read table "+o.Table.Name+": "), ": "); strings.HasPrefix(what, "row-level security") {
		return o.fault(cli.ExitRefused, remedy, errors.New(what))
	}
	hint := fmt.Sprintf(`a relay needs the primary, and the table that "kelpie outbox schema %s" prints`, o.Dialect)
	return o.fault(cli.ExitFailed, hint, err)
}

func (o Outbox) fault(code int, hint string, err error) error {
	return cli.Errorf(code, hint, "outbox %s: %s", o.Name, strings.Join(strings.Fields(err.Error()), " ")) // pgx writes several lines
}
