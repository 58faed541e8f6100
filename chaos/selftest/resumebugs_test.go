package selftest

// resumeBugs break saves, waits and signals.
func resumeBugs() []Bug {
	const save, signal, values = luaFolder + "save.lua", luaFolder + "signal.lua", luaFolder + "values.lua"
	return []Bug{{
		Name: "resume-token-unchecked", Says: "a save counts whatever its token",
		Scenario: "resume", Invariants: []string{"settlement"},
		Edits: []Edit{{save, "if call('HGET', active, id) ~= token then", "if false then"}},
	}, {
		Name: "resume-late-copy", Says: "a late copy of a save sets the cursor back",
		Scenario: "resume", Invariants: []string{"resume"},
		Edits: []Edit{{save, "tonumber(last) >= tonumber(number)", "last == number"}},
	}, {
		Name: "resume-early-signal-missed", Says: "a wait begins without a look for its signal",
		Scenario: "resume", Invariants: []string{"signals"},
		Edits: []Edit{{values, "local function open_wait(id, name, deadline, entry)\n",
			"local function open_wait(id, name, deadline, entry)\n  if string.find(call('HGET', saved, id) or '', ' ! \"') then return deadline end\n"}},
	}, {
		Name: "resume-signal-overwrites-null", Says: "a signal is stored after the timeout",
		Scenario: "resume", Invariants: []string{"signals"},
		Edits: []Edit{{signal, "line_of(text, name)\n", "line_of(text, name)\nif old == 'null' then state = nil end\n"}},
	}, {
		Name: "resume-deadline-restarts", Says: "each wait for a name gets a new deadline",
		Scenario: "resume", Invariants: []string{"signals"},
		Edits: []Edit{{values, "deadline = tonumber(match(state, '^%?(%d+)') or '')", "deadline = match(state, '^%?') and deadline"}},
	}, {
		Name: "resume-crashes-kept", Says: "a new value does not reset the count of crashes",
		Scenario: "resume", Invariants: []string{"resume"},
		Edits: []Edit{
			{save, "if new_record then", "if false then"},
			{save, ", is_new and 1 or 0\n", ", 0\n"}, // or the node would reset it with the result
		},
	}, {
		Name: "resume-same-value-resets", Says: "an unchanged value resets the count of crashes",
		Scenario: "resume", Invariants: []string{"resume"},
		Edits: []Edit{
			{save, "is_new and advanced == '-' and", "advanced == '-' and"},
			{save, ", is_new and 1 or 0\n", ", 1\n"}, // or the node would restore it with the result
		},
	}}
}
