// Package ledger works out what became of jobs while nodes were killed. "kelpie demo" and the drill of "kelpie
// machines" both kill nodes on purpose, and must then say whether a job was lost or ran twice, and how long each
// recovery took. The package judges by the runs that the jobs' own code has recorded, and not by what the nodes
// report, because the nodes are what is being tested.
package ledger

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

// Run is one start of a job.
type Run struct {
	ID        string
	Start     time.Time
	HadEffect bool // the run did the job's work; a second such run is a duplicate
	Ended     bool // the job needs no further run
}

// Kill is the death of a node.
type Kill struct {
	Node string
	At   time.Time
	Held []string // the ids of the jobs that the node was running
}

const (
	// OnTheWire is how long after a kill a run that the killed node started may still be recorded. Such a run does
	// not count as a recovery.
	OnTheWire = 100 * time.Millisecond

	// Never stands for the recovery time if a job of the killed node never started again.
	Never = time.Duration(-1)
)

// Account is what has become of the jobs.
type Account struct {
	Lost        []string        // accepted, and never ended
	Unknown     int             // runs of jobs that were never accepted
	Duplicates  int             // jobs with more than one effect
	Unexplained int             // duplicates that no killed node held
	Recovery    []time.Duration // for each kill, until the last of its jobs started again; may be Never
}

// Judge compares the ids of the accepted jobs with their runs and the kills. The runs must be sorted by their
// start.
func Judge(accepted []string, runs []Run, kills []Kill) (a Account) {
	effects, ended := make(map[string]int, len(accepted)), map[string]bool{}
	for _, id := range accepted {
		effects[id] = 0
	}
	for _, r := range runs {
		if _, isAccepted := effects[r.ID]; !isAccepted {
			a.Unknown++
		} else if r.HadEffect {
			effects[r.ID]++
		}
		ended[r.ID] = ended[r.ID] || r.Ended
	}
	for _, id := range accepted {
		if !ended[id] {
			a.Lost = append(a.Lost, id)
		}
		if effects[id] > 1 {
			a.Duplicates++
			if !slices.ContainsFunc(kills, func(k Kill) bool { return slices.Contains(k.Held, id) }) {
				a.Unexplained++
			}
		}
	}
	for _, k := range kills {
		a.Recovery = append(a.Recovery, k.Recovery(runs))
	}
	return a
}

// Recovery returns the time until the last job of the killed node has started again, or Never.
func (k Kill) Recovery(runs []Run) (longest time.Duration) {
	for _, id := range k.Held {
		i := slices.IndexFunc(runs, func(r Run) bool { return r.ID == id && r.Start.Sub(k.At) > OnTheWire })
		if i < 0 {
			return Never
		}
		longest = max(longest, runs[i].Start.Sub(k.At))
	}
	return longest
}

// Fault says why this kill fails the test: it hit no job, or its recovery did not end within limit. Otherwise it
// returns "".
func (k Kill) Fault(recovery, limit time.Duration) string {
	switch {
	case len(k.Held) == 0:
		return fmt.Sprintf("the kill of %s hit no running job, so it proves nothing", k.Node)
	case recovery == Never:
		return fmt.Sprintf("not all jobs of %s came back after its kill", k.Node)
	case recovery >= limit:
		return fmt.Sprintf("the recovery from the kill of %s took %.2f s: must be under %v", k.Node, recovery.Seconds(), limit)
	}
	return ""
}

// Some lists the first three ids for a message, and counts the rest. It sorts ids in place.
func Some(ids []string) string {
	const few = 3
	slices.Sort(ids)
	if more := len(ids) - few; more > 0 {
		return fmt.Sprintf("%s and %d more", strings.Join(ids[:few], ", "), more)
	}
	return strings.Join(ids, ", ")
}
