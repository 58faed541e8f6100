package life

import (
	"reflect"
	"testing"

	"github.com/kelpiehq/kelpie/chaos/history"
	"github.com/kelpiehq/kelpie/chaos/internal/evidence"
)

var (
	marked    = asked("cancel", history.Move{What: history.ToCancel, ID: "x"})
	cancelled = asked("cancel", history.Move{What: history.Cancel, ID: "x", From: Waiting, To: Cancelled})
	paused    = asked("pause", history.Move{What: history.Pause})
	resumed   = asked("pause", history.Move{What: history.Resume})
	retired   = asked("retire", history.Move{What: history.Retire})
	other     = step("enqueue", history.Move{What: history.Store, ID: "y", To: Waiting, Max: 2})
)

// asked is a step of a client.
func asked(script string, moves ...history.Move) history.Step {
	s := step("enqueue", moves...)
	s.Script = script
	return s
}

func removed(from, to string, until int64) history.Step {
	return asked("remove", history.Move{What: history.Remove, ID: "x", From: from, To: to, Until: until})
}

func TestWhatAnOperatorAsksForIsHeldAgainstWhatHappens(t *testing.T) {
	t.Parallel()
	second := step("exchange", history.Move{What: history.Claim, ID: "y", Fence: 6, Session: "n1"})
	redo := func(from string) history.Step {
		return asked("flowlook", history.Move{What: history.Redo, ID: "x", From: from})
	}
	reserved := asked("flowlook", history.Move{What: history.Reserve, ID: "x", Until: us/1000 + 600_000})
	left := asked("edit", history.Move{What: evidence.Leave, ID: "x", From: Waiting, To: Cancelled, Until: 1 << 47})
	departed := asked("depart", history.Move{What: evidence.Depart, ID: "x", From: Cancelled})
	arrived := func(script, from string) history.Step {
		return asked(script, history.Move{What: evidence.Arrive, ID: "x", From: from, To: Waiting, Max: 2})
	}
	edited := func(from, to string) history.Step {
		return asked("edit", history.Move{What: evidence.Edit, ID: "x", From: from, To: to})
	}
	one := asked("pause", history.Move{What: history.Limit, Max: 1})
	for name, c := range map[string]struct {
		steps []history.Step
		want  []string
	}{
		"a waiting job is cancelled":                     {[]history.Step{stored, cancelled}, nil},
		"a cancelled job runs":                           {[]history.Step{stored, cancelled, taken}, []string{Final}},
		"an active job is cancelled without its attempt": {[]history.Step{stored, taken, cancelled}, []string{Place}},
		"a marked job ends as it likes":                  {[]history.Step{stored, taken, marked, settled("C", Completed, 0, 0, 0)}, []string{Cancelling}},
		"a marked job is tried again":                    {[]history.Step{stored, taken, marked, settled("R", Delayed, 1, us/1000+5, 0)}, []string{Cancelling}},
		"a marked job is taken from a dead node as if nobody had asked": {
			[]history.Step{stored, taken, marked, reclaimed(Waiting, 0, 0)}, []string{Cancelling}},
		"a job ends as cancelled though nobody asked": {[]history.Step{stored, taken, settled("X", Cancelled, 0, 0, 0)}, []string{Cancelling}},
		"a mark is set on a job that waits":           {[]history.Step{stored, marked}, []string{Place}},
		"a removed job is gone, and its id is free":   {[]history.Step{stored, removed(Waiting, Nowhere, 0), stored}, nil},
		"a job is removed while it runs, and its handler ends late": {[]history.Step{stored, taken, removed(Active, Nowhere, 0),
			step("exchange", history.Move{What: history.Stale, ID: "x", Fence: 5, Session: "n1", Verb: "C"})}, nil},
		"a late end brings a removed job back": {[]history.Step{stored, taken, removed(Active, Nowhere, 0), settled("R", Delayed, 1, us/1000+5, 0)}, []string{Settlement, Settlement}},
		"a chosen id stays known after a removal": {[]history.Step{stored, removed(Waiting, Completed, us/1000+600_000),
			step("enqueue", history.Move{What: history.Exists, ID: "x"})}, nil},
		"a job is removed from where it is not":       {[]history.Step{stored, removed(Dead, Nowhere, 0)}, []string{Place}},
		"a claim from a paused queue":                 {[]history.Step{stored, paused, taken}, []string{Hold}},
		"a claim after the pause":                     {[]history.Step{stored, paused, resumed, taken}, nil},
		"what runs may end while a queue is paused":   {[]history.Step{stored, taken, paused, settled("C", Completed, 0, 0, 0)}, nil},
		"a claim above the limit":                     {[]history.Step{stored, other, one, taken, second}, []string{Hold}},
		"a claim for a place that became free":        {[]history.Step{stored, other, one, taken, settled("C", Completed, 0, 0, 0), second}, nil},
		"a claim that Redis lost takes no place":      {[]history.Step{stored, other, one, taken, {Queue: "q", Back: true, Index: 3}, second}, nil},
		"an empty queue is removed and comes back":    {[]history.Step{paused, retired, asked("restore", history.Move{What: history.Restore}), stored, taken}, nil},
		"a flow runs a dead job again":                {[]history.Step{stored, taken, settled("D", Dead, 1, 0, 0), redo(Dead), stored}, nil},
		"a flow deletes a job that waits":             {[]history.Step{stored, redo(Waiting)}, []string{Place}},
		"a reserved id refuses its job":               {[]history.Step{reserved, step("enqueue", history.Move{What: history.Exists, ID: "x"})}, nil},
		"a reserved id is stored":                     {[]history.Step{reserved, stored}, []string{Final}},
		"the id of a waiting job is reserved":         {[]history.Step{stored, reserved}, []string{Place}},
		"an edited job runs":                          {[]history.Step{stored, edited(Waiting, Waiting), taken}, nil},
		"an active job is edited":                     {[]history.Step{stored, taken, edited(Active, Active)}, []string{Place}},
		"an edit ends a planned delay":                {[]history.Step{late, edited(Delayed, Waiting)}, []string{Early}},
		"a job leaves, comes back later and runs":     {[]history.Step{stored, left, departed, arrived("arrive", Nowhere), taken}, nil},
		"a refused job returns and runs":              {[]history.Step{stored, left, arrived("depart", Cancelled), taken}, nil},
		"a job runs while it moves":                   {[]history.Step{stored, left, taken}, []string{Final}},
		"an active job leaves":                        {[]history.Step{stored, taken, left}, []string{Place}},
		"a job arrives twice":                         {[]history.Step{arrived("arrive", Nowhere), arrived("arrive", Nowhere)}, []string{Place}},
		"a job arrives under an id that moves":        {[]history.Step{stored, left, arrived("arrive", Cancelled)}, []string{Place}},
		"a move ends that has not begun":              {[]history.Step{stored, departed}, []string{Place}},
		"a queue is removed with a job in it":         {[]history.Step{stored, retired}, []string{Place}},
		"a queue is removed whose jobs have all gone": {[]history.Step{stored, removed(Waiting, Nowhere, 0), retired}, nil},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s, got := play(c.steps...)
			if !reflect.DeepEqual(got, c.want) {
				t.Errorf("it breaks %v, not %v", got, c.want)
			}
			active := 0
			for _, j := range s.Queue("q").Jobs() {
				if j.Place == Active {
					active++
				}
			}
			if n := s.Queue("q").counts.active; n != active {
				t.Errorf("the model counts %d active jobs, and has %d", n, active)
			}
		})
	}
}
