package plan

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/machinecmd/hosts/scripts"
)

// "kelpie machines remove" takes Kelpie off one host that runs only nodes, or off all hosts. It never removes just
// one of the three machines, because the cluster needs all three. The steps are ordered so that no job is lost: the
// nodes finish their jobs, the master makes a last backup, and the keepers and Sentinels stop before any Redis
// does.

const noLastBackup = "no master answers, so no backup of the present jobs is made; they stay only as files in /var/lib/kelpie-redis/kept-*"

// Remove returns the plan that removes the named host, which must run only nodes. If name is "", the plan removes
// the whole installation.
func Remove(all Hosts, name string) (p Plan, _ error) {
	due := all
	p.Question = fmt.Sprintf("This stops Kelpie on %s, and deletes its package, settings, passwords and tokens. The data and the backups stay. Remove it?", all.names())
	if name != "" {
		h, _ := all.Named(name)
		if h.IsServer || slices.Contains(h.Machines, h.Installed) {
			return p, fmt.Errorf(`%s is one of the three machines, and Kelpie needs all three. "kelpie machines apply" fills an empty one with its address`, name)
		}
		due = Hosts{h}
		p.Question = fmt.Sprintf("This lets the jobs of %s finish, and deletes Kelpie and its settings there. Remove it?", h.Name)
	}
	if err := cmp.Or(checkRemoval(due), due.checkNoCrontabs()); err != nil {
		return p, err
	}
	if guests := all.guestsOf(due...); guests != nil {
		p.warn("these nodes run in your own programs on %s, and go on taking jobs until you stop them: %s. "+
			"They cannot start again with the credential kelpie.redis, which is deleted", due.names(), strings.Join(guests, " "))
	}
	if name != "" && due[0].Agent.IsSetUp {
		p.add(all.deleteTokens(all.hashesOf(due[0].agentTokenName(), ""))...)
	}
	for _, h := range due.where(func(h Host) bool { return len(h.Nodes) > 0 }) {
		p.add(h.afterJobs(scripts.TryDrain, "stop it", h.onUnits(scripts.StopUnits)))
	}
	if running := due.where(func(h Host) bool { return h.IsMaster && h.Installed != "" }); len(running) > 0 {
		p.add(running[0].step("make a last backup", scripts.LastBackup, "before-remove").printing(Messages))
	} else if len(due.Servers().where(Host.hasCopy)) > 0 && !all.hasFinalBackup() {
		p.warn(noLastBackup)
	}
	for _, h := range due.Servers() {
		p.add(h.step("stop the Sentinel", scripts.StopUnits, "kelpie-keeper", "kelpie-sentinel"))
	}
	for _, h := range due {
		p.add(h.step("remove Kelpie", scripts.RemoveKelpie), h.step("list what is left", scripts.PrintLeftovers).printing(Result).quiet())
	}
	return p, nil
}

// hasFinalBackup reports whether the newest backup was made by a removal, which was then interrupted.
func (all Hosts) hasFinalBackup() bool {
	backups := all.Backups()
	return len(backups) > 0 && strings.HasPrefix(backups[0].Name, "before-remove-")
}

// checkRemoval refuses a host that "kelpie machines" did not set up. If several hosts are to be removed, it also
// refuses a list that leaves out one of the three machines.
func checkRemoval(due Hosts) error {
	for _, h := range due {
		switch {
		case h.HasOtherNode:
			return fmt.Errorf(`%s: it has a node that "kelpie machines" did not set up; "apt-get purge kelpie" there removes that`, h.Name)
		case !h.IsSupported:
			return fmt.Errorf("%s: it is no host of an installation", h.Name)
		}
	}
	installed := due.where(func(h Host) bool { return h.Installed != "" })
	for _, h := range installed {
		for _, address := range h.Machines {
			isNamed := slices.ContainsFunc(due, func(other Host) bool { return slices.Contains(other.Addresses, address) })
			if len(due) > 1 && !isNamed {
				return fmt.Errorf("%s: one of its three machines has the address %s, which is none of the hosts", h.Name, address)
			}
		}
	}
	return nil
}
