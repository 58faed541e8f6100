package process

import (
	"bytes"
	"fmt"
	"os"
	"strconv"

	"golang.org/x/sys/unix"
)

// adoptOrphans makes this program the parent of each descendant whose own parent ends.
func adoptOrphans() { _ = unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0) }

// table lists all processes.
func table() (all []entry) {
	files, _ := os.ReadDir("/proc")
	for _, f := range files {
		pid, err := strconv.Atoi(f.Name())
		if err != nil {
			continue
		}
		stat, _ := os.ReadFile("/proc/" + f.Name() + "/stat") // empty if it is gone
		e, state := entry{pid: pid}, ""
		// "pid (name) state parent group ...", and the name may hold anything
		end := bytes.LastIndexByte(stat, ')')
		if _, err := fmt.Sscan(string(stat[end+1:]), &state, &e.parent, &e.group); err == nil {
			e.name, e.zombie = string(stat[bytes.IndexByte(stat, '(')+1:end]), state == "Z"
			all = append(all, e)
		}
	}
	return all
}
