package machine

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"time"

	"github.com/kelpiehq/kelpie/internal/redis/health"
)

// Redis cannot say everything about itself, least of all when it hangs or is down. The helpers here ask Linux and
// systemd instead: whether a process waits for a CPU or for its disk, whether its program was updated, and whether
// its unit is stopped. Where they cannot find out, they return a zero value, so that the keeper goes on without
// that fact. stopProcess is how the keeper ends a Redis or a Sentinel.

// kernelNumber returns the number from a line such as "MemTotal: 4096 kB" in a file of /proc, or 0 if there is no
// such line.
func kernelNumber(path, name string) int64 {
	for line := range strings.Lines(readText(path)) {
		if words := strings.Fields(line); len(words) > 1 && words[0] == name {
			return number(words[1])
		}
	}
	return 0
}

// cpuWait returns how long a process has waited for a CPU since its start, or 0.
func cpuWait(pid int64) time.Duration {
	if words := strings.Fields(readText(fmt.Sprintf("/proc/%d/schedstat", pid))); len(words) > 1 {
		return time.Duration(number(words[1]))
	}
	return 0
}

// needsOnlyCPU reports whether a process is running, is ready to run, or was stopped by a signal. It is false for a
// process that waits for a disk or for a request.
func needsOnlyCPU(pid int64) bool {
	status := readText(fmt.Sprintf("/proc/%d/status", pid))
	return strings.Contains(status, "State:\tR") || strings.Contains(status, "State:\tT")
}

// runsDeletedProgram reports whether the program file of a process was replaced or deleted since its start, as by
// an update of its package.
func runsDeletedProgram(pid int64) bool {
	program, _ := os.Readlink(fmt.Sprintf("/proc/%d/exe", pid))
	return strings.HasSuffix(program, " (deleted)")
}

// lacksOvercommit reports whether vm.overcommit_memory differs from 1, the value that Redis needs to fork reliably.
// It is false in chaos tests, whose simulated machines have no kernel of their own.
func lacksOvercommit() bool {
	mode := readText(health.Root(), "/proc/sys/vm/overcommit_memory")
	return mode != "" && mode != "1"
}

func hostName() string {
	name, _ := os.Hostname() // without a name, the address stands for it
	if health.Root() != "" {
		return cmp.Or(readText(health.Root(), "/etc/hostname"), name)
	}
	return name
}

// awaitAddress waits until the machine has its address, without which Redis would exit.
func (h *host) awaitAddress(ctx context.Context) error {
	for {
		socket, err := new(net.ListenConfig).ListenPacket(ctx, "udp", net.JoinHostPort(h.self, "0"))
		if err == nil {
			return socket.Close()
		}
		if !errors.Is(err, syscall.EADDRNOTAVAIL) { // Redis will report any other fault
			return nil
		}
		h.say("waiting until this machine has its address %s", h.self)
		if !sleep(ctx, tick) {
			return ctx.Err()
		}
	}
}

// unitProperties asks systemd for properties of a unit, whose names are separated by commas.
func unitProperties(ctx context.Context, unit, names string) fields {
	if health.Root() != "" {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	// After an error, no property is known.
	out, _ := exec.CommandContext(ctx, "systemctl", "show", "--property="+names, unit).Output()
	return splitFields(string(out), "\n", "=")
}

// unitState returns "masked" or "stopped" for a unit that systemd will not start, and else "".
func unitState(ctx context.Context, unit string) string {
	switch state := unitProperties(ctx, unit, "LoadState,ActiveState"); {
	case state["LoadState"] == "masked":
		return "masked"
	case state["ActiveState"] == "inactive", state["ActiveState"] == "failed":
		return "stopped"
	}
	return ""
}

// stopProcess sends SIGTERM, calls begun, and sends SIGKILL if the process is still there after a second.
func stopProcess(ctx context.Context, pid int64, begun func()) error {
	if pid <= 1 {
		return errors.New("its process id is unknown")
	}
	p, err := os.FindProcess(int(pid)) // on Linux a handle, which no later process can take over
	if err != nil {
		return err
	}
	defer p.Release()
	if err := p.Signal(syscall.SIGTERM); err != nil {
		return err
	}
	begun()
	for end := uptime() + time.Second; uptime() < end && sleep(ctx, 20*time.Millisecond); {
		if p.Signal(syscall.Signal(0)) != nil {
			return nil
		}
	}
	if err := p.Kill(); !errors.Is(err, os.ErrProcessDone) {
		return err
	}
	return nil
}
