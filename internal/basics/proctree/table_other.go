//go:build !linux

package proctree

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
)

// All lists all processes of the machine, with the parent of each, so that callers can find what a program has
// started. Systems such as macOS have no /proc, so this version parses the output of ps. If ps cannot be run, the
// list is empty.
func All() (all []Entry) {
	out, _ := exec.Command("/bin/ps", "-A", "-o", "pid=", "-o", "ppid=", "-o", "pgid=", "-o", "stat=", "-o", "comm=").Output()
	for line := range strings.Lines(string(out)) {
		e, state := Entry{}, ""
		if _, err := fmt.Sscan(line, &e.PID, &e.Parent, &e.Group, &state, &e.Name); err == nil {
			e.Name, e.Zombie = filepath.Base(e.Name), strings.HasPrefix(state, "Z")
			e.Stopped = state[0] == 'T'
			all = append(all, e)
		}
	}
	return all
}
