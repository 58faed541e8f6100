//go:build !linux

package process

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
)

// adoptOrphans does nothing: only Linux has a call for it.
func adoptOrphans() {}

// table lists all processes.
func table() (all []entry) {
	out, _ := exec.Command("/bin/ps", "-A", "-o", "pid=", "-o", "ppid=", "-o", "pgid=", "-o", "stat=", "-o", "comm=").Output()
	for line := range strings.Lines(string(out)) {
		e, state := entry{}, ""
		if _, err := fmt.Sscan(line, &e.pid, &e.parent, &e.group, &state, &e.name); err == nil {
			e.name, e.zombie = filepath.Base(e.name), strings.HasPrefix(state, "Z")
			all = append(all, e)
		}
	}
	return all
}
