package selftest

const standstillScenario = "standstills"

// topBugs make "kelpie top" miss a trouble, or invent one.
func topBugs() []Bug {
	const stalled, standsStill = "internal/ops/overview/stalled.go", "if !q.isQuiet || q.waited() < stalledAfter || sinceClaim < stalledAfter ||"
	return []Bug{{
		Name: "top-misses-a-standstill", Says: "a queue is reported only while it works too slowly, and not when it stands still",
		Scenario: standstillScenario, Invariants: []string{"told"},
		Edits: []Edit{
			{stalled, standsStill, "if sinceClaim >= 0 ||"},
			{"internal/ops/overview/waiting.go", "if s.isNextInLine(q) ||", "if q.isQuiet || s.isNextInLine(q) ||"},
		},
	}, {
		Name: "top-misses-a-failing-kind", Says: "a kind that fails every attempt is no problem until its jobs die",
		Scenario: standstillScenario, Invariants: []string{"told"},
		Edits: []Edit{{"internal/ops/overview/kinderrors.go", "failingAfter = time.Minute", "failingAfter = time.Hour"}},
	}, {
		Name: "top-cries-wolf", Says: "a queue counts as stalled while its delayed jobs wait for their time",
		Scenario: "calm", Invariants: []string{"quiet"},
		Edits: []Edit{{stalled, standsStill, "if q.Delayed == 0 ||"}},
	}}
}
