package selftest

// breakerBugs break the circuit breakers.
func breakerBugs() []Bug {
	const breaker, script = "node/breaker.go", "internal/store/lua/breaker.lua"
	return []Bug{{
		Name: "breaker-never-opens", Says: "a node that fails every job gets no place",
		Scenario: "failing-one", Invariants: []string{"breaker"},
		Edits: []Edit{{script, "call('ZCARD', open) >= places", "call('ZCARD', open) >= 0"}},
	}, {
		Name: "breaker-never-closes", Says: "a completion leaves a breaker open",
		Scenario: "failing-one", Invariants: []string{"breaker"},
		Edits: []Edit{{breaker, "		if b != nil {\n			s.remove(b)", "		if b != nil && !b.isOpen() {\n			s.remove(b)"}},
	}, {
		Name: "breaker-lifted-by-reload", Says: "a reload ends the pause of a breaker",
		Scenario: "failing-one", Invariants: []string{"breaker"},
		Edits: []Edit{{"node/slots.go", "		k.max = unlimited\n", "		k.max, k.breaker = unlimited, unlimited\n"}},
	}, {
		Name: "breaker-without-places", Says: "every node that fails may pause",
		Scenario: "failing-all", Invariants: []string{"breaker"},
		Edits: []Edit{{script, "call('ZCARD', open) >= places", "call('ZCARD', open) >= 1000"}},
	}, {
		Name: "breaker-place-kept", Says: "a killed node keeps its place",
		Scenario: "failing-all", Invariants: []string{"breaker"},
		Edits: []Edit{{script, "tonumber(ARGV[2]), ARGV[3]", "tonumber(ARGV[2]), '3600000'"}},
	}}
}
