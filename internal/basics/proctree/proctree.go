// Package proctree reads the system's table of processes.
package proctree

// Entry is a line of that table.
type Entry struct {
	PID, Parent, Group int
	Name               string
	Zombie, Stopped    bool
}

// Below returns the descendants of a process, each after its parent.
func Below(pid int) (found []Entry) {
	children := map[int][]Entry{}
	for _, e := range All() {
		children[e.Parent] = append(children[e.Parent], e)
	}
	found = children[pid]
	delete(children, pid) // the table is not read at one moment, so it may have a cycle
	for i := 0; i < len(found); i++ {
		found = append(found, children[found[i].PID]...)
		delete(children, found[i].PID)
	}
	return found
}
