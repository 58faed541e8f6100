package agent

import (
	"fmt"
	"slices"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/croncmd/table"
)

// A sync sets all schedules of a host or none. So that one line, such as one whose name is taken, does not
// stop the others, the agent finds the refused lines with dry runs, and then syncs without them.

// maxRefused ends the search. If so many lines are refused, the cause is probably one of the whole host.
const maxRefused = 20

// refusedLine is a line whose schedule the nodes do not accept.
type refusedLine struct {
	table.Line
	cause error
}

func (l refusedLine) fault() string {
	return fmt.Sprintf("%s: its schedule is refused: %v", l.Place(), l.cause)
}

// findRefused follows a sync of the lines own that was refused with the error cause. It returns cause
// if no single lines are to blame.
func (s *syncer) findRefused(own []table.Line, revision string, cause error) (refused []refusedLine, _ error) {
	var added []string
	var search func(some []table.Line) error
	search = func(some []table.Line) error {
		answer, err := s.put(s.hostApp(), syncRequest{Revision: revision, Schedules: schedulesOf(some), Force: true, DryRun: true, RemoveOnly: []string{}})
		switch {
		case !isRefusal(err):
			added = append(added, answer.Added...)
			return err
		case len(some) == 0 || len(refused) >= maxRefused:
			return cause
		case len(some) == 1:
			refused = append(refused, refusedLine{some[0], err})
			return nil
		}
		if err := search(some[:len(some)/2]); err != nil {
			return err
		}
		return search(some[len(some)/2:])
	}
	for _, some := range [][]table.Line{nil, own} {
		if err := search(some); err != nil {
			return nil, err
		}
	}
	if refused != nil {
		return refused, nil
	}
	for _, l := range own { // a dry run does not meet the limit of the namespace, which only new schedules can exceed
		if slices.Contains(added, l.Schedule) {
			refused = append(refused, refusedLine{l, cause})
		}
	}
	if refused == nil {
		return nil, cause
	}
	return refused, nil
}
