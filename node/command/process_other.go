//go:build !linux

package command

import (
	"context"

	"github.com/kelpiehq/kelpie/internal/basics/proctree"
)

// On Linux, a node uses special system calls and /proc to supervise the programs that run its jobs. These are the
// substitutes for all other systems, such as macOS. Most of them do nothing, so the guarantees are weaker: for
// example, programs keep running if their node is killed.

// awaitExit returns false, because there is no portable way to wait for a process without reaping it. The caller
// then uses an ordinary wait.
func awaitExit(int) bool { return false }

// endedBeforeExec returns false, because there is no portable way to tell that a process died between fork and
// exec.
func endedBeforeExec(int) bool { return false }

// membersOf lists the processes in the process group of a program.
func membersOf(program int) (members []member) {
	if kill(-program, 0) != nil { // the group is empty, so there is no need to start ps
		return nil
	}
	for _, e := range proctree.All() {
		if e.Group == program {
			members = append(members, member{pid: e.PID, group: e.Group, name: e.Name, isZombie: e.Zombie})
		}
	}
	return members
}

// tether does nothing, because only Linux can kill a process group when the node dies.
type tether struct{}

func newTether() (tether, error) { return tether{}, nil }
func (tether) attach(int)        {}
func (tether) close()            {}

// memoryFile always fails, because a file that exists only in the node's memory needs Linux's /proc.
func memoryFile(string) (path string, ok bool) { return "", false }

// Reap only waits until ctx ends. It is needed in containers, which run Linux.
func Reap(ctx context.Context) { <-ctx.Done() }
