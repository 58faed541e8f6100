package selftest

const cronScenario = "cron-outages"

// cronBugs each break one of the three promises about crontabs.
func cronBugs() []Bug {
	crontabs := []string{"crontabs"}
	return []Bug{{
		Name: "cron-no-journal", Says: "a job that comes after an outage starts its entry, although the host has run that tick",
		Scenario: cronScenario, Invariants: crontabs,
		Edits: []Edit{{"cmd/kelpie/internal/croncmd/agent/decide.go", "if j.Again && isKnownToNodes(r, h) {", "if !r.isOpen() {"}},
	}, {
		Name: "cron-gap-unreported", Says: "ticks without a run make no problem",
		Scenario: cronScenario, Invariants: crontabs,
		Edits: []Edit{{"internal/ops/overview/lines.go", "case queuecontrol.Private.Watch(info).Missed.Ticks > 0 && !scheduler.IsAway(", "case queuecontrol.Private.Watch(info).Missed.Ticks < 0 && !scheduler.IsAway("}},
	}, {
		Name: "cron-all-clear-too-soon", Says: "the all-clear comes after a minute without a new message, and waits for no success",
		Scenario: cronScenario, Invariants: crontabs,
		Edits: []Edit{
			{"internal/ops/notifier/changes.go", "		present[p.Key] = true\n", "		present[p.Key] = len(p.Parts) == 0\n"},
			{"internal/ops/notifier/changes.go", " && len(r.Told) == 0 {", " {"},
		},
	}}
}
