package machinecmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"time"

	"github.com/dustin/go-humanize"
	"github.com/spf13/cobra"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/cli"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/machinecmd/hosts"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/machinecmd/hosts/scripts"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/machinecmd/plan"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/machinecmd/settings"
	"github.com/kelpiehq/kelpie/internal/basics/atomicfile"
	"github.com/kelpiehq/kelpie/internal/machine/aof"
)

// The nightly backups stay on the three machines, so they do not survive the loss of all three. "kelpie machines
// backup" therefore fetches a new snapshot of Redis to the operator's computer, and stores the settings of the
// nodes inside that file. It changes nothing on the hosts. So unlike most other commands it takes no lock, and
// works as long as one of the three machines answers.

const backupHelp = `Fetch a new snapshot of all jobs from the master, check it, and write it to FILE on this computer.
The default is kelpie-DATE.rdb. Work goes on meanwhile. One machine that answers is enough, and on a
machine it needs no hosts.

Each machine also makes a backup of its own each night, and keeps up to seven. --list shows them.
"kelpie machines restore" takes such a name, or a file. A backup is a snapshot of Redis, with all
payloads. It also has the settings of the nodes, but no passwords, tokens or other secrets.
It has no crontabs, so keep your own copy of the files in /etc/kelpie-cron.

The JSON is {dry_run, file, host, size}. With --list it is an array of {name, host, size, time}.`

type backupFlags struct {
	hosts.Login
	list, force, dryRun, json bool
}

func newBackup() *cobra.Command {
	var f backupFlags
	cmd := &cobra.Command{
		Use: "backup [FILE]", Short: "Fetch a backup, or list the daily ones",
		Long: backupHelp, Example: "  kelpie machines backup kelpie.rdb\n  kelpie machines backup --list",
		Args: cli.MaxArgs(1), RunE: cli.Run(f.backup), ValidArgsFunction: completeFiles,
	}
	f.Login.AddFlags(cmd)
	cmd.Flags().BoolVar(&f.list, "list", false, "list the daily backups on the machines")
	cmd.Flags().BoolVar(&f.dryRun, "dry-run", false, "only show what would be done")
	cmd.Flags().BoolVar(&f.force, "force", false, "replace FILE if it exists")
	cli.CommandLineOnly(cmd, "list", "force", "dry-run")
	cli.JSONFlag(cmd, &f.json, "JSON")
	return cmd
}

func completeFiles(*cobra.Command, []string, string) ([]string, cobra.ShellCompDirective) {
	return nil, cobra.ShellCompDirectiveDefault
}

func (f *backupFlags) backup(cmd *cobra.Command, args []string) error {
	file := "kelpie-" + time.Now().Format("2006-01-02-150405") + ".rdb"
	if len(args) > 0 {
		file = args[0]
	}
	if f.list && len(args) > 0 {
		return cli.Usagef("--list: takes no FILE")
	}
	if !f.list && !f.force && isFile(file) {
		return cli.Errorf(cli.ExitFailed, "choose another name, or add --force", "%s: this file exists", file)
	}
	o, all, err := f.OpenOrLocal(cmd)
	if err != nil {
		return err
	}
	defer o.Close()
	all, err = answering(cmd, o, all, func(h plan.Host) bool { return h.Installed != "" || h.HasFormerData })
	if err != nil {
		return err
	}
	out := cli.NewOutput(cmd, f.json)
	if f.list {
		return listBackups(cmd, out, all)
	}
	result := struct {
		DryRun bool   `json:"dry_run"`
		File   string `json:"file"`
		Host   string `json:"host"`
		Size   int64  `json:"size"`
	}{f.dryRun, file, hostName(all[0].Name), 0}
	if f.dryRun {
		return out.Result(result, fmt.Sprintf("%-16s would fetch a snapshot of the master into %s", result.Host, cli.OneLine(file)))
	}
	saved := savedSettings(cmd, all)
	err = writeWhole(file, func(w *os.File) (failures error) {
		// Try the next machine after a failure, because the disk of one machine may be full.
		for _, h := range all.Servers() {
			result.Host = hostName(h.Name)
			if result.Size, err = fetchSnapshot(cmd.Context(), o, h.Name, w, saved); err == nil || cmd.Context().Err() != nil {
				return err
			}
			failures = errors.Join(failures, fmt.Errorf("%s: could not fetch a snapshot: %w", result.Host, err))
		}
		return failures
	})
	if err != nil {
		return err
	}
	if slices.ContainsFunc(all, func(h plan.Host) bool { return len(h.Agent.Crontabs) > 0 }) && !f.json {
		defer fmt.Fprintln(cmd.OutOrStdout(), "It has no crontabs, so keep your own copy of the files in /etc/kelpie-cron.")
	}
	return out.Result(result, fmt.Sprintf("The backup is in %s (%s).", cli.OneLine(file), humanize.IBytes(uint64(result.Size))))
}

// savedSettings returns the settings of all hosts in the form in which a backup stores them. A host whose settings
// cannot be read is left out with a warning, so that the jobs are still saved.
func savedSettings(cmd *cobra.Command, all plan.Hosts) []byte {
	var readable settings.Hosts
	for _, h := range all {
		h.Name = hostName(h.Name)
		if one, err := settings.Read(plan.Hosts{h}); err != nil {
			printWarnings(cmd, "the backup lacks the settings of "+err.Error())
		} else if h.IsConfigured {
			readable = append(readable, one...)
		}
	}
	saved := readable.Save()
	if len(saved) > aof.MaxNote {
		printWarnings(cmd, "the backup has the settings of one machine at most, since those of all are too large")
	}
	return saved
}

// fetchSnapshot lets a host fetch a snapshot of the master, and writes the snapshot to w together with the saved
// settings. It first empties w, which may hold part of an earlier try. At the end it checks the file.
func fetchSnapshot(ctx context.Context, o *hosts.Operator, host string, w *os.File, saved []byte) (size int64, _ error) {
	o.Say(hostName(host), "fetch a snapshot of the master")
	_, err := w.Seek(0, io.SeekStart)
	if err := errors.Join(err, w.Truncate(0)); err != nil {
		return 0, err
	}
	if err := aof.AddNote(w, saved, func(w io.Writer) error { return o.Call(ctx, host, w, scripts.PrintSnapshot) }); err != nil {
		return 0, err
	}
	return aof.CheckSnapshot(w.Name())
}

// hostName returns the name of a host for messages. The empty name stands for this computer.
func hostName(name string) string {
	own, _ := os.Hostname() // after an error, the name is "localhost"
	return cmp.Or(name, own, "localhost")
}

// answering returns the hosts that answer and are installed, and prints a warning for each other host. It fails if
// none of the three machines is among them.
func answering(cmd *cobra.Command, o *hosts.Operator, all plan.Hosts, isInstalled func(plan.Host) bool) (found plan.Hosts, _ error) {
	reached, failures := o.LookAtOnce(cmd.Context(), all)
	for _, h := range reached {
		if isInstalled(h) {
			found = append(found, h)
		} else {
			failures = append(failures, fmt.Errorf("%s: it is not installed", hostName(h.Name)))
		}
	}
	if len(found.Servers()) == 0 || cmd.Context().Err() != nil {
		return nil, cmp.Or(context.Cause(cmd.Context()), errors.Join(failures...))
	}
	for _, err := range failures {
		if err != nil {
			printWarnings(cmd, err.Error())
		}
	}
	return found, nil
}

func printWarnings(cmd *cobra.Command, warnings ...string) {
	for _, warning := range warnings {
		fmt.Fprintln(cmd.ErrOrStderr(), "warning:", cli.OneLine(warning))
	}
}

func listBackups(cmd *cobra.Command, out *cli.Output, all plan.Hosts) error {
	l := out.Listing("BACKUP", "HOST", "SIZE", "MADE")
	for _, b := range all.Backups() {
		b.Host = hostName(b.Host)
		_ = l.Add(b, b.Name, b.Host, humanize.IBytes(uint64(b.Size)), cli.RoughDuration(time.Since(b.Time))+" ago") // End returns the error
	}
	return l.End(cmd.ErrOrStderr(), "no daily backups yet: each machine makes its first within 5 hours of its installation")
}

// writeWhole creates or replaces a file only if write succeeds, so that a failure leaves no partial file. Only the
// owner can read the file.
func writeWhole(name string, write func(*os.File) error) error {
	if info, err := os.Stat(name); err == nil && !info.Mode().IsRegular() || name == "" || name == "-" {
		return cli.Usagef("%s: must be the name of a file", cli.QuoteArg(name))
	}
	return atomicfile.Fill(name, 0o600, write)
}
