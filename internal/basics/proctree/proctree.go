// Package proctree lists the processes of the machine, and finds the descendants of a process. Code that must kill
// or pause a program together with everything that the program has started needs this, because a signal to the
// process group misses children that have left the group.
package proctree

// Entry describes one process. Parent is the ID of its parent, and Group the ID of its process group.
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
