package selftest

import (
	"fmt"
	"os/exec"
	"strings"
	"sync"
)

const bootScript = "internal/machine/kelpie-redis"

// machineBugs let a failover or a boot undo confirmed writes.
func machineBugs() []Bug {
	undone := []string{"lost", "phantom", "once"}
	return []Bug{{
		Name: "machine-kept-permission", Says: "once the Sentinels have agreed, one replica is enough until the master changes",
		Scenario: "machine-failovers", Invariants: undone,
		Edits: []Edit{
			{"internal/sentinel/watch.go", "type master struct {", "type master struct {\nagreed bool"},
			{"internal/sentinel/watch.go", "v = verdictOf(w.answers, m.addr, replied)", "if v = verdictOf(w.answers, m.addr, replied); m.agreed || v == stands {\nm.agreed, v = true, stands\n}"},
		},
	}, {
		Name: "machine-first-two-answers", Says: "two Sentinels that agree are enough, although the third may lead a failover",
		Scenario: "machine-failovers", Invariants: undone,
		Edits: []Edit{{"internal/sentinel/rule.go", "for _, a := range answers {\n\t\tswitch {", "for _, a := range answers {\nswitch {\ncase len(agreeing) == 2:\nreturn stands"},
			{"internal/sentinel/rule.go", "silent > 0 && !missTheSamePeer(agreeing)", "silent > 0 && len(agreeing) < 2"}},
	}, {
		Name: "machine-no-publish", Says: "WAIT covers only the writes of its own connection, so a repeat is confirmed at once",
		Scenario: "machine-failovers", Invariants: undone,
		Edits: []Edit{{"internal/sentinel/confirm.go", `all = append(all, redis.NewIntCmd(ctx, "publish", channel, ""))`, ""}},
	}, {
		Name: "machine-no-priority", Says: "a Redis that has just started may be elected",
		Scenario: "machine-boots", Invariants: undone,
		Edits: []Edit{{bootScript, " --replica-priority 0", ""}},
	}, {
		Name: "machine-empty-master", Says: "a master without data starts as the master",
		Scenario: "machine-boots", Invariants: undone,
		Edits: []Edit{{bootScript, "\t\tfollow_the_master\n", "\t\t:\n"}},
	}, {
		Name: "machine-former-master", Says: "a master that was replaced while it was away starts as a master",
		Scenario: "machine-boots", Invariants: undone,
		Edits: []Edit{{bootScript, "\t\tstep_down_if_replaced\n", ""}},
	}}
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
