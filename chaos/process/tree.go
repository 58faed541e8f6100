package process

import (
	"slices"
	"syscall"
	"time"

	"github.com/kelpiehq/kelpie/internal/basics/proctree"
)

// PauseAll freezes the process with all its descendants, also those with a group or a session
// of their own. resume continues them.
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

// TermCommand is Term for "sh -c". Unless the shell has replaced itself by the command, the
// signal goes to its children, since it would not pass it on.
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

// OwnDescendants makes the group own all descendants of this program, also those that leave
// their process group. So a program may have only one such group, and no other children. On
// Linux it also owns those whose parent has ended. end kills them all; call it before Close.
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

// started reports whether pid is a Child. The caller holds the lock.
func (g *Group) started(pid int) bool {
	return slices.ContainsFunc(g.children, func(c *Child) bool { return c.PID() == pid })
}

// track tells the watchdog which process groups have come and gone, and returns those that exist.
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

// killDescendants gives up after 5 s: a process may belong to another user.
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
