package machinecmd

import (
	"crypto/sha256"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/cli"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/machinecmd/plan"
	"github.com/kelpiehq/kelpie/internal/machine/aof"
)

const restoreHelp = `Take all jobs back to the time of a backup. FILE is on this computer, or is a name from "kelpie
machines backup --list". It asks first. Jobs that came after the backup are lost, and jobs that
have finished since will run again, so all queues are paused afterwards. Stop your producers first:
jobs that come before Redis has stopped are lost too.

It loads the backup on trial before it stops anything. Then it stops the nodes, and backs up the
present jobs as before-restore-DATE.rdb, so that you can undo the restore. The files of Redis move to
/var/lib/kelpie-redis/kept-*. Empty hosts are installed as by "kelpie machines apply".

Jobs that were running at the backup count as interrupted. Those with one attempt become dead,
although they may have finished. Cancel the jobs that must not run again, and then use --resume.

The JSON is {` + outcomeHelp + `, variables}. With --resume it has resumed
(the names of queues) in place of variables.`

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

// readBackup checks a file of this computer.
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

// dailyBackup finds a backup on the machines.
func dailyBackup(all plan.Hosts, name string) (*plan.Restore, error) {
	backups := all.Backups()
	i := slices.IndexFunc(backups, func(b plan.Backup) bool { return b.Name == name })
	if i < 0 && all.Knows(name) { // the keeper has deleted it meanwhile
		return &plan.Restore{Name: name, ID: name}, nil
	} else if i < 0 {
		return nil, cli.Errorf(cli.ExitData, `"kelpie machines backup --list" shows the daily backups; nothing was changed`, "%s: no such file, and no daily backup has that name", name)
	}
	return &plan.Restore{Name: name, ID: name, From: plan.Source{Host: backups[i].Host, Call: []string{"print_backup", name}}, Size: backups[i].Size}, nil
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
	a.Restore.Replaces = true
	text, results, err := f.carryOut(a.Plan(f.all))
	if err != nil || f.DryRun {
		return text, f.result(err), err
	}
	if !f.all.IsComplete() { // the passwords may be new
		text = f.installedText(results) + "\n"
	}
	text += "\nThe backup is restored, and its queues are paused. Cancel the jobs that must not run again. Then run:\n  kelpie machines restore --resume"
	return text, applyJSON{f.out, variablesOf(results)}, nil
}

func (f *restoreFlags) resume() (string, any, error) {
	if err := f.look(); err != nil {
		return "", nil, err
	}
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
