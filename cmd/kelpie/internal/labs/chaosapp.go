package labs

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/kelpiehq/kelpie/chaos/app"
	"github.com/kelpiehq/kelpie/chaos/check"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/cli"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/databases"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/nodecmd"
	"github.com/kelpiehq/kelpie/queue/outbox"
)

// Kelpie delivers each job at least once, so a user's handlers must survive a second run, and ordinary tests rarely
// cause one. "kelpie chaos app" starts copies of the user's application, kills and freezes them, repeats jobs on
// purpose, and then runs the user's own check. Package app does the run. This file validates the flags and prints
// the report.
//
// With --upgrade-to there are two runs: one upgrades from the old release to the new one, and the other rolls back.

const chaosAppHelp = `Test whether the handlers of your own application survive a second run. The run starts its own
Redis and copies of your application, runs --load, breaks the copies, and runs --check.

The run does these faults until no job is left. Delayed jobs run too, after all others.

  kill     kill -9 of a copy that holds jobs
  stop     SIGTERM, as in a deploy
  freeze   SIGSTOP beyond the lease: the old attempt goes on beside the new one
  repeat   a job starts on two copies at once, and runs again when it saves or completes:
           the first 100 of each kind, then 1 in 10

Then --check looks at what the handlers have done. THE HANDLERS REALLY RUN, so give them a test
database and test accounts. A run needs a redis-server or valkey-server on the PATH.

With --upgrade-to, the copies are replaced by a second release during the load. A second run then
goes the other way, as a rollback does. A job that the remaining release cannot read counts as dead.
The load and the check run in both, and get the release at the start in KELPIE_RELEASE: old or new.

Commands run with "sh -c", and must use the addresses in KELPIE_REDIS or KELPIE_API. All get
KELPIE_CHAOS_DIR, a folder for their files. A copy gets KELPIE_GOSSIP, a free PORT and its
number in KELPIE_COPY. The load and the check get the PORT of copy 1, and all in KELPIE_PORTS.
They also get KELPIE_PREFIX. Your own KELPIE_ variables are removed.
Of --node-config the run ignores redis, outbox, notify, join and all addresses.

Exit code 0, PASS: no job was lost, the check exited with 0, and jobs died only by --allow-dead or
because a fault took their last attempt. So let the check look for missing work too. 1: FAIL.
3, UNKNOWN: the run proved nothing, a kind never ran, or the run could not start. Ctrl-C ends all
processes; exit 130. The folder of the run has the logs, and report.html and report.json with the
jobs that ran again. See docs/production/chaos.md.`

type chaosAppFlags struct {
	app.Options
	config string
	table  string // the name of the outbox table, from --node-config
	count  *int
	seeded *cli.Value[uint64]
	asJSON bool

	database *databases.Database // the database of --outbox; set only in the copy that runOnce makes
}

func newChaosApp() *cobra.Command {
	f := &chaosAppFlags{}
	cmd := &cobra.Command{
		Use: "app", Short: "Break your own application and check that its handlers survive", Long: chaosAppHelp,
		Example: `  kelpie chaos app --node './shop -redis "$KELPIE_REDIS" -gossip "$KELPIE_GOSSIP"' --load ./load.sh --check ./check.sh
  kelpie chaos app --worker 'python -m kelpie worker shop.jobs:app' --load 'python load.py' --check 'pytest after_chaos.py'
  kelpie chaos app --node './old/shop' --upgrade-to './new/shop' --load ./load.sh --check ./check.sh
  kelpie chaos app --node-config kelpie.yaml --load ./enqueue.sh --check ./check.sh --faults repeat`,
		Args: cli.ExactArgs(0, ""),
		RunE: cli.Run(f.run),
	}
	fs := cmd.Flags()
	fs.StringVar(&f.Node, "node", "", "`COMMAND` of a Go program that is a node")
	fs.StringVar(&f.Worker, "worker", "", "`COMMAND` of a pull worker; the run starts its nodes")
	fs.StringVar(&f.Deploy.Command, "upgrade-to", "", "`COMMAND` of the next release of --node or --worker")
	fs.StringVar(&f.config, "node-config", "", "`FILE` with the settings of nodes that run programs and webhooks, or serve --worker")
	fs.StringVar(&f.Load, "load", "", "`COMMAND` that enqueues jobs; it runs once, when all copies are ready")
	fs.StringVar(&f.Check, "check", "", "`COMMAND` that exits with 0 if the work of the jobs is right")
	fs.Var(cli.IntFlag(&f.count, cli.Between(1, 50)), "count", "number of copies (default 3)")
	fs.Var(cli.ListFlag(&f.Faults, "NAMES", "", parseFault), "faults", "faults to do (default "+strings.Join(app.Faults, ",")+")")
	// This cannot fail, because the flag exists.
	_ = cmd.RegisterFlagCompletionFunc("faults", cobra.FixedCompletions(app.Faults, cobra.ShellCompDirectiveNoFileComp))
	fs.Var(cli.ListFlag(&f.AllowDead, "KINDS", "", cli.ParseName("kind")), "allow-dead", "kinds whose jobs may die")
	fs.StringVar(&f.Outbox, "outbox", "", "`URL` of a test database whose outbox the nodes of the run relay; it may use $KELPIE_CHAOS_DIR")
	fs.Var(cli.PositiveFlag(&f.Settle, "10s"), "settle", "wait for delayed jobs that are due within this time; later ones run early")
	fs.Var(cli.PositiveFlag(&f.StartTimeout, "30s"), "start-timeout", "time for the copies to join")
	fs.Var(cli.PositiveFlag(&f.Timeout, "5m"), "timeout", "time for each of the load, the jobs after it, and the check")
	f.seeded = cli.ValueFlag(&f.Seed, "S", "", parseSeed)
	fs.Var(f.seeded, "seed", "seed of the faults (default: a random one, which is printed)")
	fs.StringVar(&f.Dir, "report", "", "`FOLDER` of the logs and the report (default chaos-app-<seed>)")
	cli.JSONFlag(cmd, &f.asJSON, "report.json")
	// These flags ignore environment variables, because those are meant for other commands. In particular,
	// KELPIE_OUTBOX may name the production database.
	cli.CommandLineOnly(cmd, "node", "worker", "upgrade-to", "node-config", "load", "check", "count", "outbox", "timeout")
	return cmd
}

func parseFault(name string) (string, error) {
	if !slices.Contains(app.Faults, name) {
		return "", errors.New("must be " + cli.JoinWords(app.Faults, "or"))
	}
	return name, nil
}

// complete checks the flags, and fills in the other options.
func (f *chaosAppFlags) complete(cmd *cobra.Command) (err error) {
	switch {
	case f.Node+f.Worker+f.config == "":
		return cli.Usagef("the application is missing: give --node, --worker or --node-config")
	case f.Node != "" && f.Worker+f.config != "":
		return cli.Usagef("--node cannot be given together with --worker or --node-config")
	case f.Deploy.Command != "" && f.Node+f.Worker == "":
		return cli.Usagef("--upgrade-to needs the present release in --node or --worker")
	case f.Load == "" || f.Check == "":
		return cli.Usagef("--load and --check are required: one enqueues jobs, the other looks at their work")
	}
	if !f.seeded.Given {
		f.Seed = rand.Uint64N(1 << 32) // short enough to type
	}
	if len(f.Faults) == 0 {
		f.Faults = app.Faults
	}
	f.Count, f.Dir = cmp.Or(orZero(f.count), 3), cmp.Or(f.Dir, fmt.Sprintf("chaos-app-%d", f.Seed))
	f.Command = repeatCommand("kelpie chaos app", f.Seed, cmd.Flags())
	if f.Outbox != "" { // the URL may contain a password
		f.Command = strings.Replace(f.Command, "--outbox "+cli.ShellQuote(f.Outbox), "--outbox ...", 1)
	}
	if f.Kelpie, err = os.Executable(); err != nil {
		return cli.Failedf("path of this program: %w", err)
	}
	if f.config == "" {
		return nil
	}
	file, err := nodecmd.Isolate(f.config)
	f.table = file.Table
	if f.Config, f.Prefix, f.Programs = file.Text, file.Prefix, file.Programs; err == nil && len(file.Ignored) > 0 {
		f.Tell(fmt.Sprintf("the run ignores %s in %s", cli.JoinWords(file.Ignored, "and"), f.config))
	}
	return err
}

// completeOutbox expands $KELPIE_CHAOS_DIR in the URL of --outbox, and checks the URL. The database itself need not
// exist until the command of --load has ended.
func (f *chaosAppFlags) completeOutbox() error {
	dir, err := filepath.Abs(filepath.Join(f.Dir, app.FilesDir))
	if err != nil {
		return err
	}
	dir = (&url.URL{Path: dir}).EscapedPath()
	f.Outbox = strings.NewReplacer("$KELPIE_CHAOS_DIR", dir, "${KELPIE_CHAOS_DIR}", dir).Replace(f.Outbox)
	if f.database, err = databases.Open(f.Outbox); err != nil {
		return err
	}
	f.ReadOutbox = func(ctx context.Context) (outbox.Status, error) {
		return outbox.Table{Dialect: f.database.Dialect, Name: f.table}.Status(ctx, f.database.DB)
	}
	return nil
}

// runOnce does one run. It works on a copy of the flags, because the URL of the outbox may depend on the folder of
// the run, and a rollback run has another folder.
func (f *chaosAppFlags) runOnce(ctx context.Context) (*app.Report, error) {
	one := *f
	if one.Outbox != "" {
		if err := one.completeOutbox(); err != nil {
			return nil, cli.Usagef("--outbox: %v", err)
		}
		defer one.database.DB.Close()
	}
	return app.Run(ctx, one.Options)
}

// runRollback does the run from the new release to the old one, and adds it to the report of the upgrade.
func (f *chaosAppFlags) runRollback(ctx context.Context, upgrade *app.Report) error {
	back := *f
	back.Dir, back.Deploy = filepath.Join(f.Dir, app.RollbackDir), app.Deploy{Command: f.Node + f.Worker, IsRollback: true}
	if f.Node != "" {
		back.Node = f.Deploy.Command
	} else {
		back.Worker = f.Deploy.Command
	}
	f.Tell("the rollback begins")
	r, err := back.runOnce(ctx)
	if r == nil {
		r, err = &app.Report{Verdict: check.Unknown, Why: []string{err.Error()}}, nil
	}
	return errors.Join(err, upgrade.AddRollback(f.Dir, r))
}

func (f *chaosAppFlags) run(cmd *cobra.Command, _ []string) error {
	f.Tell = newChaosProgress(cmd.ErrOrStderr()).tell
	if err := f.complete(cmd); err != nil {
		return err
	}
	r, err := f.runOnce(cmd.Context())
	if r != nil && err == nil && f.Deploy.Command != "" && cmd.Context().Err() == nil {
		err = f.runRollback(cmd.Context(), r)
	}
	if r == nil {
		return explainChaos(err)
	}
	out := cli.NewOutput(cmd, f.asJSON)
	out.Strict = true
	if f.asJSON {
		_ = out.Print(string(r.JSON())) // Flush returns the error
	} else {
		r.Text(out.W)
	}
	return errors.Join(out.Flush(), verdictError(cmd, f.Dir, r.Verdict, r.Why), err)
}
