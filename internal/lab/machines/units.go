package machines

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"

	"github.com/kelpiehq/kelpie/chaos/process"
)

// On a real machine, systemd runs Redis, the Sentinel and the keeper, and restarts them when they end. The healing
// of a machine depends on those restarts. A simulated machine has no systemd, so each "unit" here is a shell loop
// that does the same. A chaos run can kill the program inside a unit, count its restarts, or delay its next start.

// These name the units, by the subcommand of "kelpie machines redis" that each of them runs.
const (
	UnitRedis    = "server"
	UnitSentinel = "sentinel"
	UnitKeeper   = "keep"
)

// unitScript imitates a systemd unit of the Debian package. It runs a subcommand and records its process id. When
// that ends, it reports the exit status to the subcommand "after" (except for the Sentinel), and starts again a
// second later. $1 is the kelpie binary, and $2 is the subcommand.
const unitScript = `while :; do
	"$1" machines redis "$2" &
	echo $! >>"$MACHINE_ROOT/$2.pids"
	wait $!
	export EXIT_STATUS=$? EXIT_CODE=exited
	[ $EXIT_STATUS -lt 128 ] || EXIT_CODE=killed EXIT_STATUS=$(kill -l $EXIT_STATUS)
	[ "$2" = sentinel ] || "$1" machines redis after "$2"
	sleep 1
	while [ -e "$MACHINE_ROOT/$2.held" ]; do sleep 0.1; done
done`

func (m *Machine) unit(g *process.Group, name, command string, failed func(error)) *process.Service {
	return process.NewService(name+"-"+m.Name, g, func() process.Command {
		c := process.Command{Env: append(m.sickEnv(command), "MACHINE_ROOT="+m.root)}
		c.Program, c.Args = m.Enter("/bin/sh", []string{"-c", unitScript, "unit", m.kelpie, command})
		return c
	}, failed)
}

func (m *Machine) units() []*process.Service {
	all := []*process.Service{m.Redis, m.Sentinel, m.Keeper}
	if m.backups != nil {
		all = append(all, m.backups)
	}
	return all
}

// pids returns the process ids of all programs that a unit has started.
func (m *Machine) pids(unit string) []string {
	text, _ := os.ReadFile(filepath.Join(m.root, unit+".pids"))
	return strings.Fields(string(text))
}

// PID returns the process id of the program that a unit started last, or 0 if it has started none.
func (m *Machine) PID(unit string) (pid int) {
	if all := m.pids(unit); len(all) > 0 {
		pid, _ = strconv.Atoi(all[len(all)-1])
	}
	return pid
}

// Restarts counts the restarts of Redis servers and Sentinels on all machines.
func (t *Three) Restarts() (n int) {
	for _, m := range t.All {
		n += len(m.pids(UnitRedis)) + len(m.pids(UnitSentinel)) - 2
	}
	return n
}

// Signal sends a signal to the program of a unit. If the program ends because of it, the unit starts it again.
func (m *Machine) Signal(unit string, s syscall.Signal) {
	service := map[string]*process.Service{UnitRedis: m.Redis, UnitSentinel: m.Sentinel, UnitKeeper: m.Keeper}[unit]
	pid := m.PID(unit)
	// If the process is not in the unit's process group, the program has ended and its id may have been reused.
	if group, err := syscall.Getpgid(pid); pid > 0 && err == nil && group == service.PID() {
		_ = syscall.Kill(pid, s)
	}
}

// Hold keeps a unit from restarting its program if holds is true, and allows restarts again if it is false.
func (m *Machine) Hold(unit string, holds bool) error {
	path := filepath.Join(m.root, unit+".held")
	if holds {
		return os.WriteFile(path, nil, 0o600)
	}
	return os.RemoveAll(path)
}

// run runs a program on the machine, and returns its standard output.
func (m *Machine) run(ctx context.Context, program string, args ...string) ([]byte, error) {
	program, args = m.Enter(program, args)
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Env = append(os.Environ(), "MACHINE_ROOT="+m.root, "KELPIE_CONFIG=off", "KELPIE_REDIS="+m.url)
	out, err := cmd.Output()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		err = fmt.Errorf("%s on %s: %w: %s", args, m.Name, err, exit.Stderr)
	}
	return out, err
}

// Script runs a subcommand of "kelpie machines redis" on this machine.
func (m *Machine) Script(ctx context.Context, args ...string) error {
	_, err := m.run(ctx, m.kelpie, append([]string{"machines", "redis"}, args...)...)
	return err
}
