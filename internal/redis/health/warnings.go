package health

import (
	"fmt"
	"regexp"
	"slices"
)

// Some findings about a machine do not endanger a failover today, but an operator should know of them: a keeper
// that does not run, a slow replica, or old copies that take up the disk. They are listed after the machine's other
// troubles (diagnose.go), with the level Warning.
//
// A warning can include a command that the operator will run as root. The facts come from Redis, where others can
// write too, so each name is checked before it becomes part of a command.

// lacksKeeper reports whether the machine's keeper should be reporting, but is not. It is false if the silence has
// another explanation: the whole machine is off, no keeper can store facts in Redis, or the reporting keeper cannot
// hear the others because its certificate is invalid.
func (d diagnosis) lacksKeeper() bool {
	isHeard := slices.ContainsFunc(d.others, func(m Seen) bool { return !m.Gone })
	allRun := !d.Redis.IsDown() && !slices.ContainsFunc(d.others, func(m Seen) bool { return m.Redis.IsDown() })
	isOff := d.Redis.Cause == Silent && d.Sentinel.Cause == Silent
	// A keeper with an invalid certificate cannot hear the other keepers. Its error is in the facts, so it is the
	// keeper that has reported them.
	cannotHear := slices.ContainsFunc(d.others, func(m Seen) bool { return m.Certificate.Error != "" })
	return d.Gone && !isOff && !cannotHear && (isHeard || allRun)
}

// keptName matches the name of a folder with files that were set aside. The name goes into an "rm -r" for root, and
// the Redis user of the nodes could write any name into the facts.
var keptName = regexp.MustCompile(`^kept-[0-9a-f-]+$`)

func (d diagnosis) warnings() (all []Trouble) {
	if d.lacksKeeper() {
		all = append(all, trouble(NoKeeper, Warning, "no keeper checks its disk, its speed and its users", "start the keeper",
			"systemctl unmask kelpie-keeper && systemctl enable --now kelpie-keeper"))
	}
	if t, ok := slowness[d.GaveWay]; ok && d.pace().Cause != t.Cause {
		t.Level, t.Text = Warning, "it gave way as the master within the last hour, when the keeper found that "+t.Text
		all = append(all, t)
	}
	if d.isSlowReplica() {
		text := fmt.Sprintf("it is a slow replica: its disk syncs in %d ms, so calls do not wait for it", d.Pace.SyncMS)
		all = append(all, trouble(SlowDisk, Warning, text, slowness[SlowDisk].Advice, kernelLog))
	} else if d.CatchUps >= Rarely {
		text := fmt.Sprintf("it is slower than the master, so its keeper has made it catch up %d times in %d s", d.CatchUps, Window)
		all = append(all, trouble(SlowDisk, Warning, text, "nothing is needed while the reserve is whole; a disk like the master's ends this", ""))
	}
	if d.Backup.Deleted != "" {
		text := fmt.Sprintf("it has deleted daily backups early, since %s, and has %d left", d.Backup.Deleted, d.Backup.Count)
		all = append(all, trouble(FewBackups, Warning, text, "give its disk room for seven", largestFiles))
	}
	for _, name := range d.Kept {
		if keptName.MatchString(name) {
			all = append(all, trouble(KeptCopy, Warning, "it keeps "+name+", with files of Redis that were damaged, were replaced by a restore, or may have been newer than the master's", "delete them if no jobs are missing", "rm -r "+DataDir+"/"+name))
		}
	}
	if d.OldProgram {
		all = append(all, trouble(OldProgram, Warning, "its Redis still runs the program from before an update", `run "kelpie machines restart" once, which takes all machines in turn`, ""))
	}
	if d.NoOvercommit {
		all = append(all, trouble(Settings, Warning, "vm.overcommit_memory is not 1, so Redis may fail to rewrite its file", "set it, also in /etc/sysctl.d", "sysctl vm.overcommit_memory=1"))
	}
	return all
}

// nodeName matches the names of nodes that are safe in a shell command, which an operator may run as root.
var nodeName = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._-]*$`)

// WithNodeTrouble adds a warning if the machine's node, which has the given name, takes no jobs. The level is never
// Blocks, because the commands that repair nodes refuse to run while any trouble has that level.
func (m Machine) WithNodeTrouble(name string) Machine {
	t := trouble(NoNode, Warning, "its node does not run", `start it; if that fails, "journalctl -u kelpie" says why`, "systemctl start kelpie")
	switch {
	case m.Node == "running", m.Has(Silent), m.Has(NodeFails):
		return m
	case m.Node == "draining":
		t = trouble(NoNode, Warning, "its node is drained, and takes no jobs", "resume it, unless a restart is under way", "")
		if nodeName.MatchString(name) {
			t.Command = "kelpie nodes resume " + name
		}
	}
	t.On = m.Name
	m.Troubles = append(slices.Clone(m.Troubles), t)
	return m
}
