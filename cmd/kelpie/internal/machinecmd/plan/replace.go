package plan

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/machinecmd/hosts/scripts"
)

// One of the three machines is gone, and its successor cannot have the same address. "kelpie machines apply
// --replace OLD=NEW" then adds these steps to an ordinary apply:
//
//   - The two remaining machines change the passwords that they use among themselves, so that the old machine
//     cannot rejoin if it boots again.
//   - All hosts get the new list of addresses, and their nodes restart.
//   - The new machine is installed like any empty host.
//   - The two remaining Sentinels restart, so that they forget the old machine.
//
// The remaining machines keep a note "ID OLD NEW" until the end, from which a repeated command continues.

// Replace asks for an empty machine with a new address to take the place of a machine that is gone.
type Replace struct {
	Old, New string // their names; the list of hosts already has New in the place of Old
	Fresh
}

const openReplacement = `a replacement has not ended; repeat "kelpie machines apply --replace"`

// replacement is the state of a replacement during Apply.Plan.
type replacement struct {
	change              // its servers are the machines that stay
	old, address string // the addresses of the old machine and of the new machine
	// onlyLists says that only the lists of addresses change, and no passwords. That is enough if the replacement
	// has ended except on a host with only nodes, or if it cannot end as planned.
	onlyLists bool
}

// prepareReplacement finds out whether this apply begins or continues a replacement. If so, it rewrites the facts
// in s.all as if the hosts knew the new address already, so that the ordinary checks of addresses pass.
func (s *applyPlanner) prepareReplacement() (err error) {
	r := &replacement{change: change{Plan: &s.plan}}
	if s.Replace != nil {
		err = s.findReplacement(r)
	} else {
		s.findStrandedReplacement(r)
	}
	if r.old == "" || err != nil { // the address is the same, or the replacement has ended
		return err
	}
	r.all = s.all.where(func(h Host) bool { return h.IsConfigured && h.Address() != r.address })
	r.servers = r.all.Servers().where(Host.hasCopy)
	s.replacing, s.all = r, slices.Clone(s.all)
	for i := range s.all {
		s.all[i].Machines, s.all[i].Replacing = s.all.machines(), ""
	}
	if broken := r.all.where(func(h Host) bool { return h.Version == "" }); len(broken) > 0 && !s.Upgrades {
		return fmt.Errorf("%s: its package is missing or half installed. Add --package FILE, which installs it first", broken[0].Name)
	}
	return nil
}

// findReplacement fills in r for the flag --replace. The old address is the one that some host still lists, but
// that none of the three machines has. If a host has the note of an interrupted replacement, that note decides.
func (s *applyPlanner) findReplacement(r *replacement) error {
	successor, _ := s.all.Named(s.Replace.New)
	r.id, r.fresh, r.address = "replace-"+s.Replace.ID, s.Replace.Fresh, successor.Address()
	r.onlyLists = successor.IsConfigured
	for _, h := range s.all {
		for _, address := range h.Machines {
			if !slices.Contains(s.all.machines(), address) {
				r.old = address
			}
		}
	}
	for _, h := range s.all {
		if note := strings.Fields(h.Replacing); len(note) == 3 && note[2] == r.address {
			r.id, r.old, r.onlyLists = note[0], note[1], false
		}
	}
	return s.checkSuccessor(successor, s.all.Servers().where(func(h Host) bool { return h.Name != successor.Name }))
}

// findStrandedReplacement fills in r when there is no --replace, but the hosts have the note of an interrupted
// replacement that cannot end as planned: another machine has lost its data since, or the operator restores a
// backup. The note would otherwise block that apply or restore.
func (s *applyPlanner) findStrandedReplacement(r *replacement) {
	for _, h := range s.all {
		note := strings.Fields(h.Replacing)
		if len(note) != 3 {
			continue
		}
		lost := s.all.Servers().where(func(m Host) bool { return !m.hasCopy() && m.Address() != note[2] })
		strangers := s.all.Servers().where(func(m Host) bool { return !slices.Contains(slices.Concat(h.Machines, note), m.Address()) })
		if (s.Restore != nil || len(lost) > 0) && len(strangers) == 0 && slices.Contains(s.all.machines(), note[2]) {
			r.id, r.old, r.address, r.onlyLists = note[0], note[1], note[2], true
		}
	}
}

// checkSuccessor fails unless both other machines have data and know each other, and the new machine is empty or
// already known to them.
func (s *applyPlanner) checkSuccessor(successor Host, others Hosts) error {
	for _, h := range others {
		switch {
		case !h.IsConfigured || !h.hasCopy() || !slices.Contains(h.Machines, others[0].Address()) || !slices.Contains(h.Machines, others[1].Address()):
			return fmt.Errorf("%s: it is none of the three machines, or has no data. A replacement needs both other machines. "+
				"If one was lost during a replacement, name the new machine among the hosts, and leave out --replace", h.Name)
		case successor.Installed != "" && !slices.Contains(successor.Machines, successor.Installed):
			return fmt.Errorf(`%s: it is a further node; "kelpie machines remove %[1]s" makes it empty`, successor.Name)
		case (successor.Installed != "" || successor.HasFormerData) && !slices.Contains(h.Machines, successor.Address()):
			return fmt.Errorf("%s: it has files of an earlier installation in /etc/kelpie-redis or /var/lib/kelpie-redis; use an empty machine", successor.Name)
		}
	}
	return nil
}

// shutOutOld changes the passwords between the machines, and then gives all hosts the new address. With the old
// passwords, the old machine could come back as a third replica. A write confirmed by two machines might then be on
// only one of the three that count.
func (s *applyPlanner) shutOutOld() error {
	r := s.replacing
	if r == nil {
		return nil
	}
	if !r.onlyLists {
		r.beginReplacement()
	}
	for _, h := range r.all {
		set := h.step(fmt.Sprintf("put %s in the place of %s", r.address, r.old), append([]string{scripts.SetMachines}, s.all.machines()...)...)
		switch {
		case s.Replace == nil: // without --replace, there may be no master, so the nodes cannot drain
			r.stage(h, "addresses", set, h.step("restart the node", h.onUnits(scripts.RestartWithoutWaiting)...))
		case !r.onlyLists || slices.Contains(h.Machines, r.old):
			r.stage(h, "addresses", append([]Step{set}, h.restartNodes()...)...)
		}
	}
	return nil
}

func (r *replacement) beginReplacement() {
	first := r.servers[0]
	if programs := r.all.programs(); programs != "" {
		r.warn("these programs use Redis, and work only while both other machines do until they have the new address: %s", programs)
	}
	if !r.servers.havePassed(r.id, ownPasswords) {
		r.add(first.step("make sure that "+r.old+" is off", scripts.CheckGone, r.old).as(Wait))
	}
	awaitMaster := first.step("wait for a master", scripts.AwaitMaster).as(Wait)
	if slices.ContainsFunc(r.all, func(h Host) bool { return h.Replacing != "" }) {
		r.add(awaitMaster)
	} else {
		r.add(Step{Host: first.Name, What: "make sure that both other machines are well", Action: AwaitOthers, Address: r.old})
	}
	for _, h := range r.servers {
		r.add(h.step("begin the replacement", scripts.BeginReplacement, r.id, r.old, r.address).quiet())
	}
	r.changeOwnPasswords()
	r.add(awaitMaster.quiet())
}

// forgetOld restarts the Sentinels of the two remaining machines one after the other, once both know the new
// machine. At its start, each Sentinel drops the old machine from its configuration: see package machine.
func (s *applyPlanner) forgetOld() {
	r := s.replacing
	if r == nil {
		return
	}
	due := r.servers.where(func(Host) bool { return !r.onlyLists || s.Replace == nil })
	awaitOthers := func(h Host) Step {
		others := slices.DeleteFunc(s.all.machines(), func(address string) bool { return address == h.Address() })
		return h.step("wait until the Sentinel knows "+r.address, append([]string{scripts.AwaitKnown}, others...)...).as(Wait)
	}
	for _, h := range due {
		r.add(awaitOthers(h))
	}
	for _, h := range due {
		r.stage(h, "forgot", h.step("restart the Sentinel, so that it forgets "+r.old, scripts.RestartUnits, "kelpie-sentinel"), awaitOthers(h).quiet())
	}
	for _, h := range s.servers {
		r.add(h.step("end the replacement", scripts.EndReplacement).quiet())
	}
}

// WithReplacement returns the operator's list of hosts with the new machine in the place of the old machine. The
// operator may have made that change in the list already.
func WithReplacement(all Hosts, old string, successor Host) (Hosts, error) {
	all = slices.Clone(all)
	gone, hasOld := all.Named(old)
	known, hasNew := all.Named(successor.Name)
	if i := slices.IndexFunc(all, func(h Host) bool { return h.Chosen == old }); i >= 0 && !hasOld {
		gone, hasOld = all[i], true
	}
	switch {
	case hasOld && !gone.IsServer:
		return nil, fmt.Errorf(`%s is a further node: add the new one to the hosts, and run "kelpie machines apply"`, old)
	case hasNew && (!known.IsServer || hasOld && gone.Name != known.Name):
		return nil, fmt.Errorf("%s is one of the hosts already", successor.Name)
	case !hasOld && !hasNew:
		return nil, fmt.Errorf("%s is none of the hosts %s", old, all.names())
	case hasNew && successor.Chosen == "":
		return all, nil
	}
	successor.IsServer = true
	all[slices.IndexFunc(all, func(h Host) bool { return h.Name == cmp.Or(gone.Name, known.Name) })] = successor
	return all, nil
}
