// Package croncmd implements "kelpie cron", the agent that runs a host's crontabs in place of cron. Each crontab
// entry becomes a schedule, so that Kelpie shows its runs and reports those that fail or are missing. The README in
// this folder describes the parts.
//
// This file is the process around the agent. It turns the flags into options, makes sure that only one agent uses a
// state folder, and handles signals: SIGTERM stops the agent, and SIGHUP reads the file of --env-file again.
package croncmd

import (
	"cmp"
	"context"
	"os"
	"os/signal"
	"path/filepath"
	"syscall"

	"github.com/rs/zerolog"
	"github.com/spf13/cobra"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/cli"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/croncmd/agent"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/croncmd/files"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/croncmd/program"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/croncmd/statedir"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/croncmd/table"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/croncmd/unit"
	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/rules/cronqueue"
)

const help = `Run the lines of crontabs. Each line becomes a schedule, so Kelpie shows its runs and their output,
and reports a run that fails or is missing. PATH is a file or a folder. Changes apply within 10 s.
While no node answers, the agent starts the lines by itself, and reports their runs afterwards.

On a machine with the package, the unit kelpie-cron runs this command for the folders in
/etc/kelpie-cron. "kelpie machines apply --cron" turns it on. docs/migrate/crontab.md has the details.

A line of a file in a folder cron.d names its user. A file in a folder crontabs runs as the user after
whom it is named. Any other file runs as the user of this command, with its environment.

Lines with @reboot need --boot-file. The system creates that file at each boot, and the agent starts
these lines if it can delete the file. So a restart of the agent starts none of them.

A comment gives the next line its options:

  # kelpie: name=backup on=db1 expect=6h
  0 1 * * * postgres pg_dump shop > /srv/shop.sql

  name     of the line (default: from its file and command)
  on       a host, a pattern such as web*, or any for one run in the whole cluster (default: each host)
  expect   how long after its tick a run must have completed; or auto (the default), or off
  overlap  skip, allow or replace (default allow; skip for a command with flock or run-one)
  expires  how late a run may start (default 1h)
  timeout  how long it may take (default 365d)

The agent is a pull worker. KELPIE_API, KELPIE_TOKEN and KELPIE_CA say how it reaches the nodes; beside
"kelpie dev" it needs none of them. The token needs the roles work and operate, and the queue
kelpie.cron.HOST. Lines with on=any also need the queue kelpie.cron.

At SIGTERM or SIGINT, runs get 25 s, or no time after a second one. With --env-file, SIGHUP reads that
file again. If the program has been replaced, the agent then exits once it is idle, so that systemd
starts the new one. The flags of this command have no environment variables.`

const example = `  kelpie cron check /etc/cron.d/shop            # names, next times and warnings
  mv /etc/cron.d/shop /etc/kelpie-cron/cron.d/  # the unit kelpie-cron takes it over
  kelpie cron my.crontab                        # on a laptop, beside "kelpie dev"
  kelpie cron --name shop /app/crontab          # in containers, which share the runs`

// hostFlags select the host whose crontab entries are meant.
type hostFlags struct{ name string }

func (f *hostFlags) add(cmd *cobra.Command, help string) {
	cmd.Flags().Var(cli.NameFlag(&f.name, "host", ""), "name", help)
	cli.CommandLineOnly(cmd, "name")
	cmd.ValidArgsFunction = cobra.FixedCompletions(nil, cobra.ShellCompDirectiveDefault)
}

func (f *hostFlags) host(paths []string) (h table.Host, _ error) {
	own, _ := os.Hostname() // without a name, the check below fails
	h = table.Host{Name: cmp.Or(f.name, own), OfCron: table.PathsOfCron, LookUp: program.LookUp, PAM: program.PAM{Etc: "/etc"}}
	if h.Name == "" || jobdata.CheckName("queue", cronqueue.Of(h.Name)) != nil {
		return h, cli.Errorf(cli.ExitConfig, "choose another with --name", "the name %q must be 1 to 88 of A-Z a-z 0-9 . _ -", h.Name)
	}
	for _, path := range paths {
		absolute, err := filepath.Abs(path)
		if err == nil {
			_, err = os.Lstat(absolute)
		}
		if err != nil {
			return h, cli.Errorf(cli.ExitConfig, "", "%s: %w", path, cli.FileError(err))
		}
		h.Paths = append(h.Paths, absolute)
	}
	return h, nil
}

type agentFlags struct {
	hostFlags
	envFile, bootFile string
}

// New returns the command "kelpie cron".
func New() *cobra.Command {
	var f agentFlags
	cmd := &cobra.Command{
		Use: "cron PATH...", Short: "Run the lines of crontabs as schedules", Long: help, Example: example,
		Args: func(cmd *cobra.Command, args []string) error {
			if len(args) == 0 {
				return cli.Usagef("%s: a file or a folder is missing", cmd.CommandPath())
			}
			return nil
		},
		RunE: cli.RunOwnSignals(outsideProcess1(f.run)),
	}
	f.add(cmd, "in place of the host's name; agents with one name share their runs")
	cmd.Flags().StringVar(&f.envFile, "env-file", "", "read KELPIE_API, KELPIE_TOKEN and KELPIE_CA from this `FILE`, and again at SIGHUP")
	cmd.Flags().StringVar(&f.bootFile, "boot-file", "", "start the @reboot lines if this `FILE` exists, and delete it")
	cli.CommandLineOnly(cmd, "env-file", "boot-file")
	cmd.AddCommand(newCheck(), newHostCommand())
	return cmd
}

// variables returns how the agent reaches the nodes, from the file of --env-file or from the environment. The file
// is read by the same rules as a crontab, so it is refused if other users can change it.
func (f *agentFlags) variables() (unit.Variables, error) {
	if f.envFile == "" {
		return unit.ReadVariables(nil, os.Getenv), nil
	}
	path, _ := filepath.Abs(f.envFile) // after an error, files.Look reports what is wrong
	found, _ := files.Look([]string{path})
	if len(found) != 1 || found[0].Path != path {
		return unit.Variables{}, cli.Errorf(cli.ExitConfig, "", "%s: is a folder", path)
	}
	if found[0].Fault != "" {
		return unit.Variables{}, cli.Errorf(cli.ExitConfig, `"kelpie machines apply --cron" writes it`, "%s: %s", path, found[0].Fault)
	}
	return unit.ReadVariables(found[0].Text, os.Getenv), nil
}

func (f *agentFlags) options(cmd *cobra.Command, paths []string) (o agent.Options, err error) {
	o = agent.Options{IsShared: f.name != "", BootFile: f.bootFile, Log: cli.NewLog(cmd.ErrOrStderr(), zerolog.InfoLevel)}
	if o.Host, err = f.host(paths); err != nil {
		return o, err
	}
	o.Host.KnowsBoots = f.bootFile != ""
	if folder := os.Getenv("RUNTIME_DIRECTORY"); folder != "" {
		o.StatusFile = filepath.Join(folder, unit.StatusName)
	}
	folder := os.Getenv("STATE_DIRECTORY")
	if !o.IsShared {
		if folder, err = ownStateFolder(); err != nil {
			return o, err
		}
	}
	if folder != "" {
		o.StateFile = filepath.Join(folder, "state.json")
	}
	return o, nil
}

func (f *agentFlags) run(cmd *cobra.Command, paths []string) error {
	signals := make(chan os.Signal, 2)
	signal.Notify(signals, os.Interrupt, syscall.SIGTERM)
	if f.envFile != "" || !signal.Ignored(syscall.SIGHUP) { // under nohup, SIGHUP stays ignored unless it has a use
		signal.Notify(signals, syscall.SIGHUP)
	}
	defer signal.Stop(signals)
	o, err := f.options(cmd, paths)
	if err != nil {
		return err
	}
	if err := program.HideAgent(); err != nil { // it may set KELPIE_TOKEN, so the variables are read afterwards
		o.Log.Warn().Err(err).Msg("cannot hide the environment of the agent from its programs")
	}
	isReplaced := watchOwnProgram()
	if !o.IsShared {
		o.Folder = statedir.Dir{Path: filepath.Dir(o.StateFile)}
		unlock, err := o.Folder.Lock()
		if err != nil {
			return cli.Errorf(cli.ExitConfig, "give one agent all the files, as in \"kelpie cron shop/crontab blog/crontab\"; or, if this one has other files than the first, start it with --name",
				"%s: %w", o.Folder.Path, err)
		}
		defer unlock()
	}
	// An agent also ends when an operator has given its host another name. The loop then starts a new agent under
	// that name.
	for present, mustExit := o.Host.Name, false; !mustExit; {
		if !o.IsShared {
			o.Name = o.Folder.Host(present)
			o.Host.Name = o.Name.Name
		}
		v, err := f.variables()
		if err != nil {
			return err
		}
		a, err := agent.New(o, v)
		if err != nil {
			return cli.WithCode(cli.ExitConfig, err)
		}
		stopObeying := cli.Background(func(ctx context.Context) { mustExit = f.obey(ctx, signals, a, isReplaced) })
		a.Run()
		stopObeying()
	}
	return nil
}

// obey acts on signals until ctx ends, and reports whether the process must exit. The first signal to stop lets
// running entries finish for a while, and a second aborts them.
func (f *agentFlags) obey(ctx context.Context, signals <-chan os.Signal, a *agent.Agent, isReplaced func() bool) (mustExit bool) {
	stop := a.Stop
	for {
		select {
		case <-ctx.Done():
			return mustExit
		case s := <-signals:
			if s != syscall.SIGHUP || f.envFile == "" {
				mustExit = true
				stop()
				stop = a.Abort
				continue
			}
		}
		v, err := f.variables()
		if err == nil {
			err = a.SetVariables(v)
		}
		if err != nil {
			a.Log.Error().Err(err).Msg("the former variables stay")
		} else {
			a.Log.Info().Msg("read the variables again")
		}
		if isReplaced() {
			a.Log.Info().Msg("the program was replaced, so the agent exits once it is idle")
			mustExit = true
			a.StopWhenIdle()
		}
	}
}

// watchOwnProgram returns a function that reports whether another file has taken the place of this program.
func watchOwnProgram() func() bool {
	path, _ := os.Executable() // after an error, the program never counts as replaced
	first, firstErr := os.Stat(path)
	return func() bool {
		now, err := os.Stat(path)
		return firstErr == nil && err == nil && !os.SameFile(first, now)
	}
}
