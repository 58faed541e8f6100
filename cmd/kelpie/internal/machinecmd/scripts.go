package machinecmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/cli"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/config"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/connect"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/machinecmd/hosts"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/machinecmd/plan"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/machinecmd/rollout"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/machinecmd/secrets"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/machinecmd/settings"
	"github.com/kelpiehq/kelpie/internal/machine"
	"github.com/kelpiehq/kelpie/internal/machine/aof"
	"github.com/kelpiehq/kelpie/internal/redis/health"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/sweepstore"
	"github.com/kelpiehq/kelpie/queue"
)

// forScripts returns the hidden commands that the scripts of deploy and of package hosts call.
func forScripts() []*cobra.Command {
	return []*cobra.Command{newInstall(), newWatch(), newReload(), newForgetNodes(), newAgent(), {
		Use: "secrets", Short: "Change the secrets in the files of this host", Hidden: true, DisableFlagParsing: true,
		RunE: cli.Run(func(cmd *cobra.Command, args []string) error {
			return secrets.Host("").Run(args, cmd.InOrStdin(), cmd.OutOrStdout())
		}),
	}, {
		Use: "redis", Short: "Run a command of the script kelpie-redis", Hidden: true, DisableFlagParsing: true,
		RunE: cli.RunOwnSignals(func(cmd *cobra.Command, args []string) error {
			program := machine.Program{Probes: store.Probes, Settings: ownSettings}
			if code := machine.Run(cmd.Context(), args, program, cmd.OutOrStdout(), cmd.ErrOrStderr()); code != cli.ExitOK {
				return cli.Printed(cli.Errorf(code, "", "kelpie-redis has failed"))
			}
			return nil
		}),
	}}
}

// ownSettings returns those of this machine for a backup. The unit of the daily one gets the file as a credential.
func ownSettings() ([]byte, error) {
	text, err := os.ReadFile(filepath.Join(cmp.Or(os.Getenv("CREDENTIALS_DIRECTORY"), health.Root()+filepath.Dir(config.DefaultPath)), "kelpie.yaml"))
	if err != nil {
		return nil, err
	}
	all, err := settings.Read(plan.Hosts{{Name: hostName(""), Facts: plan.Facts{Settings: string(text)}}})
	if saved := all.Save(); err != nil || len(saved) <= aof.MaxNote {
		return saved, err
	}
	return nil, errors.New("they are too large")
}

func newReload() *cobra.Command {
	return &cobra.Command{
		Use: "reload", Short: "Let the node of this host read its settings, and print whether all are in force", Hidden: true, Args: cobra.NoArgs,
		RunE: cli.Run(func(cmd *cobra.Command, _ []string) error {
			ctx, cancel := context.WithTimeout(cmd.Context(), 15*time.Second)
			defer cancel()
			answer, err := config.AskForReload(ctx, "/var/lib/kelpie", exec.CommandContext(ctx, "systemctl", "reload", "kelpie").Run)
			if err != nil {
				return err
			}
			return cli.NewOutput(cmd, true).Result(answer, "")
		}),
	}
}

func newForgetNodes() *cobra.Command {
	var c connect.Connection
	cmd := &cobra.Command{
		Use: "forget-nodes", Short: "End the sessions in a backup that is being restored", Hidden: true, Args: cobra.NoArgs,
		RunE: c.Run(connect.Write, nil, func(cmd *cobra.Command, client *queue.Client, _ []string) error {
			return sweepstore.Of(client.Store()).ForgetNodes(cmd.Context())
		}),
	}
	c.AddFlags(cmd)
	return cmd
}

// installFlags are the options of deploy/install.
type installFlags struct {
	operation
	dist, packageFile, backup string
}

func newInstall() *cobra.Command {
	var f installFlags
	cmd := &cobra.Command{
		Use: "install", Short: "Do the work of the script deploy/install", Hidden: true,
		RunE: cli.Run(func(cmd *cobra.Command, args []string) error { return asInstaller(cmd, f.install(cmd, args)) }),
	}
	f.AddSSHFlags(cmd)
	cmd.Flags().StringVar(&f.dist, "dist", "", "`FOLDER` with packages")
	cmd.Flags().StringVar(&f.packageFile, "package", "", "`FILE` for hosts without Kelpie")
	cmd.Flags().StringVar(&f.backup, "restore", "", "`FILE` with a backup")
	cmd.Flags().BoolVar(&f.DryRun, "dry-run", false, "only show what would be done")
	cli.CommandLineOnly(cmd, "dist", "package", "restore", "dry-run", "ssh", "sudo")
	cmd.SetFlagErrorFunc(func(cmd *cobra.Command, err error) error {
		return asInstaller(cmd, cli.Usagef("%w; --help lists the options", err))
	})
	return cmd
}

// asInstaller prints an error under the name of the script, whose exit codes are 1 and 2.
func asInstaller(cmd *cobra.Command, err error) error {
	if err == nil {
		return nil
	}
	text := err.Error()
	if hint := cli.HintOf(err); hint != "" {
		text += "; " + hint
	}
	fmt.Fprintln(cmd.ErrOrStderr(), "install:", text)
	if cli.CodeOf(err) != cli.ExitUsage {
		err = cli.WithCode(cli.ExitFailed, err)
	}
	return cli.Printed(err)
}

func (f *installFlags) install(cmd *cobra.Command, targets []string) (err error) {
	if _, err := hosts.ParseHosts(targets); err != nil {
		return cli.Usagef("%w; --help tells more", err)
	}
	for flag, file := range map[string]string{"package": f.packageFile, "restore": f.backup} {
		if cmd.Flags().Changed(flag) && !isFile(file) {
			return cli.Usagef("--%s %s: no such file", flag, file)
		}
	}
	f.cmd, f.Hosts, f.Yes, f.warnAs = cmd, strings.Join(targets, ","), true, "install: "
	a := plan.Apply{Plain: true} // its callers expect http://
	if a.Packages, err = findPackages(f.packageFile, f.dist); err != nil {
		return err
	}
	if f.backup != "" {
		if a.Restore, err = readBackup(f.backup); err != nil {
			return err
		}
	}
	if f.operator, f.all, err = f.Open(cmd); err != nil {
		return err
	}
	defer f.operator.Close()
	f.operator.Progress = cmd.OutOrStdout()
	if err := f.look(); err != nil {
		return err
	}
	if a.Restore != nil {
		if err := f.restoreSettings(&a); err != nil {
			return err
		}
	}
	text, results, err := f.carryOut(a.Plan(f.all))
	if err != nil {
		return err
	}
	if f.backup != "" && !f.DryRun {
		text = "\nThe restored queues are paused. To let them go on, run this as root on " + f.all[0].Name +
			":\n  xargs -r -n 1 kelpie queues resume < /var/lib/kelpie-redis/paused-by-restore\n"
	}
	return cli.NewOutput(cmd, false).PrintAll(text + f.installedText(results) + "\n")
}

// newWatch returns the watch of deploy/rolling-restart. It runs on the host, and exits with 3 for a bad release.
func newWatch() *cobra.Command {
	var w rollout.Watch
	cmd := &cobra.Command{
		Use: "watch UNIT NAME=SECONDS...", Short: "Judge a rollout for the script rolling-restart", Hidden: true, Args: cobra.MinimumNArgs(2),
		RunE: cli.Run(func(cmd *cobra.Command, args []string) error {
			w.Unit = args[0]
			for _, restart := range args[1:] {
				name, text, _ := strings.Cut(restart, "=")
				seconds, err := strconv.ParseInt(text, 10, 64)
				if err != nil {
					return cli.Usagef("%q: must be NAME=SECONDS", restart)
				}
				w.Restarted = append(w.Restarted, rollout.Restart{Name: name, At: time.Unix(seconds, 0)})
			}
			say := func(line string) { fmt.Fprintln(cmd.ErrOrStderr(), "rolling-restart:", line) }
			err := new(hosts.Operator).Watch(cmd.Context(), "", "", w, say)
			if errors.As(err, new(hosts.BadRelease)) {
				say(err.Error())
				return cli.Printed(cli.WithCode(cli.ExitUnproven, err))
			}
			return err
		}),
	}
	cmd.Flags().BoolVar(&w.IsWorker, "worker", false, "the unit is a pull worker")
	cli.CommandLineOnly(cmd, "worker")
	return cmd
}
