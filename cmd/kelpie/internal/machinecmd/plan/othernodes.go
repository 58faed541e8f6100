package plan

import (
	"net/netip"
	"slices"
	"strings"
)

// Not every live node of a cluster is a systemd unit that "kelpie machines" manages. Some run on hosts that the
// operator has not named, and some inside the operator's own Go programs. A command cannot upgrade or restart these
// unmanaged nodes, so it names them in a warning.
//
// An unmanaged node that runs on one of the named hosts is called a guest of that host. A reboot would interrupt
// its jobs, so the reboot drains it first, and afterwards waits for it.

// unmanagedNodes returns the live nodes that are not a unit on any of the hosts.
func (all Hosts) unmanagedNodes() (nodes []LiveNode) {
	for _, h := range all {
		nodes = append(nodes, h.LiveNodes...)
	}
	for _, h := range all {
		for _, own := range h.Nodes {
			nodes = slices.DeleteFunc(nodes, func(n LiveNode) bool { return n.Name == own.Name })
		}
	}
	return nodes
}

func namesOf(nodes []LiveNode) (names []string) {
	for _, n := range nodes {
		names = append(names, n.Name)
	}
	return slices.Compact(slices.Sorted(slices.Values(names)))
}

func (all Hosts) otherNodeNames() []string { return namesOf(all.unmanagedNodes()) }

// guestsOf returns the names of the guests of some hosts.
func (all Hosts) guestsOf(hosts ...Host) []string {
	return namesOf(slices.DeleteFunc(all.unmanagedNodes(), func(n LiveNode) bool { return !slices.ContainsFunc(hosts, n.runsOn) }))
}

// runsOn reports whether the node runs on the host h, judging by its gossip address. A node that has none, or a
// loopback address, is recognized by its default name, which is HOST or HOST-INSTANCE.
func (n LiveNode) runsOn(h Host) bool {
	if at, err := netip.ParseAddrPort(n.Address); err == nil && !at.Addr().IsLoopback() {
		return slices.Contains(h.Addresses, at.Addr().String())
	}
	return h.Agent.Host != "" && strings.HasPrefix(n.Name+"-", h.Agent.Host+"-")
}

// withGuests extends a step from Host.afterJobs, so that it first drains the guests too, and resumes them if it
// fails.
func (s Step) withGuests(guests []string) Step {
	if guests == nil {
		return s
	}
	s.What = "drain node " + strings.Join(guests, " and ") + ", " + s.What
	s.Calls = slices.Insert(s.Calls, 0, append([]string{"kelpie", "nodes", "drain", "--wait", "--timeout", "auto", "--json"}, guests...))
	for _, name := range guests {
		s.Rescue = append(s.Rescue, []string{"kelpie", "nodes", "resume", name})
	}
	return s
}

// awaitGuests returns the steps that wait until the guests of a host take jobs again.
func (h Host) awaitGuests(guests []string) (steps []Step) {
	for _, name := range guests {
		s := h.step("wait until node "+name+" takes jobs", "kelpie", "nodes", name, "--wait-for", "1", "--timeout", "2m").as(Wait)
		s.Remedy = "start the program of that node, and enable its unit; if the node is not meant to return, just repeat the command"
		steps = append(steps, s)
	}
	return steps
}

// LeftAlone returns the warning that a command does not reach the unmanaged nodes, or "" if there are none.
func (all Hosts) LeftAlone() string { return leftAlone(all.otherNodeNames()) }

func leftAlone(names []string) string {
	if len(names) == 0 {
		return ""
	}
	return "these nodes are left alone, since they run on other hosts or in your own programs: " + strings.Join(names, " ")
}

// warnOfOtherNodes adds the warning about unmanaged nodes to the plan. It leaves out the nodes named in "reached",
// which the command does handle.
func (p *Plan) warnOfOtherNodes(all Hosts, reached ...string) {
	names := slices.DeleteFunc(all.otherNodeNames(), func(name string) bool { return slices.Contains(reached, name) })
	if warning := leftAlone(names); warning != "" {
		p.warn("%s", warning)
	}
}
