package proctree

import (
	"bytes"
	"fmt"
	"os"
	"strconv"
)

// All lists all processes of the machine, with the parent of each, so that callers can find what a program has
// started. On Linux it reads them from /proc. A process that ends during the scan is left out.
func All() (all []Entry) {
	files, _ := os.ReadDir("/proc")
	for _, f := range files {
		pid, err := strconv.Atoi(f.Name())
		if err != nil {
			continue
		}
		stat, _ := os.ReadFile("/proc/" + f.Name() + "/stat") // empty if it is gone
		e, state := Entry{PID: pid}, ""
		// The format is "pid (name) state parent group ...". The name may contain spaces and parentheses, so search
		// for its end from the right.
		end := bytes.LastIndexByte(stat, ')')
		if _, err := fmt.Sscan(string(stat[end+1:]), &state, &e.Parent, &e.Group); err == nil {
			e.Name, e.Zombie = string(stat[bytes.IndexByte(stat, '(')+1:end]), state == "Z"
			e.Stopped = state[0] == 'T'
			all = append(all, e)
		}
	}
	return all
}
