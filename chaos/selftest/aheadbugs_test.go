package selftest

// aheadBugs break the jobs that pull workers get ahead, or give back.
func aheadBugs() []Bug {
	const admit = "    admit_first(id, outcome.class_)\n"
	return []Bug{{
		// Only without groups: a lost head would block its group, and the run would wait too long.
		Name: "ahead-release-drops", Says: "a job that is given back does not return to its queue",
		Scenario: "pull-ahead", Invariants: []string{"lost", "place"},
		Edits: []Edit{{exchangeSettle, admit, "    if verb ~= VERB_RELEASE or groups then admit_first(id, outcome.class_) end\n"}},
	}, {
		Name: "ahead-release-spends", Says: "a job that is given back spends an attempt",
		Scenario: "pull-ahead", Invariants: []string{"graceful"},
		Edits: []Edit{{exchangeSettle, admit, admit + "    if verb == VERB_RELEASE then call('HSETNX', tries, id, '1 0') end\n"}},
	}, {
		Name: "ahead-beyond-limit", Says: "the limit of a queue holds only for the free slots of a poll",
		Scenario: "pull-ahead", Invariants: []string{"hold"},
		Edits: []Edit{
			{exchangeClaim, "queue.limit and 0 or floor(", "floor("},
			{exchangeClaim, "  wanted = may_claim(queue, wanted)\n", "  wanted = math.max(may_claim(queue, for_slots), 0) + wanted - for_slots\n"},
		},
	}}
}
