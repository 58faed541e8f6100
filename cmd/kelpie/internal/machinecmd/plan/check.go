package plan

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
)

// A mistake in the operator's list of hosts could mix two installations, or overwrite a Redis that belongs to
// something else. So before a command changes anything, it checks what was found on the hosts (their facts). Most
// commands check the addresses. An apply or a restore also checks the operating system, what else runs there, and
// whether the disks fit the memory of Redis. Most refusals say what to do instead.
//
// Notes, at the end, turns the same facts into the warnings that "kelpie machines" prints below the status.

var sharedAddresses = netip.MustParsePrefix("100.64.0.0/10") // shared address space, which Tailscale uses for example

func isPrivate(address string) bool {
	ip, err := netip.ParseAddr(address)
	return err == nil && ip.Is4() && (ip.IsPrivate() || sharedAddresses.Contains(ip))
}

// checkAddresses fails if the addresses of the hosts do not fit one installation. Each host needs an address of its
// own, which is private unless the operator chose it, and an installed host must still have the address that it was
// installed with. The first three hosts must be the three machines that the installed hosts know.
func (all Hosts) checkAddresses() error {
	if open := all.where(func(h Host) bool { return h.Replacing != "" }); len(open) > 0 {
		return fmt.Errorf("%s: %s", open[0].Name, openReplacement)
	}
	for i, h := range all {
		switch address := h.Address(); {
		case h.Chosen == "" && h.Installed == "" && !isPrivate(address):
			return fmt.Errorf("%s: %q is no private IPv4 address. Choose one of its private network: %[1]s=ADDRESS", h.Name, address)
		case slices.ContainsFunc(all[:i], func(other Host) bool { return other.Address() == address }):
			return fmt.Errorf("%s: another host has the address %s too", h.Name, address)
		case h.Installed != "" && (address != h.Installed || !slices.Contains(h.Addresses, address)):
			return fmt.Errorf("%s: it was installed with the address %s, and has %s. Give it the old one, and name no other. "+
				`Or turn it off, and let "kelpie machines apply --replace OLD=NEW" put an empty machine in its place`,
				h.Name, h.Installed, strings.Join(h.Addresses, ", "))
		case !slices.Contains(h.Addresses, address):
			return fmt.Errorf("%s: %s is not its address; it has: %s", h.Name, address, strings.Join(h.Addresses, " "))
		}
	}
	for _, known := range all.where(func(h Host) bool { return h.Installed != "" }) {
		if strangers := all.Servers().where(func(h Host) bool { return !slices.Contains(known.Machines, h.Address()) }); len(strangers) > 0 {
			return fmt.Errorf("%s: its address is %s, but %s knows the three machines as %s. Name those first. "+
				`If it shall replace one of them, run "kelpie machines apply --replace OLD=%[1]s"`,
				strangers[0].Name, strangers[0].Address(), known.Name, strings.Join(known.Machines, ", "))
		}
	}
	return nil
}

// CheckInstalled fails unless all hosts are installed, and belong to the same installation.
func (all Hosts) CheckInstalled() error {
	if bare := all.where(func(h Host) bool { return !h.IsConfigured || h.Version == "" }); len(bare) > 0 {
		return fmt.Errorf(`%s: it is not installed; "kelpie machines apply" does that`, bare[0].Name)
	}
	return all.checkAddresses()
}

// checkFit refuses hosts on which an installation would fail, or harm what is there.
func (a Apply) checkFit(all Hosts) error {
	for _, h := range all {
		isOldRedis := a.MoveFrom != nil && a.MoveFrom.Name == h.Name
		switch {
		case !h.IsSupported:
			return fmt.Errorf("%s: needs Debian 12, Ubuntu 24.04 or later, with systemd", h.Name)
		case h.IsServer && h.HasOtherRedis && !isOldRedis:
			return fmt.Errorf("%s: has a Redis that Kelpie did not set up. Use another host, or back that Redis up and disable it", h.Name)
		case h.HasOtherNode && a.MoveFrom == nil:
			return fmt.Errorf(`%s: has a node of another Redis. "kelpie machines apply --move-from HOST" moves its jobs here`, h.Name)
		case h.IsUnmovable:
			return fmt.Errorf("%s: its node uses Sentinels, a Redis Cluster or another database than 0, from which no move is possible", h.Name)
		}
	}
	return nil
}

const (
	leastMemoryMB = 64
	spareDiskMB   = 1024
)

// diskFor returns how many MB of disk a Redis with this maxmemory needs.
func diskFor(maxMemoryMB int64) int64 { return 4*maxMemoryMB + spareDiskMB }

// maxMemory returns the maxmemory in MB that the Redis of a host has, or will get by default. The default must
// match the one in package machine.
func (h Host) maxMemory() int64 {
	switch {
	case h.MaxMemoryMB >= leastMemoryMB: // a lower value was set by the keeper, to refuse new jobs while disks are full
		return h.MaxMemoryMB
	case h.DiskLimitMB > 0:
		return min(h.DiskLimitMB, h.MemoryMB*4/10)
	}
	return h.MemoryMB * 4 / 10
}

// checkSizes compares the disk of each machine with the maxmemory of its Redis. For example, a machine with 8192 MB
// of memory would get a maxmemory of 3276 MB, which needs 14128 MB of disk. If it has only 9024 MB, 2000 MB would
// fit, and a new installation gets 90 % of that on all three machines.
//
// checkSizes returns that lower limit, or 0 if none is needed. If the installation exists, or the operator has
// chosen a maxmemory, a small disk only causes a warning. The function "gets" reports whether this command sets
// chosenMB on a host. checkSizes also warns of a machine without a time service.
func (p *Plan) checkSizes(servers Hosts, chosenMB int64, gets func(Host) bool, isNew bool) (limitMB int64, _ error) {
	var smallest Host
	for _, h := range servers {
		if !h.HasTimeService {
			p.warn("%s runs no time service, so its clock will drift: apt-get install systemd-timesyncd", h.Name)
		}
		disk, memory := h.FreeMB+h.UsedMB, h.maxMemory()
		if gets(h) {
			memory = chosenMB
		}
		if chosenMB > h.MemoryMB/2 {
			p.warn("%s has only %d MB of memory, and a snapshot can need twice the maxmemory of %d MB", h.Name, h.MemoryMB, chosenMB)
		}
		fits := (disk - spareDiskMB) / 4
		lower := fits * 9 / 10 // packages and logs will take some of the disk
		switch {
		case fits >= memory:
		case !isNew || chosenMB > 0:
			p.warn("%s has %d MB of disk for Redis, but maxmemory %d MB needs %d MB. Enlarge the disk, or lower maxmemory: see docs/operate/machines.md",
				h.Name, disk, memory, diskFor(memory))
		case fits < leastMemoryMB:
			return 0, fmt.Errorf("%s: it has %d MB of disk free in /var/lib, and Redis needs at least %d MB", h.Name, disk, diskFor(leastMemoryMB))
		case limitMB == 0 || lower < limitMB:
			limitMB, smallest = lower, h
		}
	}
	if limitMB > 0 {
		p.warn("%s has only %d MB of disk for Redis, so maxmemory will be %d MB on all three", smallest.Name, smallest.FreeMB+smallest.UsedMB, limitMB)
	}
	return limitMB, nil
}

// Notes returns warnings about the hosts that the status of the three machines does not show, such as unfinished
// commands, stopped nodes, and tokens that differ between hosts.
func (all Hosts) Notes() (notes []string) {
	for _, h := range all {
		notes = append(notes, h.notes()...)
	}
	notes = append(notes, all.commandNotes()...)
	if open := all.openChange(); open != "" {
		notes = append(notes, open)
	}
	return slices.Concat(notes, all.missedRotation(), all.tokenNotes())
}

func (h Host) notes() (notes []string) {
	note := func(text string) { notes = append(notes, h.Name+": "+text) }
	switch _, backup, _ := strings.Cut(h.Restore, " "); {
	// commandNotes says how to continue. The cases below are for commands that left no such note.
	case len(h.Unfinished) > 0:
	case h.IsMoving:
		note(`a move has not ended; repeat "kelpie machines apply --move-from"`)
	case h.Restore != "":
		note(`a restore has not ended; continue it with "kelpie machines restore ` + backup + `"`)
	case h.Replacing != "":
		note(openReplacement)
	case h.IsUnproven:
		note(`an upgrade has not ended; repeat your "kelpie machines apply" with --package, or go back`)
	case !h.IsConfigured || h.Version == "":
		note(`it is not installed; "kelpie machines apply" does that`)
	}
	if h.HasNoInodes { // the keeper would report this, but without inodes systemd cannot start the keeper
		note(`its disk has no inodes left, so no unit can start; "du --inodes -xd 3 / | sort -n | tail" there shows what to delete`)
	}
	if h.HasBadRedisCert || h.HasBadNodeCert {
		note(`a certificate is damaged or has expired; "kelpie machines apply" issues it anew`)
	}
	for _, n := range h.Nodes {
		if n.State == "outdated" && !h.IsUnproven {
			note("its node " + n.Name + ` still runs the former package; "kelpie machines restart" ends that`)
		} else if n.State == "stopped" && (!h.IsServer || n.Unit != "kelpie") {
			note(fmt.Sprintf(`its node %s does not run; "journalctl -u %s" there shows why`, n.Name, n.Unit))
		}
	}
	return notes
}
