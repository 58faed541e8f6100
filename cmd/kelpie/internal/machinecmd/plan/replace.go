package plan

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/machinecmd/hosts/scripts"
)

// Replace puts an empty machine with a new address in the place of one that is gone.
type Replace struct {
	Old, New string // their names; the hosts have New in the place of Old
	Fresh
}

const openReplacement = `a replacement has not ended; repeat "kelpie machines apply --replace"`

// replacement is the state of one in Apply.Plan.
type replacement struct {
	change              // its servers are the machines that stay
	old, address string // of the old machine, and of the new one
	onlyLists    bool   // the passwords stay: it has ended but for a further node, or cannot end as planned
}

// prepareReplacement gives s.all the addresses that the hosts will know.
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

// findStrandedReplacement lets a restore or a refill go on after a second loss.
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

// shutOutOld changes the passwords first. With the old ones, the old machine could come back as a third
// replica, and two confirmations would prove too little.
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
		case s.Replace == nil: // no master may serve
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

// forgetOld restarts both other Sentinels in turn. Each then drops the old machine: see package machine.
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

// WithReplacement returns the targets with the new machine in the place of the old one. They may have it already.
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
