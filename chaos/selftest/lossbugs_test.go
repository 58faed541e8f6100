package selftest

// lossBugs hide a loss of data.
func lossBugs() []Bug {
	return []Bug{{
		Name: "loss-only-if-empty", Says: "only a missing marker counts as a loss of data, and an older one does not",
		Scenario: "rollback", Invariants: []string{"announced"},
		Edits: []Edit{{"internal/store/lua/prelude.lua", "if value >= tonumber(confirmed) then", "if value > 0 or value >= tonumber(confirmed) then"}},
	}}
}
