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

// The commands of kelpie-redis that have a unit.
const (
	UnitRedis    = "server"
	UnitSentinel = "sentinel"
	UnitKeeper   = "keep"
)

// unitScript does what the units of the package do: it runs a command, tells "after" how that has
// ended, and starts it again a second later. $1 is kelpie, and $2 the command.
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

// PID returns the process id of the last program of a unit, or 0.
func (m *Machine) PID(unit string) (pid int) {
	if all := m.pids(unit); len(all) > 0 {
		pid, _ = strconv.Atoi(all[len(all)-1])
	}
	return pid
}

// Restarts counts how often a Redis or a Sentinel was started again.
func (t *Three) Restarts() (n int) {
	for _, m := range t.All {
		n += len(m.pids(UnitRedis)) + len(m.pids(UnitSentinel)) - 2
	}
	return n
}

// Signal signals the program of a unit. If that ends it, the unit starts it again.
func (m *Machine) Signal(unit string, s syscall.Signal) {
	service := map[string]*process.Service{UnitRedis: m.Redis, UnitSentinel: m.Sentinel, UnitKeeper: m.Keeper}[unit]
	pid := m.PID(unit)
	if group, err := syscall.Getpgid(pid); pid > 0 && err == nil && group == service.PID() { // else it has ended
		_ = syscall.Kill(pid, s)
	}
}

// Hold keeps a unit from starting its program again, or lets it.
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

// Script runs a command of kelpie-redis.
func (m *Machine) Script(ctx context.Context, args ...string) error {
	_, err := m.run(ctx, m.kelpie, append([]string{"machines", "redis"}, args...)...)
	return err
}
