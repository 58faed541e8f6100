package selftest

// editBugs let a move to another queue double its jobs.
func editBugs() []Bug {
	return []Bug{{
		Name: "move-without-receipts", Says: "the new queue does not know that the jobs of a repeated move have arrived before",
		Scenario: "edits", Invariants: []string{"edits"},
		Edits: []Edit{{"internal/store/lua/arrive.lua", "ipairs({'O', 'I'})", "ipairs({})"}},
	}}
}
