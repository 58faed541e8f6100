package plan

import (
	"cmp"
	"fmt"
	"slices"
)

// Reserve is what a machine says about the reserve.
type Reserve struct {
	IsWhole bool
	MayFail bool // any one machine; that also needs nodes on two hosts
	Lacks   []string
	Blocked []string // addresses of the machines that keep it from being whole
}

// MayStop reports that the other two machines can do without this one.
func (r Reserve) MayStop(address string) bool {
	return r.IsWhole || slices.Equal(r.Blocked, []string{address})
}

// Restart restarts hosts one after the other, without interrupting a job.
type Restart struct {
	Only          string // the name of one host, or ""
	Reboots       bool
	IgnoreFailing bool
}

func (r Restart) how() string {
	if r.Reboots {
		return "reboot"
	}
	return "restart"
}

// Plan returns the steps.
func (r Restart) Plan(all Hosts, reserve Reserve) (p Plan, _ error) {
	if err := all.CheckInstalled(); err != nil {
		return p, err
	}
	due := all.where(func(h Host) bool { return h.Restarted != r.how() })
	if r.Only != "" {
		only, ok := all.Named(r.Only)
		if !ok {
			return p, fmt.Errorf("%s is none of the hosts %s", r.Only, all.names())
		}
		due = Hosts{only}
	} else if done := all.where(func(h Host) bool { return h.Restarted == r.how() }); len(done) > 0 {
		p.warn("this continues an interrupted %s, which has done %s", r.how(), done.names())
	}
	slices.SortStableFunc(due, func(a, b Host) int { return cmp.Compare(turnOf(a, reserve), turnOf(b, reserve)) })
	for _, h := range due {
		p.add(h.configChecks()...)
	}
	for _, h := range due {
		r.addHost(&p, h, all.Servers())
	}
	if r.Only == "" {
		p.add(all.NameOtherNodes())
		for _, h := range all {
			p.add(h.step("end the "+r.how(), "end_restart").quiet())
		}
	}
	return p, nil
}

// turnOf puts a host that does not work first, as after an interruption. The master is last, so it changes only once.
func turnOf(h Host, reserve Reserve) int {
	switch {
	case slices.Contains(reserve.Blocked, h.Address()):
		return 0
	case h.hasNode("stopped"):
		return 1
	case h.IsServer && !h.IsReplica:
		return 3
	}
	return 2
}

func (r Restart) addHost(p *Plan, h Host, servers Hosts) {
	observer := servers.where(func(other Host) bool { return other.Name != h.Name })[0]
	steps, undo := h.drains("drain")
	if h.IsServer {
		check := Step{Host: observer.Name, What: "make sure that " + h.Name + " may stop", Action: AwaitOthers, Address: h.Address()}
		p.add(check)
		steps = append(steps, check.quiet()) // the jobs may have taken long
	}
	p.addWithUndo(undo, steps...)
	switch restart := append([]string{"restart_machine"}, h.units()...); {
	case r.Reboots:
		p.addWithUndo(undo, h.step("reboot").as(Reboot))
	case h.IsServer:
		p.add(h.step("restart Redis, the Sentinel, the keeper and the node", restart...))
	default:
		p.add(h.step("restart the node", restart...))
	}
	if h.IsServer {
		p.add(h.AwaitReserve())
	}
	p.add(h.AwaitNodes()...)
	if !r.IgnoreFailing {
		p.add(h.watches()...)
	}
	if r.Only == "" {
		p.add(h.step("note the "+r.how(), "note_restart", r.how()).quiet())
	}
}
