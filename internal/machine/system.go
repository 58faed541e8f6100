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

// kernelNumber reads a line such as "MemTotal: 4096 kB" from a file in /proc. It returns 0 without one.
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

// needsOnlyCPU reports that a process runs, is ready to run, or was stopped by a signal. One that
// waits for a disk or for a request does not.
func needsOnlyCPU(pid int64) bool {
	status := readText(fmt.Sprintf("/proc/%d/status", pid))
	return strings.Contains(status, "State:\tR") || strings.Contains(status, "State:\tT")
}

func runsDeletedProgram(pid int64) bool {
	program, _ := os.Readlink(fmt.Sprintf("/proc/%d/exe", pid))
	return strings.HasSuffix(program, " (deleted)")
}

// lacksOvercommit is false in chaos runs, whose machines share the kernel of another.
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
	out, _ := exec.CommandContext(ctx, "systemctl", "show", "--property="+names, unit).Output() // then nothing is known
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
