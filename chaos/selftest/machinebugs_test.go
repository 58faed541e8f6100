package selftest

import (
	"fmt"
	"os/exec"
	"strings"
	"sync"
)

const (
	bootRules   = "internal/machine/boot.go"
	copyRules   = "internal/machine/copies.go"
	keeperRules = "internal/machine/decide.go"
)

// machineBugs let a failover or a boot undo confirmed writes.
func machineBugs() []Bug {
	undone := []string{"lost", "phantom", "once", "resume"} // the last one sees a confirmed save that is gone
	return append(keeperBugs(undone), []Bug{{
		Name: "machine-kept-permission", Says: "once the Sentinels have agreed, one replica is enough until the master changes",
		Scenario: "machine-failovers", Invariants: undone,
		Edits: []Edit{
			{"internal/redis/sentinel/watch.go", "type master struct {", "type master struct {\nagreed bool"},
			{"internal/redis/sentinel/watch.go", "v = verdictOf(w.answers, m.addr, replied)", "if v = verdictOf(w.answers, m.addr, replied); m.agreed || v == stands {\nm.agreed, v = true, stands\n}"},
		},
	}, {
		Name: "machine-first-two-answers", Says: "two Sentinels that agree are enough, although the third may lead a failover",
		Scenario: "machine-failovers", Invariants: undone,
		Edits: []Edit{{"internal/redis/sentinel/rule.go", "for _, a := range answers {\n\t\tswitch {", "for _, a := range answers {\nswitch {\ncase len(agreeing) == 2:\nreturn stands"},
			{"internal/redis/sentinel/rule.go", "silent > 0 && !missTheSamePeer(agreeing)", "silent > 0 && len(agreeing) < 2"}},
	}, {
		Name: "machine-shared-unconfirmed", Says: "only a call that is alone in its pipeline waits for the replicas",
		Scenario: "machine-loss", Invariants: undone,
		Edits: []Edit{{"internal/redis/sentinel/confirm.go", "{ c.confirm(ctx, cmds, c.sendPipeline) }",
			"{\nif len(cmds) > 1 {\nmarkUnsent(cmds, c.sendPipeline(ctx, cmds))\nreturn\n}\nc.confirm(ctx, cmds, c.sendPipeline)\n}"}},
	}, {
		Name: "machine-no-priority", Says: "a Redis that has just started may be elected",
		Scenario: "machine-boots", Invariants: undone,
		Edits: []Edit{{bootRules, `, "--replica-priority", "0"`, ""}},
	}, {
		Name: "machine-empty-master", Says: "a master without data starts as the master",
		Scenario: "machine-boots", Invariants: undone,
		Edits: []Edit{{bootRules, "if !aof.Exists(b.aofDir()) && !b.hasFollowed() {", "if !aof.Exists(b.aofDir()) && b.hasRedisConf() {\nreturn \"\", nil\n} else if !b.hasRedisConf() {"}},
	}, {
		Name: "machine-former-master", Says: "a master that was replaced while it was away starts as a master",
		Scenario: "machine-boots", Invariants: undone,
		Edits: []Edit{{bootRules, "master != b.self:\n\t\treturn \"\", b.setMaster(master)", "master != b.self:\nreturn \"\", nil"}},
	}}...)
}

// keeperBugs take away one rule for sick machines each.
func keeperBugs(undone []string) []Bug {
	bug := func(name, says, scenario string, invariants []string, edit Edit) Bug {
		return Bug{Name: "keeper-" + name, Says: says, Scenario: "machine-" + scenario, Invariants: invariants, Edits: []Edit{edit}}
	}
	sick := []string{"sick"}
	return []Bug{
		bug("no-comparison", "a former master serves although a replica has more", "power-cuts", undone,
			Edit{copyRules, "return verdict{waits: health.WaitsBehind}", "continue"}),
		bug("first-answer", "a former master does not wait for the second replica", "power-cuts", undone,
			Edit{copyRules, "case open != nil && waited < patience:", "case len(open) == 2 && waited < patience:"}),
		bug("any-successor", "a replica offers itself before it has heard of the other", "power-cuts", undone,
			Edit{copyRules, "order := aof.Incomparable", "order := aof.Same"}),
		bug("null-bytes", "null bytes at the end of a file stay there", "power-cuts", sick,
			Edit{"internal/machine/aof/read.go", "return true, os.Truncate(c.torn, c.End.Size)", "return false, nil"}),
		bug("damage-stays", "a replica starts with its damaged files", "power-cuts", sick,
			Edit{bootRules, "errors.Join(b.setMaster(address), b.moveAside(b.copy))", "b.setMaster(address)"}),
		bug("slow-disk", "a master with a slow disk stays", "slow-masters", sick,
			Edit{keeperRules, "p.Sickness() == health.SlowDisk || ", "(p.SlowSyncs < health.Often || p.CPUWait >= 50) && "}), // its slow answers would count too
		bug("starved", "a master without CPU stays", "slow-masters", sick,
			Edit{keeperRules, " seenLate &&", " false && seenLate &&"}),
		bug("blind", "a Sentinel whose clock was set back runs on", "repairs", sick,
			Edit{keeperRules, "case own.isBlind:", "case false:"}),
		bug("tilt", "Sentinels in TILT mode run on while the master is dead", "repairs", sick,
			Edit{keeperRules, "case s.tiltHidesDeadMaster():", "case false:"}),
		bug("replaced", "a full master stays one after it was replaced", "repairs", sick,
			Edit{keeperRules, "case s.wrongRoleFor > wrongRoleAfter:", "case s.wrongRoleFor < 0:"}),
		bug("no-file", "a replica goes on without a file of its data", "repairs", sick,
			Edit{keeperRules, "s.own.isLinked() && s.own.rewriteFailed()", "s.own.isLinked() && s.own.isMaster()"}),
		bug("no-brake", "new jobs are accepted until the disks are full", "disks", sick,
			Edit{keeperRules, "full >= 2", "full > 3"}),
		bug("brake-stays", "the brake outlasts its keeper", "disks", sick,
			Edit{"internal/machine/disk.go", "		return h.release(ctx, own)\n", "		return nil\n"}),
		bug("no-rewrite", "a purge frees no disk", "disks", sick,
			Edit{keeperRules, "|| s.sinceRewrite < rewriteEvery", "|| s.sinceRewrite > 0"}),
		bug("doomed-rewrite", "a rewrite may fill the disk", "disks", sick,
			Edit{"internal/machine/disk.go", "return free - min(spareRoom, free/2)", "return 2 * free"}),
		bug("old-files", "a replica keeps its old files although no copy fits beside them", "full-boots", sick,
			Edit{"internal/machine/copyspace.go", "return lackedRoom && wouldFit", "return !lackedRoom && r.free < 0 && wouldFit"}),
		bug("no-hurry", "a master that stops leaves the election to the Sentinels", "stops", sick,
			Edit{"internal/machine/election.go", "	if h.wasMaster() {", "	if h.wasMaster() && h.self == \"\" {"}),
		bug("long-scripts", "a master gives way although it only uses its CPU", "calm", sick,
			Edit{keeperRules, "p.Sickness() == health.Starved && p.CPU < idleCPU &&", "p.SlowAnswers >= health.Slow &&"}),
		bug("no-excuse", "a master gives way although a rewrite slows it down", "calm", sick,
			Edit{"internal/machine/pace.go", "return m.busyLast != 0 &&", "return m.busyLast < 0 &&"}),
		bug("slow-replicas", "a master gives way although the replicas are as slow", "calm", sick,
			Edit{keeperRules, "keeper.Pace.IsQuick() && ", ""}),
	}
}

// onRedis8 reports whether a trial needs Redis 8, since WAIT of 7.0 hides a bug. Other bugs show only on 7.0.
func (t *trial) onRedis8() bool {
	return t.scenario == "machine-failovers" || t.scenario == "machine-boots"
}

// onMachines reports whether a trial runs on three machines, which need root.
func (t *trial) onMachines() bool { return strings.HasPrefix(t.scenario, "machine-") }

// redis8 fetches Redis 8, and returns its folder.
var redis8 = sync.OnceValues(func() (string, error) {
	out, err := exec.Command("sh", ".ci/engines.sh").Output()
	if err != nil {
		return "", fmt.Errorf("sh .ci/engines.sh: %w", err)
	}
	folder, _, _ := strings.Cut(string(out), "\n")
	return folder, nil
})
