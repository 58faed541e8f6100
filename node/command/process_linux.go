package command

import (
	"bytes"
	"context"
	"errors"
	"os"
	"os/signal"
	"strconv"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// Running the programs of jobs safely needs a few things that only Linux offers: killing a program when its node
// dies, waiting for an exit without releasing the PID, and finding a program's children in /proc. process_other.go
// has the substitutes for other systems.
//
// A node that is process 1 of a container also inherits all orphaned processes. They would stay as zombies forever,
// so Reap waits for them.

// attributes makes a program the leader of its own session, and tells the kernel to kill the program when the node
// dies. That covers the moment between the start and tether.attach, from which on the kernel kills the program's
// whole process group.
func attributes() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Setsid: true, Pdeathsig: syscall.SIGKILL}
}

// awaitExit waits until the child pid has exited, and reports whether the wait succeeded. It does not reap the
// child, so no other process can get the PID yet.
func awaitExit(pid int) bool {
	for {
		if err := unix.Waitid(unix.P_PID, pid, nil, unix.WEXITED|unix.WNOWAIT, nil); !errors.Is(err, unix.EINTR) {
			return err == nil
		}
	}
}

// endedBeforeExec reports whether a child died between fork and exec, so that its program never ran. The child must
// not have been reaped yet.
func endedBeforeExec(pid int) bool {
	const forkNoExec = 0x40 // PF_FORKNOEXEC of the kernel
	p, found := readProcess(pid)
	return found && p.isZombie && p.parent == os.Getpid() && p.flags&forkNoExec != 0
}

// reapEvery is the interval between two rounds of Reap. Reap takes only zombies that it has seen in two rounds, so
// that other code in this process has time to wait for its own children.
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
	found, self := map[int]bool{}, os.Getpid()
	for _, pid := range allPIDs() {
		if p, _ := readProcess(pid); p.isZombie && p.parent == self {
			found[p.pid] = true
		}
	}
	return found
}

// membersOf lists the processes in the session of a program. It runs after each job, so it must be cheap: it finds
// the session of each process with one system call, and reads the files in /proc only for the members.
func membersOf(program int) (members []member) {
	for _, pid := range allPIDs() {
		if session, err := unix.Getsid(pid); err != nil || session != program {
			continue
		}
		if p, found := readProcess(pid); found {
			members = append(members, p.member)
		}
	}
	return members
}

type processInfo struct {
	member
	parent int
	flags  uint64
}

func allPIDs() (pids []int) {
	proc, err := os.Open("/proc")
	if err != nil {
		return nil
	}
	defer proc.Close()
	names, _ := proc.Readdirnames(0)
	for _, name := range names {
		if name[0] > '9' { // not a PID; skip it here, because a failing Atoi would allocate
			continue
		}
		if pid, err := strconv.Atoi(name); err == nil {
			pids = append(pids, pid)
		}
	}
	return pids
}

func readProcess(pid int) (p processInfo, found bool) {
	stat, err := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/stat")
	// The format is "pid (name) state parent group session tty tpgid flags ...". The name can contain spaces and
	// parentheses, so search for the last parenthesis.
	nameEnd := bytes.LastIndexByte(stat, ')')
	fields := bytes.Fields(stat[nameEnd+1:])
	if err != nil || len(fields) < 7 {
		return p, false
	}
	p.pid = pid
	p.name = string(stat[bytes.IndexByte(stat, '(')+1 : nameEnd])
	p.isZombie = string(fields[0]) == "Z"
	p.parent, _ = strconv.Atoi(string(fields[1]))
	p.group, _ = strconv.Atoi(string(fields[2]))
	p.flags, _ = strconv.ParseUint(string(fields[6]), 10, 64)
	return p, true
}
