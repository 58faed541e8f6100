package command

import (
	"bytes"
	"context"
	"errors"
	"os"
	"os/signal"
	"slices"
	"strconv"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// attributes make a child the leader of its own session, killed when its node
// dies.
func attributes() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Setsid: true, Pdeathsig: syscall.SIGKILL}
}

// awaitExit waits for the end of a child and leaves it unreaped.
func awaitExit(pid int) bool {
	for {
		if err := unix.Waitid(unix.P_PID, pid, nil, unix.WEXITED|unix.WNOWAIT, nil); !errors.Is(err, unix.EINTR) {
			return err == nil
		}
	}
}

// endedBeforeExec reports that a child, which has ended and is not reaped yet, never became the program.
func endedBeforeExec(pid int) bool {
	const forkNoExec = 0x40 // PF_FORKNOEXEC of the kernel
	p, found := readProcess(pid)
	return found && p.isZombie && p.parent == strconv.Itoa(os.Getpid()) && p.flags&forkNoExec != 0
}

// reapEvery is the interval of Reap. An orphan stays a zombie at least this long, so
// other code that waits for its own child gets there first.
const reapEvery = time.Second

// Reap reaps the orphaned processes that process 1 of a container inherits, until ctx
// ends. It skips the programs that this package started, and children that other code
// waits for within a second. It has nothing to do unless this process is process 1 or
// a subreaper.
func Reap(ctx context.Context) {
	ended := make(chan os.Signal, 1)
	signal.Notify(ended, syscall.SIGCHLD)
	defer signal.Stop(ended)
	var seen map[int]bool
	for {
		now := zombies()
		for pid := range now {
			if seen[pid] && !known.has(pid) {
				_, _ = syscall.Wait4(pid, nil, syscall.WNOHANG, nil)
				delete(now, pid)
			}
		}
		seen = now
		if len(seen) == 0 {
			select {
			case <-ctx.Done():
			case <-ended:
			}
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(reapEvery):
		}
	}
}

// zombies lists the children of this process that wait to be reaped.
func zombies() map[int]bool {
	found, self := map[int]bool{}, strconv.Itoa(os.Getpid())
	for _, p := range allProcesses() {
		if p.isZombie && p.parent == self {
			found[p.pid] = true
		}
	}
	return found
}

// hasLiveMember reports whether a process group has a member that is no zombie.
func hasLiveMember(group int) bool {
	id := strconv.Itoa(group)
	return slices.ContainsFunc(allProcesses(), func(p processInfo) bool { return p.group == id && !p.isZombie })
}

type processInfo struct {
	pid           int
	parent, group string
	isZombie      bool
	flags         uint64
}

func allProcesses() (all []processInfo) {
	entries, _ := os.ReadDir("/proc")
	for _, entry := range entries {
		pid, err := strconv.Atoi(entry.Name())
		if err != nil {
			continue
		}
		if p, found := readProcess(pid); found {
			all = append(all, p)
		}
	}
	return all
}

func readProcess(pid int) (p processInfo, found bool) {
	stat, err := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/stat")
	// "pid (name) state parent group session tty tpgid flags ...", and the name may hold anything
	fields := bytes.Fields(stat[bytes.LastIndexByte(stat, ')')+1:])
	if err != nil || len(fields) < 7 {
		return p, false
	}
	flags, _ := strconv.ParseUint(string(fields[6]), 10, 64)
	return processInfo{pid, string(fields[1]), string(fields[2]), string(fields[0]) == "Z", flags}, true
}
