package process

import (
	"slices"
	"syscall"
	"time"

	"github.com/kelpiehq/kelpie/internal/basics/proctree"
)

// A signal to a child's process group misses any descendant that has started a process group or a session of its
// own. A simulated freeze would then be incomplete, and such processes would be left over after a run. The
// functions here find descendants in the system's table of processes, so that they can be paused, terminated and
// killed too.

// PauseAll freezes the process and all its descendants, including those with their own process group or session.
// resume continues them.
func (c *Child) PauseAll() (resume func()) {
	c.Pause()
	var groups []int
	for more := true; more; { // a process may start another one before the signal reaches it
		more = false
		for _, e := range proctree.Below(c.PID()) {
			if e.Group != c.PID() && !slices.Contains(groups, e.Group) {
				groups, more = append(groups, e.Group), true
				_ = syscall.Kill(-e.Group, syscall.SIGSTOP) // it may be gone already
			}
		}
	}
	return func() {
		for _, group := range groups {
			_ = syscall.Kill(-group, syscall.SIGCONT)
		}
		c.Resume()
	}
}

// TermCommand is Term for a child that was started as "sh -c COMMAND". A shell does not pass the signal on. So
// unless the shell has replaced itself with the command, the signal goes to the shell's children.
func (c *Child) TermCommand() {
	all, sent := proctree.All(), false
	isShell := slices.ContainsFunc(all, func(e proctree.Entry) bool { return e.PID == c.PID() && e.Name == "sh" })
	for _, e := range all {
		if isShell && e.Parent == c.PID() && syscall.Kill(e.PID, syscall.SIGTERM) == nil {
			sent = true
		}
	}
	if !sent {
		c.Term()
	}
}

// trackEvery is how often the watchdog learns of new descendants.
const trackEvery = 500 * time.Millisecond

// OwnDescendants makes the group responsible for all descendants of this program, including those that leave their
// process group. On Linux that includes descendants whose parent has ended. A program may have only one such group,
// and no children outside of it. end kills all descendants, and must be called before Close.
func (g *Group) OwnDescendants() (end func()) {
	adoptOrphans()
	stop, stopped := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(stopped)
		for known := []int(nil); ; {
			known = g.track(known)
			select {
			case <-stop:
				g.killDescendants()
				g.track(known)
				return
			case <-time.After(trackEvery):
			}
		}
	}()
	return func() {
		close(stop)
		<-stopped
	}
}

// descendants returns the living descendants of this program, without the watchdog. It reaps
// the orphans that have ended. The caller holds the lock.
func (g *Group) descendants() (alive []proctree.Entry) {
	self, own := syscall.Getpid(), syscall.Getpgrp()
	for _, e := range proctree.Below(self) {
		switch {
		case e.Group == own, e.Group == g.watchdog.Process.Pid:
		case !e.Zombie:
			alive = append(alive, e)
		case e.Parent == self && !g.started(e.PID):
			_, _ = syscall.Wait4(e.PID, nil, syscall.WNOHANG, nil)
		}
	}
	return alive
}

// started reports whether pid belongs to a Child of this group. The caller holds the lock.
func (g *Group) started(pid int) bool {
	return slices.ContainsFunc(g.children, func(c *Child) bool { return c.PID() == pid })
}

// track tells the watchdog which process groups of descendants have appeared or ended since known, and returns the
// groups that exist now.
func (g *Group) track(known []int) (now []int) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, e := range g.descendants() {
		if !g.started(e.Group) && !slices.Contains(now, e.Group) {
			now = append(now, e.Group)
		}
	}
	for _, group := range known {
		if !slices.Contains(now, group) {
			_ = g.send("out %d", group) // Close reports a watchdog that is gone
		}
	}
	for _, group := range now {
		if !slices.Contains(known, group) {
			_ = g.send("in %d", group)
		}
	}
	return now
}

// killDescendants kills all descendants. It gives up after 5 s, because a process of another user cannot be killed.
func (g *Group) killDescendants() {
	g.mu.Lock()
	defer g.mu.Unlock()
	for until := time.Now().Add(5 * time.Second); time.Now().Before(until); time.Sleep(5 * time.Millisecond) {
		alive := g.descendants()
		if len(alive) == 0 {
			return
		}
		for _, e := range alive {
			_ = syscall.Kill(e.PID, syscall.SIGKILL)
		}
	}
}
