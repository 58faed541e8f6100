package machine

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"

	"github.com/kelpiehq/kelpie/internal/machine/aof"
	"github.com/kelpiehq/kelpie/internal/rules/outage"
)

// The programs of this package are started through one command line, "kelpie-redis COMMAND". The systemd units use
// it to run Redis, the Sentinel and the keeper, the installer to prepare a machine, and an operator for redis-cli
// or a backup. kelpie-redis is a short script that runs "kelpie machines redis", which calls Run.

const help = `Usage: kelpie-redis COMMAND

Manages Redis on one of the three machines that the installer has set up. Run it as root.

  cli ARGS...           redis-cli as the user admin; with "-p 26379" it talks to the Sentinel
  wait [SECONDS]        wait until the reserve is whole (default: at most 600 s)
  backup >FILE          write a snapshot of the master
  copy-sentinel         give a Sentinel that has lost its settings the master that another one names

The installer and the units use these:

  init MASTER           prepare an empty machine as the master, or as its replica
  restore <FILE         make this empty machine the master, with a snapshot and its queues paused
  check FILE            verify the checksum of a snapshot
  server, sentinel      run Redis, or the Sentinel
  daily-backup          make the backup of today in /var/lib/kelpie-redis/backups
  keep                  run the keeper, which watches and heals this machine
  after server|keep     clean up after Redis or the keeper has ended
`

// Program holds functions that the caller supplies, because they need code from higher layers of Kelpie than this
// package.
type Program struct {
	// Probes returns a sample call of each Redis command that nodes need in the namespace with this key prefix.
	// The keeper passes them to ACL DRYRUN, to find permissions that the nodes' user lacks.
	Probes func(prefix string) [][]any
	// Settings returns the settings of this machine's node, in the form in which a backup stores them.
	Settings func() ([]byte, error)
	// NodeAnswers reports whether a node answers HTTP requests at an address.
	NodeAnswers func(ctx context.Context, address string) bool
	// PostNoNode posts to url that no node runs in the namespace with this key prefix, or that nodes run again.
	// Its error does not contain the URL.
	PostNoNode func(ctx context.Context, url, prefix string, r outage.Report, hasMaster bool) error
}

// Run runs a command of kelpie-redis, and returns its exit code. Some commands replace the process.
func Run(ctx context.Context, args []string, program Program, stdout, stderr io.Writer) int {
	if len(args) > 0 && (args[0] == "-h" || args[0] == "--help") {
		fmt.Fprint(stdout, help)
		return 0
	}
	h := &host{Program: program, stdout: stdout, stderr: stderr}
	command := h.command(args)
	if command == nil {
		fmt.Fprint(stderr, help)
		return 2
	}
	err := h.load()
	if err == nil || args[0] == "check" { // a restore checks its backup before it configures a machine
		err = command(ctx)
	}
	if err != nil {
		h.say("%v", err)
		return 1
	}
	return 0
}

// command returns the function for a command line, or nil if the command line is wrong.
func (h *host) command(args []string) func(context.Context) error {
	if len(args) == 0 {
		return nil
	}
	argument := strings.Join(args[1:], " ")
	commands := map[string]func(context.Context) error{
		"cli":           func(context.Context) error { return h.cli(args[1:]) },
		"wait":          func(ctx context.Context) error { return h.waitForReserve(ctx, argument) },
		"backup":        h.backup,
		"daily-backup":  h.dailyBackup,
		"check":         func(context.Context) error { _, err := aof.CheckSnapshot(argument); return err },
		"copy-sentinel": h.copySentinel,
		"init":          func(ctx context.Context) error { return h.initialize(ctx, argument, nil) },
		"restore":       func(ctx context.Context) error { return h.restore(ctx, argument) },
		"server":        h.runServer,
		"sentinel":      h.runSentinel,
		"keep":          h.keep,
		"raise":         func(ctx context.Context) error { return h.raisePriority(ctx, argument) },
		"after":         map[string]func(context.Context) error{"server": h.afterServer, "keep": h.afterKeeper}[argument],
	}
	if args[0] == "check" && argument == "" {
		return nil
	}
	return commands[args[0]]
}

// ownCommand returns the command line that runs Run with these arguments.
func ownCommand(args ...string) ([]string, error) {
	program, err := os.Executable()
	return slices.Concat([]string{program, "machines", "redis"}, args), err
}

// become replaces this process with another program, which keeps the process id that systemd watches. It returns
// only after a failure.
func become(env []string, program string, args ...string) error {
	path, err := exec.LookPath(program)
	if err != nil {
		return err
	}
	return fmt.Errorf("%s: %w", path, syscall.Exec(path, append([]string{program}, args...), env))
}

func (h *host) cli(args []string) error {
	admin := h.adminLogin()
	return become(admin.cliEnv(), "redis-cli", append(admin.cliArgs(h.self, "-e"), args...)...)
}

// kelpie runs another command of this program, and returns what it prints.
func kelpie(ctx context.Context, env []string, args ...string) ([]byte, error) {
	program, err := os.Executable()
	if err != nil {
		return nil, err
	}
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Env = append(os.Environ(), env...)
	out, err := cmd.Output()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		err = errors.New(strings.TrimSpace(string(exit.Stderr)))
	}
	return out, err
}
