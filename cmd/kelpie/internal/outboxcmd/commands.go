package outboxcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/cli"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/config"
	"github.com/kelpiehq/kelpie/queue/outbox"
)

// An outbox is a table in an application's database whose committed rows become jobs. Its owner needs two commands
// for it. "kelpie outbox schema" prints the SQL that creates the table, because Kelpie never changes a user's
// schema itself. "kelpie outbox status" shows how many rows are waiting, and why bad rows cannot become jobs. It
// asks the database directly, so it also works while Redis and all nodes are down.

// New returns "kelpie outbox".
func New() *cobra.Command {
	return cli.Group(&cobra.Command{
		Use:   "outbox",
		Short: "Write the table of an outbox, or show its rows",
		Long: `An outbox is a table in the database of an application. The application adds a job with an
INSERT in its own transaction, and "kelpie node --outbox URL" moves the committed rows to Redis.
So a job exists only if its transaction commits. See docs/guides/outbox.md.

These commands need no Redis.`,
		Example: `  kelpie outbox schema postgres | psql shop
  kelpie node --outbox postgres://relay@db/shop
  kelpie outbox status --outbox postgres://relay@db/shop`,
	}, newSchema(), newStatus())
}

// command holds the flags of a subcommand of "kelpie outbox".
type command struct {
	Settings
	file string
	json bool
}

// fromFile reads the named settings from the configuration file of this machine's node, so that the user need not
// repeat them as flags. unreadable is the path of the file if this user may not read it.
func (c *command) fromFile(cmd *cobra.Command, flags ...string) (unreadable string, err error) {
	trial := &cobra.Command{}
	new(Settings).addPlaceFlags(trial)
	return config.ReadSettings(cmd.Flags(), trial.Flags(), c.file, flags...)
}

var dialects = []string{"postgres", "mysql", "mariadb", "sqlite"}

func newSchema() *cobra.Command {
	var c command
	cmd := &cobra.Command{
		Use:   "schema DIALECT",
		Short: "Print the SQL that creates the table of an outbox",
		Long: `Print the SQL that creates the table of an outbox, for postgres, mysql, mariadb or sqlite.
Run it yourself, or add it to the migrations of your application: Kelpie creates no table.
It changes nothing if the table exists.`,
		Example: `  kelpie outbox schema postgres | psql shop
  kelpie outbox schema mysql | mysql shop
  kelpie outbox schema sqlite --outbox-table jobs_outbox > migrations/0042_outbox.sql`,
		Args:      cli.ExactArgs(1, "the dialect ("+cli.JoinWords(dialects, "or")+")"),
		ValidArgs: dialects,
		RunE:      cli.Run(c.schema),
	}
	c.addTableFlag(cmd)
	config.AddFlag(cmd, &c.file)
	return cmd
}

func (c *command) schema(cmd *cobra.Command, args []string) error {
	name := cmp.Or(map[string]string{"postgresql": "postgres", "mariadb": "mysql"}[args[0]], args[0])
	if !slices.Contains(dialects, name) {
		return cli.Usagef("dialect %s: must be %s", cli.QuoteArg(name), cli.JoinWords(dialects, "or"))
	}
	if _, err := c.fromFile(cmd, "outbox-table"); err != nil {
		return err
	}
	text, err := outbox.Table{Dialect: outbox.Dialect(name), Name: c.table}.Schema()
	if err != nil {
		return err
	}
	return cli.NewOutput(cmd, false).PrintAll(strings.TrimSpace(text) + "\n")
}

func newStatus() *cobra.Command {
	var c command
	cmd := &cobra.Command{
		Use:   "status",
		Short: "Show the pending and the bad rows of outboxes",
		Long: `Show how many rows wait for a relay, how long the oldest has waited, and the errors of the
first bad rows. A bad row makes no job: correct it and set its error to NULL, or delete it.
A bad row of a strict group holds back the later rows of that group, which count as pending.
Rows for a full queue or with a reserved id stay pending too; "kelpie top" says so.

The databases are those of --outbox, else of KELPIE_OUTBOX, else of the configuration file.

The exit code is 0 also with pending or bad rows. It is 69 if a database is not reachable, 77
if it refuses the login or a right, 1 if the table cannot be read, and 78 without any outbox
or if the server does not know a parameter of the URL.

The JSON is {pending, oldest_ms, bad, errors: [{seq, error, outbox}]}, over all outboxes.
With held rows it also has held and held_ms, and oldest_ms leaves them out. It has warnings if a
setting of a database can hide or change rows. It is missing if one of them cannot be read.`,
		Example: `  kelpie outbox status
  kelpie outbox status --outbox sqlite:///var/lib/shop/shop.db
  kelpie outbox status --json | jq -e '.bad == 0 and .oldest_ms < 60000'`,
		Args: cli.ExactArgs(0, ""),
		RunE: cli.Run(c.status),
	}
	c.addPlaceFlags(cmd)
	config.AddFlag(cmd, &c.file)
	cli.JSONFlag(cmd, &c.json, "a JSON object")
	return cmd
}

// statusView is the JSON of "kelpie outbox status".
type statusView struct {
	Pending  int64    `json:"pending"`
	OldestMS int64    `json:"oldest_ms"`
	Bad      int64    `json:"bad"`
	Errors   []badRow `json:"errors"`

	Held     int64    `json:"held,omitempty"`
	HeldMS   int64    `json:"held_ms,omitempty"`
	Warnings []string `json:"warnings,omitempty"`
}

func (v *statusView) add(name string, s outbox.Status) {
	v.Pending, v.OldestMS, v.Bad = v.Pending+s.Pending, max(v.OldestMS, s.OldestMS), v.Bad+s.Bad
	v.Held, v.HeldMS = v.Held+s.Held, max(v.HeldMS, s.HeldMS)
	for _, e := range s.Errors {
		v.Errors = append(v.Errors, badRow{e.Seq, e.Error, name})
	}
	for _, warning := range s.Warnings {
		v.Warnings = append(v.Warnings, "outbox "+name+": "+warning)
	}
}

type badRow struct {
	Seq    int64  `json:"seq"`
	Error  string `json:"error"`
	Outbox string `json:"outbox"`
}

func (c *command) status(cmd *cobra.Command, _ []string) error {
	unreadable, err := c.fromFile(cmd, "outbox", "outbox-table")
	switch {
	case err != nil:
		return err
	case len(c.urls.urls) == 0 && unreadable != "":
		return cli.Errorf(cli.ExitConfig, "sudo, or --outbox URL", "%s: permission denied; this file names the outboxes of this machine", unreadable)
	case len(c.urls.urls) == 0:
		return cli.Errorf(cli.ExitConfig, "name its database in --outbox, KELPIE_OUTBOX or the configuration file", "there is no outbox")
	}
	boxes, closeAll, err := c.Open()
	if err != nil {
		return err
	}
	defer closeAll()
	total := statusView{Errors: []badRow{}}
	var rows [][]string
	var failed []error
	for _, o := range boxes {
		s, err := o.status(cmd.Context())
		if err != nil {
			failed = append(failed, err)
			continue
		}
		total.add(o.Name, s)
		oldest := ""
		if s.Pending > 0 {
			oldest = cli.FormatDuration(time.Duration(max(s.OldestMS, s.HeldMS)) * time.Millisecond)
		}
		rows = append(rows, []string{o.Name, cli.FormatCount(s.Pending), oldest, cli.FormatCount(s.Bad)})
	}
	for _, warning := range total.Warnings {
		fmt.Fprintln(cmd.ErrOrStderr(), "warning:", warning)
	}
	switch err := errors.Join(failed...); { // the joined error has the exit code and the hint of the first error
	case !c.json:
		return cmp.Or(printStatus(cmd, rows, total), err)
	case err != nil:
		return err
	}
	return cli.NewOutput(cmd, true).PrintJSON(total)
}

// statusTimeout leaves time to count millions of rows.
const statusTimeout = time.Minute

func (o Outbox) status(ctx context.Context) (outbox.Status, error) {
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	if err := o.Connect(ctx); err != nil {
		return outbox.Status{}, err
	}
	s, err := o.Table.Status(ctx, o.DB)
	if err != nil {
		err = o.Explain(err)
	}
	return s, err
}

// printStatus prints a table of the outboxes. If they have bad rows, a second table lists the errors of those rows.
func printStatus(cmd *cobra.Command, rows [][]string, total statusView) error {
	out := cli.NewOutput(cmd, false)
	l := out.Listing("OUTBOX", "PENDING", "OLDEST", "BAD")
	for _, row := range rows {
		_ = l.Add(nil, row...) // End returns the errors
	}
	if err := l.End(nil, ""); err != nil || len(total.Errors) == 0 {
		return err
	}
	if total.Held > 0 {
		_ = out.Print("\nBad rows hold back " + cli.Plural(int(total.Held), "pending row", "pending rows") + " of their strict groups.\n")
	}
	_ = out.Print("\n")
	l = out.Listing("OUTBOX", "SEQ", "ERROR")
	for _, row := range total.Errors {
		_ = l.Add(nil, row.Outbox, strconv.FormatInt(row.Seq, 10), row.Error)
	}
	if more := total.Bad - int64(len(total.Errors)); more > 0 {
		defer fmt.Fprintf(cmd.ErrOrStderr(), "and %s more; the column error has the reason of each\n", cli.FormatCount(more))
	}
	return l.End(nil, "")
}
