package selftest

// breakerBugs break the circuit breakers.
func breakerBugs() []Bug {
	const admit, set, compare = "node/internal/breaker/admit.go", "node/internal/breaker/set.go", "node/internal/breaker/compare.go"
	const outage = "internal/rules/blame/outage.go"
	return []Bug{{
		Name: "breaker-never-opens", Says: "a node that fails every job never falls behind",
		Scenario: "failing-one", Invariants: []string{"breaker"},
		Edits: []Edit{{compare, "SetBehind(now, isBehind, ", "SetBehind(now, false, "}},
	}, {
		Name: "breaker-never-closes", Says: "a completion leaves a breaker open",
		Scenario: "failing-one", Invariants: []string{"breaker"},
		Edits: []Edit{{set, "	if b.streak.Points == 0 {", "	if b.streak.Points == 0 || b.streak.Since != 0 {"}},
	}, {
		Name: "breaker-lifted-by-reload", Says: "a reload ends the pause of a breaker",
		Scenario: "failing-one", Invariants: []string{"breaker"},
		Edits: []Edit{{set, "			if modeOf(kind) == Off {", "			if modeOf(kind) != All {"}},
	}, {
		Name: "breaker-without-comparison", Says: "every node that fails may pause",
		Scenario: "failing-all", Invariants: []string{"breaker"},
		Edits: []Edit{{compare, "s.modeOf(b.kind) == All)", "true)"}},
	}, {
		Name: "breaker-spends-retries", Says: "in an outage, each retry runs as a trial",
		Scenario: "failing-all", Invariants: []string{"breaker"},
		Edits: []Edit{{outage, "case !isTrying && isQuiet:", "case isQuiet || step > 0:"}},
	}, {
		Name: "breaker-waits-too-long", Says: "a retry that is put off comes back only at the end of its longest wait",
		Scenario: "failing-all", Invariants: []string{"breaker"},
		Edits: []Edit{{outage, "return min(backlog.Due(", "return max(backlog.Due("}},
	}, {
		Name: "breaker-ignores-crashes", Says: "the death of a node does not count against it",
		Scenario: "crash-loop", Invariants: []string{"breaker"},
		Edits: []Edit{{"sweeper/recover.go", "CountCrash(ctx, jobdata.NodeName(session), held)", "CountCrash(ctx, jobdata.NodeName(session), nil)"}},
	}, {
		Name: "breaker-leaves-no-job", Says: "a node that keeps crashing takes jobs at risk",
		Scenario: "crash-loop", Invariants: []string{"breaker"},
		Edits: []Edit{
			{admit, "leaves := v.Leaves(now, &b.streak);", "leaves := blame.LeavesNone;"},
			{admit, "v.Leaves(now, &b.streak).Covers(", "blame.LeavesNone.Covers("},
		},
	}}
}
