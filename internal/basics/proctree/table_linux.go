package proctree

import (
	"bytes"
	"fmt"
	"os"
	"strconv"
)

// All lists all processes.
func All() (all []Entry) {
	files, _ := os.ReadDir("/proc")
	for _, f := range files {
		pid, err := strconv.Atoi(f.Name())
		if err != nil {
			continue
		}
		stat, _ := os.ReadFile("/proc/" + f.Name() + "/stat") // empty if it is gone
		e, state := Entry{PID: pid}, ""
		// "pid (name) state parent group ...", and the name may hold anything
		end := bytes.LastIndexByte(stat, ')')
		if _, err := fmt.Sscan(string(stat[end+1:]), &state, &e.Parent, &e.Group); err == nil {
			e.Name, e.Zombie = string(stat[bytes.IndexByte(stat, '(')+1:end]), state == "Z"
			e.Stopped = state[0] == 'T'
			all = append(all, e)
		}
	}
	return all
}
