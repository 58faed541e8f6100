package life

import (
	"slices"
	"testing"

	"github.com/kelpiehq/kelpie/chaos/history"
)

func keyed(id, verb string, until int64) history.Step {
	return step("enqueue", history.Move{What: history.Store, ID: id, To: Waiting, Max: 2},
		history.Move{What: history.TakeKey, ID: id, Key: "k", Verb: verb, Until: until})
}

func fired(id string, due int64) history.Step {
	return step("fire", history.Move{What: history.Store, ID: id, To: Waiting, Max: 2},
		history.Move{What: history.Fire, ID: id, Key: "s", Due: due})
}

func TestRulesOfKeysAndTicks(t *testing.T) {
	t.Parallel()
	const now = us / 1000
	type steps = []history.Step
	var (
		x, y      = keyed("x", "", 0), keyed("y", "", 0)
		timed     = keyed("x", "", now+1)
		while     = keyed("x", "W", 0)
		refused   = step("enqueue", history.Move{What: history.Duplicate, ID: "x", Key: "k"})
		replaced  = step("enqueue", history.Move{What: history.Rewrite, ID: "x", To: Waiting, Max: 2})
		released  = step("exchange", history.Move{What: history.Release, ID: "x", Key: "k"})
		revive    = history.Move{What: history.Revive, ID: "x"}
		revived   = step("revive", revive, x.Moves[1])
		takenNext = step("exchange", history.Move{What: history.Claim, ID: "x", Fence: 6, Session: "n1"})
		done      = settled("C", Completed, 0, 0, 0)
		failed    = settled("R", Delayed, 1, now+5, 0)
		died      = settled("D", Dead, 1, 0, 0)
		back      = func(index int64) history.Step { return history.Step{Queue: "q", Back: true, Index: index} }
	)
	for name, c := range map[string]struct {
		steps steps
		rule  string
	}{
		"a key refuses while its job lives":         {steps{x, refused, taken, refused, failed, refused}, ""},
		"a released key is free":                    {steps{x, taken, done, released, y}, ""},
		"the key of a cancelled job is free":        {steps{x, cancelled, y}, ""},
		"two waiting jobs have one key":             {steps{x, y}, Unique},
		"a key is taken from a job that is retried": {steps{x, taken, failed, y}, Unique},
		"a job that has ended refuses":              {steps{x, taken, done, refused}, Unique},
		"a job without the key refuses":             {steps{stored, y, refused}, Unique},
		"a key is released before the end":          {steps{x, taken, failed, released}, Unique},
		"a job releases the key of another":         {steps{x, taken, y, done, released}, Unique},
		"a timed key refuses after the end":         {steps{timed, taken, done, refused}, ""},
		"a timed key is taken too early":            {steps{timed, taken, done, y}, Unique},
		"a revived job takes over the time of a key": {steps{x, taken, died, keyed("y", "", now+1),
			asked("cancel", history.Move{What: history.Cancel, ID: "y", To: Cancelled}), step("revive", revive, timed.Moves[1])}, ""},
		"a timed key is taken on time":                {steps{keyed("x", "", now), taken, done, y}, ""},
		"a key for the wait is free after an attempt": {steps{while, taken, failed, y}, ""},
		"a key for the wait is taken before it":       {steps{while, y}, Unique},
		"a key for the wait refuses during it":        {steps{while, taken, refused}, Unique},
		"a replaced job has all its attempts":         {steps{x, taken, failed, replaced, takenNext}, ""},
		"a running job is replaced":                   {steps{x, taken, replaced}, Place},
		"a job without a key is replaced":             {steps{stored, replaced}, Unique},
		"a revived job takes its key again":           {steps{x, taken, died, released, revived, refused}, ""},
		"a job is revived without its key":            {steps{x, taken, died, released, step("revive", revive)}, Unique},
		"a job is revived beside the owner":           {steps{x, taken, died, y, revived}, Unique},
		"Redis loses a job with its key":              {steps{joined, x, back(1), y}, ""},
		"Redis loses a release":                       {steps{x, taken, done, released, back(1), y}, Unique},
		"a job expires":                               {steps{x, taken, settled("E", Cancelled, 0, 0, 0), released}, ""},
		"an expiry spends an attempt":                 {steps{x, taken, settled("E", Cancelled, 1, 0, 0)}, Attempts},
		"ticks rise":                                  {steps{fired("x", now-1000), fired("y", now)}, ""},
		"a tick fires twice":                          {steps{fired("x", now), fired("y", now)}, Ticks},
		"a tick fires early":                          {steps{fired("x", now+1)}, Ticks},
		"a tick that Redis lost fires again":          {steps{joined, fired("x", now), back(1), fired("y", now)}, ""},
		"a tick is given up":                          {steps{step("fire", fired(history.NoJob, now).Moves[1])}, ""},
		"a tick is stored after its job":              {steps{stored, step("fire", fired("x", now).Moves[1])}, Ticks},
	} {
		if _, got := play(c.steps...); c.rule == "" && got != nil || c.rule != "" && !slices.Equal(got, []string{c.rule}) {
			t.Errorf("%s: it breaks %q, want %q", name, got, c.rule)
		}
	}
}
