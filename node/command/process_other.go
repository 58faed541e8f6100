//go:build !linux

package command

import (
	"context"

	"github.com/kelpiehq/kelpie/internal/basics/proctree"
)

// awaitExit has no portable form.
func awaitExit(int) bool { return false }

// endedBeforeExec has no portable form.
func endedBeforeExec(int) bool { return false }

// membersOf lists the processes in the process group of a program.
func membersOf(program int) (members []member) {
	if kill(-program, 0) != nil { // this saves the start of ps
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

// memoryFile has no portable form.
func memoryFile(string) (path string, ok bool) { return "", false }

// Reap only waits until ctx ends. It is needed in containers, which run Linux.
func Reap(ctx context.Context) { <-ctx.Done() }
