package agent

import (
	"fmt"
	"slices"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/croncmd/table"
)

// This file finds the crontab entries for which the nodes refuse a sync. A sync sets all schedules of a host or
// none, so one bad entry would otherwise keep all other entries from being synced.
//
// Suppose that an operator adds eight entries at 10:00, and another app already owns the name of one of their
// schedules. The sync is refused. The agent repeats it as dry runs, and halves the refused part each time: four
// entries, two, one. It then syncs the other seven entries, and reports the eighth as a fault.

// maxRefused ends the search. If more entries than this are refused, the cause probably concerns the whole
// host.
const maxRefused = 20

// refusedLine is an entry whose schedule the nodes do not accept.
type refusedLine struct {
	table.Line
	cause error
}

func (l refusedLine) fault() string {
	return fmt.Sprintf("%s: its schedule is refused: %v", l.Place(), l.cause)
}

// findRefused returns the entries to blame after the nodes have refused a sync of the entries "own" with the error
// "cause". It finds them by bisection with dry runs. It returns that error if no single entries are to blame, or
// too many.
func (s *syncer) findRefused(own []table.Line, revision string, cause error) (refused []refusedLine, _ error) {
	var added []string // the schedules that the accepted dry runs would create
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
	// Try an empty sync first. If even that is refused, as for a token without the right, no entry is to blame.
	for _, some := range [][]table.Line{nil, own} {
		if err := search(some); err != nil {
			return nil, err
		}
	}
	if refused != nil {
		return refused, nil
	}
	// Every dry run was accepted. A dry run does not check the namespace's limit on the number of schedules, so
	// that limit is the likely cause. Only new schedules can exceed it, so blame those.
	for _, l := range own {
		if slices.Contains(added, l.Schedule) {
			refused = append(refused, refusedLine{l, cause})
		}
	}
	if refused == nil {
		return nil, cause
	}
	return refused, nil
}
