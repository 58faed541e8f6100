package plan

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// Replace puts an empty machine with a new address in the place of one that is gone.
type Replace struct {
	New string // its name, which the hosts have in the place of the old one
	Fresh

	old, address string // of the old machine, and of the new one
}

const openReplacement = `a replacement has not ended; repeat "kelpie machines apply --replace"`

// prepareReplacement gives s.all the addresses that the hosts will know.
func (s *application) prepareReplacement() error {
	r := *s.Replace
	s.Replace = &r
	successor, _ := s.all.Named(r.New)
	others := s.all.Servers().where(func(h Host) bool { return h.Name != r.New })
	r.address = successor.Address()
	if err := s.checkSuccessor(successor, others); err != nil {
		return err
	}
	c := &change{Plan: &s.plan, fresh: r.Fresh, id: "replace-" + r.ID, servers: others}
	c.all = s.all.where(func(h Host) bool { return h.IsConfigured && h.Name != r.New })
	for _, h := range others {
		for _, address := range slices.DeleteFunc(slices.Clone(h.Machines), func(a string) bool { return slices.Contains(s.all.machines(), a) }) {
			r.old = address
		}
	}
	for _, h := range s.all {
		if note := strings.Fields(h.Replacing); len(note) == 3 && note[2] == r.address {
			c.id, r.old = note[0], note[1]
		}
	}
	if r.old == "" { // the address is the same, or the replacement has ended
		return nil
	}
	s.replacing, s.all = c, slices.Clone(s.all)
	for i := range s.all {
		s.all[i].Machines, s.all[i].Replacing = s.all.machines(), ""
	}
	return c.all.checkUpgraded()
}

func (s *application) checkSuccessor(successor Host, others Hosts) error {
	for _, h := range others {
		switch {
		case !h.IsConfigured || !h.hasCopy() || !slices.Contains(h.Machines, others[0].Address()) || !slices.Contains(h.Machines, others[1].Address()):
			return fmt.Errorf("%s: it is none of the three machines, or has no data. A replacement needs both other machines", h.Name)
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
func (s *application) shutOutOld() error {
	c, r := s.replacing, s.Replace
	if c == nil {
		return nil
	}
	first, isBegun := c.servers[0], len(c.all.where(func(h Host) bool { return h.Replacing != "" })) > 0
	if programs := c.all.programs(); programs != "" {
		c.warn("these programs use Redis, and work only while both other machines do until they have the new address: %s", programs)
	}
	if !c.servers.havePassed(c.id, "own-passwords") {
		c.add(first.step("make sure that "+r.old+" is off", "check_gone", r.old).as(Wait))
	}
	if move := (change{Plan: c.Plan, id: c.servers.changeID(), servers: c.servers}); move.isSwitching() {
		move.switchRedis() // the old machine has died within it
	}
	if isBegun {
		c.add(first.step("wait for a master", "await_master").as(Wait))
	} else {
		c.add(Step{Host: first.Name, What: "make sure that both other machines are well", Action: AwaitOthers, Address: r.old})
	}
	for _, h := range c.servers {
		c.add(h.step("begin the replacement", "begin_replacement", c.id, r.old, r.address).quiet())
	}
	c.changeOwnPasswords()
	c.add(first.step("wait for a master", "await_master").as(Wait).quiet())
	for _, h := range c.all {
		set := h.step(fmt.Sprintf("put %s in the place of %s", r.address, r.old), append([]string{"set_machines"}, s.all.machines()...)...)
		c.stage(h, "addresses", append([]Step{set}, h.restartNodes()...)...)
	}
	return nil
}

// forgetOld restarts both other Sentinels in turn. Each then drops the old machine: see package machine.
func (s *application) forgetOld() {
	c, r := s.replacing, s.Replace
	if c == nil {
		return
	}
	for _, h := range c.servers {
		c.add(h.step("wait until the Sentinel knows "+r.address, "await_known", r.address).as(Wait))
	}
	for i, h := range c.servers {
		c.stage(h, "forgot",
			h.step("restart the Sentinel, so that it forgets "+r.old, "restart_units", "kelpie-sentinel"),
			h.step("wait until the Sentinel knows the others", "await_known", r.address, c.servers[1-i].Address()).as(Wait).quiet())
	}
}

func (s *application) endReplacement() {
	for _, h := range s.servers.where(func(Host) bool { return s.replacing != nil }) {
		s.plan.add(h.step("end the replacement", "end_replacement").quiet())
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
