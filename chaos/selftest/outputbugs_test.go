package selftest

// outputBugs give a follower a wrong text.
func outputBugs() []Bug {
	const write = luaFolder + "appendoutput.lua"
	return []Bug{{
		Name: "output-token-unchecked", Says: "an attempt that has lost its job still writes",
		Scenario: "output", Invariants: []string{"output"},
		Edits: []Edit{{write, "if tokens[(i + 4) / 5] == token then", "if true then"}},
	}, {
		Name: "output-repeat-stored", Says: "a repeated write is stored twice",
		Scenario: "output", Invariants: []string{"output"},
		Edits: []Edit{{write, "  local start, size = ", "  offset = math.max(offset, text.size)\n  local start, size = "}},
	}}
}
