package selftest

// breakerBugs break the circuit breakers.
func breakerBugs() []Bug {
	const set, compare = "node/internal/breaker/set.go", "internal/blame/compare.go"
	return []Bug{{
		Name: "breaker-never-opens", Says: "a node that fails every job never falls behind",
		Scenario: "failing-one", Invariants: []string{"breaker"},
		Edits: []Edit{{compare, "return r.Points >= v.Threshold", "return r.Points >= endless"}},
	}, {
		Name: "breaker-never-closes", Says: "a completion leaves a breaker open",
		Scenario: "failing-one", Invariants: []string{"breaker"},
		Edits: []Edit{{set, "	if b.row.Points == 0 {", "	if b.row.Points == 0 || b.row.Since != 0 {"}},
	}, {
		Name: "breaker-lifted-by-reload", Says: "a reload ends the pause of a breaker",
		Scenario: "failing-one", Invariants: []string{"breaker"},
		Edits: []Edit{{set, "			if modeOf(kind) == Off {", "			if modeOf(kind) != All {"}},
	}, {
		Name: "breaker-without-comparison", Says: "every node that fails may pause",
		Scenario: "failing-all", Invariants: []string{"breaker"},
		Edits: []Edit{{compare, "DoubtfulFrom + 2*lengths[len(lengths)/2]", "DoubtfulFrom"}},
	}}
}
