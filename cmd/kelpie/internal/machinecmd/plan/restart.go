package plan

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/machinecmd/hosts/scripts"
)

// After an update of Redis or of the kernel, "kelpie machines restart" restarts or reboots all hosts while the
// cluster keeps working. It takes one host at a time. A machine with Redis stops only when the other two can do
// without it, and each node finishes its jobs first. Each host notes that it is done, so that a repeated command
// does not restart it again.

// Reserve is a machine's report on the reserve: the replicas and Sentinels that a failover needs.
type Reserve struct {
	IsWhole bool     // both replicas and all Sentinels are ready
	MayFail bool     // any one machine may fail; that also needs nodes on two hosts
	Lacks   []string // what is missing, in words
	Blocked []string // addresses of the machines that keep the reserve from being whole
}

// MayStop reports whether the other two machines can do without the machine at this address. That is so if the
// reserve is whole, or if this machine is the only one that is not ready.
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

// Plan returns the steps. The settings of all nodes are checked first, so that no node is stopped that could not
// start again.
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
		// The command may have run on that host, and ended with its reboot.
		for _, h := range done.where(func(Host) bool { return r.Reboots }) {
			r.awaitReturn(&p, h, nil)
		}
	}
	if r.Reboots {
		p.Question = due.askAboutRuns()
	}
	slices.SortStableFunc(due, func(a, b Host) int { return cmp.Compare(turnOf(a, reserve), turnOf(b, reserve)) })
	for _, h := range due {
		p.add(h.configChecks()...)
	}
	for _, h := range due {
		r.addHost(&p, h, all, reserve)
	}
	if r.Only == "" {
		p.warnOfOtherNodes(all, all.guestsOf(all.where(func(Host) bool { return r.Reboots })...)...)
		for _, h := range all {
			p.add(h.step("end the "+r.how(), scripts.Forget, restarted).quiet())
		}
	}
	return p, nil
}

// turnOf ranks a host for the order of restarts, lowest first. A host that does not work, as after an interruption,
// comes first. The master comes last, so that only one failover is needed.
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

// restarted is the name of the note that a host gets when it is done, so that a repeated command skips the host.
const restarted = "restarted"

func (r Restart) addHost(p *Plan, h Host, all Hosts, reserve Reserve) {
	if h.IsServer {
		observer := all.Servers().where(func(other Host) bool { return other.Name != h.Name })[0]
		p.add(Step{Host: observer.Name, What: "make sure that " + h.Name + " may stop", Action: AwaitOthers, Address: h.Address()})
	}
	if r.Reboots {
		p.add(r.reboot(h, reserve).withGuests(all.guestsOf(h)))
		r.awaitReturn(p, h, all.guestsOf(h))
		return
	}
	if h.IsServer {
		p.add(h.step("restart Redis, the Sentinel and the keeper", scripts.RestartMachine), h.AwaitReserve())
	}
	p.add(h.restartAfterJobs()...)
	if !r.IgnoreFailing {
		p.add(h.watches()...)
	}
	if r.Only == "" {
		p.add(h.step("note the restart", scripts.Note, restarted, r.how()).quiet())
	}
}

// reboot returns the step that lets the jobs of a host finish, and reboots it. The jobs may take long, so the host
// waits for a whole reserve once more just before the reboot. That wait is left out for a machine that itself keeps
// the reserve from being whole.
func (r Restart) reboot(h Host, reserve Reserve) Step {
	var calls [][]string
	if h.IsServer && !slices.Contains(reserve.Blocked, h.Address()) {
		calls = append(calls, []string{scripts.AwaitReserve})
	}
	if r.Only == "" {
		calls = append(calls, []string{scripts.Note, restarted, r.how()})
	}
	if h.IsServer {
		calls = append(calls, h.expectAbsence(rebootTakes))
	}
	s := h.afterJobs(scripts.Drain, "reboot", append(calls, []string{"systemctl", "reboot"})...).as(Reboot)
	s.Rescue = append(s.Rescue, []string{scripts.Forget, restarted})
	return s
}

// The absence of a rebooting machine raises no alert for rebootTakes. When the machine is back, that silence is cut
// to noticedWithin, which is the time that the nodes need to notice its return.
const rebootTakes, noticedWithin = "15m", "30s"

// expectAbsence returns the call that silences the problems which the absence of the host causes.
func (h Host) expectAbsence(duration string) []string {
	return []string{"kelpie", "silence", "reserve:" + h.Address(), "--for", duration, "--json"}
}

// awaitReturn adds the steps that wait until a rebooted host works again. guests are the nodes that run there
// inside the operator's own programs.
func (r Restart) awaitReturn(p *Plan, h Host, guests []string) {
	if h.IsServer {
		p.add(h.AwaitReserve())
	}
	p.add(h.AwaitNodes()...)
	if h.IsServer {
		p.add(h.step("end its planned absence", h.expectAbsence(noticedWithin)...).quiet())
	}
	p.add(h.awaitGuests(guests)...)
	if !r.IgnoreFailing {
		p.add(h.watches()...)
	}
}
