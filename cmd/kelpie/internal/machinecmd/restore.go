package machinecmd

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/cli"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/machinecmd/hosts"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/machinecmd/hosts/scripts"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/machinecmd/plan"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/machinecmd/settings"
	"github.com/kelpiehq/kelpie/internal/machine/aof"
	"github.com/kelpiehq/kelpie/internal/redis/health"
)

// "kelpie machines restore" takes all jobs back to the time of a backup, which is a file on this computer or a
// nightly backup on a machine. It has the same steps as an apply (see plan/restore.go), so the command also installs
// hosts that are empty.
//
// Most of the code here is for the case that all three machines were lost. The new machines then get the settings
// that are stored in the backup. Those settings may name secrets and programs that the new machines lack. In that
// case the nodes stay stopped, and the command lists what is missing. "restore --resume" checks again, starts the
// nodes, and resumes the queues.

const restoreHelp = `Take all jobs back to the time of a backup. FILE is on this computer, or is a name from "kelpie
machines backup --list". It asks first. Jobs that came after the backup are lost, and jobs that
have finished since will run again, so all queues are paused afterwards. Stop your producers first:
jobs that come before Redis has stopped are lost too.

It loads the backup on trial before it stops anything. Then it stops the nodes, and backs up the
present jobs as before-restore-DATE.rdb, so that you can undo the restore. The files of Redis move to
/var/lib/kelpie-redis/kept-*.

Empty hosts are installed as by "kelpie machines apply", and get the settings that the backup has. Hosts
with settings keep them. A backup has no secrets and no programs. If the settings need some that are
missing, the command lists them, and the nodes stay stopped until --resume finds them.

A backup has no crontabs either. The command lists the hosts that had lines, and the commands that
bring their agents back.

Jobs that were running at the backup count as interrupted. Those with one attempt become dead,
although they may have finished. Cancel the jobs that must not run again, and then use --resume.

The JSON is {` + outcomeHelp + `, variables, missing, lines}.
missing has what the settings need, and lines has the names of the crontab lines of each host.
With --resume it has resumed (the names of queues) in place of the last three.`

const restoreExample = `  kelpie machines restore kelpie.rdb
  kelpie machines restore kelpie-2027-01-15-0213.rdb    # a daily backup on a machine
  kelpie machines restore --resume`

type restoreFlags struct {
	operation
	resumes     bool
	packageFile string
}

func newRestore() *cobra.Command {
	var f restoreFlags
	cmd := &cobra.Command{
		Use: "restore FILE", Short: "Take all jobs back to the time of a backup",
		Long: restoreHelp, Example: restoreExample, RunE: f.run(f.restore), ValidArgsFunction: completeFiles,
		Args: func(cmd *cobra.Command, args []string) error {
			if f.resumes {
				return cli.ExactArgs(0, "")(cmd, args)
			}
			return cli.ExactArgs(1, "the backup")(cmd, args)
		},
	}
	f.addFlags(cmd)
	cmd.Flags().BoolVar(&f.resumes, "resume", false, "after a restore, let the queues run that ran at the time of the backup")
	cmd.Flags().StringVar(&f.packageFile, "package", "", "give empty hosts the .deb in this `FILE`")
	cli.CommandLineOnly(cmd, "resume", "package")
	return cmd
}

func isFile(name string) bool {
	info, err := os.Stat(name)
	return err == nil && info.Mode().IsRegular()
}

// readBackup checks a backup file on this computer. Its SHA-256 becomes the id by which a repeated command
// recognizes it.
func readBackup(file string) (*plan.Restore, error) {
	size, err := aof.CheckSnapshot(file)
	if err != nil {
		return nil, unchanged(cli.BadDataf("%w", err))
	}
	f, err := os.Open(file)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	sum := sha256.New()
	_, err = io.Copy(sum, f)
	return &plan.Restore{Name: file, ID: fmt.Sprintf("%x", sum.Sum(nil)), From: plan.Source{File: file}, Size: size}, err
}

// dailyBackup finds a backup by its name on the machines. name may also be the id of the backup of an interrupted
// restore.
func dailyBackup(all plan.Hosts, name string) (*plan.Restore, error) {
	backups := all.Backups()
	i := slices.IndexFunc(backups, func(b plan.Backup) bool { return b.Name == name })
	if all.Knows(name) { // use the uploaded copy: the original may be deleted, or on another computer
		return &plan.Restore{Name: name, ID: name, From: all[0].Copy(scripts.CheckedBackup)}, nil
	} else if i < 0 {
		return nil, cli.Errorf(cli.ExitData, `"kelpie machines backup --list" shows the daily backups; nothing was changed`, "%s: no such file, and no daily backup has that name", name)
	}
	host, _ := all.Named(backups[i].Host)
	return &plan.Restore{Name: name, ID: name, From: host.Copy(health.DataDir + "/backups/" + name), Size: backups[i].Size}, nil
}

func (f *restoreFlags) restore(args []string) (text string, _ any, err error) {
	if f.resumes {
		return f.resume()
	}
	var a plan.Apply
	if a.Packages, err = ownPackages(f.packageFile); err != nil {
		return "", nil, err
	}
	if _, missing := os.Stat(args[0]); missing == nil {
		if a.Restore, err = readBackup(args[0]); err != nil {
			return "", nil, err
		}
	}
	if err := f.look(); err != nil {
		return "", nil, err
	}
	if a.Restore == nil {
		if a.Restore, err = dailyBackup(f.all, args[0]); err != nil {
			return "", nil, err
		}
	}
	if err := f.restoreSettings(&a); err != nil {
		return "", nil, err
	}
	f.kind, f.args, f.next = plan.OfApply, []string{a.Restore.ID}, plan.Unfinished{Kind: plan.OfResume, Line: f.line("restore", "--resume")}
	text, results, err := f.carryOut(a.Plan(f.all))
	if err != nil || f.DryRun {
		return text, f.result(err), err
	}
	if !f.all.IsComplete() { // the passwords may be new
		text = f.installedText(results) + "\n"
	}
	text += "\nThe backup is restored, and its queues are paused."
	var missing byHosts
	if f.isHeld {
		if missing, err = f.findMissing(); err != nil {
			return "", nil, err
		}
		text += " No node runs yet, since the settings need:\n" + missing.list() + cli.Capitalize(missingAdvice) + "."
	}
	agents, lines := f.restoredAgents()
	text += agents + "\nCancel the jobs that must not run again. Then run:\n  " + f.next.Line
	return text, struct {
		applyJSON
		Missing []string            `json:"missing"`
		Lines   map[string][]string `json:"lines"`
	}{applyJSON{f.out, variablesOf(results)}, append([]string{}, missing.lines()...), lines}, nil
}

const missingAdvice = `put each secret on its hosts with "install -D -m 640 -g kelpie FILE PATH", and install the programs. ` +
	`Or save the output of "kelpie machines settings", delete a setting there, and give the file to "kelpie machines apply --settings"`

// restoreSettings decides which settings the empty hosts get. If all three machines are empty, they get the
// settings in the backup. Otherwise they get the settings of an installed machine, as in an ordinary apply.
func (o *operation) restoreSettings(a *plan.Apply) error {
	all, err := settings.Read(o.all)
	if err != nil || slices.ContainsFunc(o.all.Servers(), func(h plan.Host) bool { return h.IsConfigured }) {
		a.Settings = all.ForNewHosts()
		return nil
	}
	saved, err := o.readSaved(a.Restore.From)
	var warnings []string
	if err == nil && saved != nil {
		a.Settings, warnings, err = all.Restore(saved)
	}
	if err != nil {
		return unchanged(fmt.Errorf("%s: %w", a.Restore.Name, err))
	}
	if saved == nil && slices.ContainsFunc(all, func(h settings.Host) bool { return !h.HasSettings() }) {
		warnings = append(warnings, a.Restore.Name+` has no settings, so the nodes get the defaults, with which jobs may die. `+
			`Before you resume the queues, run "kelpie machines apply --settings FILE"`)
	}
	o.warn(warnings...)
	return nil
}

// readSaved returns the settings that are stored at the beginning of a backup, or nil if it contains none.
func (o *operation) readSaved(backup plan.Source) ([]byte, error) {
	if backup.File == "" {
		var head bytes.Buffer
		if err := o.operator.Call(o.cmd.Context(), backup.Host, &head, "head", "-c", strconv.Itoa(aof.NoteWithin), backup.Call[1]); err != nil {
			return nil, err
		}
		return aof.ReadNote(&head)
	}
	file, err := os.Open(backup.File)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	return aof.ReadNote(file)
}

// findMissing returns the missing secrets and other faults in the settings that keep nodes from starting after a
// restore.
func (f *restoreFlags) findMissing() (missing byHosts, _ error) {
	ctx := f.cmd.Context()
	now, failures := f.operator.LookAtOnce(ctx, cli.Map(f.all, func(h plan.Host) plan.Host { return plan.Host{Name: h.Name} }))
	if err := errors.Join(failures...); err != nil {
		return nil, err
	}
	for _, h := range now.HeldByRestore() {
		named := map[string]bool{}
		one, _ := settings.Read(plan.Hosts{h}) // if the file cannot be parsed, CheckSettings below reports why
		for _, secret := range one.Secrets() {
			if f.operator.Call(ctx, h.Name, nil, "test", "-s", secret.Path) != nil {
				missing.add(h.Name, fmt.Sprintf("the secret of %s, in %s", secret.Setting, secret.Path))
				named[secret.Setting] = true
			}
		}
		var faults hosts.BadSettings
		if err := f.operator.CheckSettings(ctx, h.Name, plan.File{Path: scripts.SettingsFile}); err != nil && !errors.As(err, &faults) {
			return nil, hosts.Explain(h.Name, err)
		}
		for _, fault := range faults {
			if !named[fault.Setting] {
				missing.add(h.Name, fault.Fault)
			}
		}
	}
	return missing, nil
}

func (f *restoreFlags) resume() (string, any, error) {
	if err := f.look(); err != nil {
		return "", nil, err
	}
	if missing, err := f.findMissing(); err != nil {
		return "", nil, unchanged(err)
	} else if len(missing) > 0 {
		return "", nil, cli.Errorf(cli.ExitConfig, missingAdvice, "the queues stay paused, since the settings need:\n%s", strings.TrimSuffix(missing.list(), "\n"))
	}
	f.kind = plan.OfResume
	_, results, err := f.carryOut(plan.Resume(f.all))
	if err != nil || f.DryRun {
		return "would let the queues run that a restore has paused", f.result(err), err
	}
	resumed := []string{}
	for _, r := range results {
		resumed = append(resumed, r.Result...)
	}
	text := "No restore has left a queue paused."
	if len(resumed) > 0 {
		text = fmt.Sprintf("These queues run again: %s.", strings.Join(resumed, ", "))
	}
	return text, struct {
		outcome
		Resumed []string `json:"resumed"`
	}{f.out, resumed}, nil
}
