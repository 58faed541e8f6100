package selftest

// capacityBugs let a queue exceed its capacity, or leave a trace of a refused job.
func capacityBugs() []Bug {
	const refuse = "    rejected = rejected + 1\n"
	return []Bug{{
		Name: "push-ignores-capacity", Says: "the short path of a single job ignores the capacity",
		Scenario: "capacity", Invariants: []string{"capacity"},
		Edits: []Edit{{"internal/store/lua/push.lua", ">= tonumber(capacity) then return 0 end", "< 0 then return 0 end"}},
	}, {
		Name: "delayed-take-no-room", Says: "delayed jobs do not count for the capacity",
		Scenario: "capacity", Invariants: []string{"capacity"},
		Edits: []Edit{{enqueue, " - waiting_jobs - call('ZCARD', delayed)", " - waiting_jobs"}},
	}, {
		Name: "refused-takes-key", Says: "a job that a full queue refuses takes its unique key",
		Scenario: "capacity", Invariants: []string{"unique"},
		Edits: []Edit{{enqueue, refuse, refuse + "    if hash then append(taken, hash, id .. suffix) end\n"}},
	}}
}
