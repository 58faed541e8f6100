package view

import (
	"slices"
	"strings"

	"github.com/kelpiehq/kelpie/internal/rules/blame"
	"github.com/kelpiehq/kelpie/internal/store/nodestore"
)

// A taker is a node or a pull worker that takes jobs. Nodes report when a taker keeps failing the jobs of a kind,
// or when its jobs seem to hang. This file turns these reports into the JSON of a node and into short texts, so
// that all displays name the taker in the same way.

// Breaker is the JSON of a circuit breaker.
type Breaker struct {
	Kind               string `json:"kind"`
	Queue              string `json:"queue"`
	Error              string `json:"error"`
	Since              Time   `json:"since"`
	FailedAt           Time   `json:"failed_at,omitzero" doc:"The last failure."`
	Crashed            bool   `json:"crashed" doc:"The last failure was a crash."`
	Open               bool   `json:"open" doc:"The kind pauses."`
	CompletedElsewhere bool   `json:"completed_elsewhere" doc:"Other nodes or workers complete this kind."`
	Worker             string `json:"worker,omitempty" doc:"The pull worker that fails, HOST:* for those that keep restarting on a host, or * for nodes and workers that keep getting new names. Without it the handler of the node fails."`
}

func breakerOf(b nodestore.BreakerInfo) Breaker {
	return Breaker{b.Kind, b.Queue, b.Error, Time(b.Since), Time(b.FailedAt), b.Crashed, b.Open, b.CompletedElsewhere, b.Worker}
}

// NeverCompleted is the JSON of a kind that has only failed so far.
type NeverCompleted struct {
	Kind           string `json:"kind"`
	Worker         string `json:"worker,omitempty" doc:"The pull worker that fails. Without it the handler of the node fails."`
	Queue          string `json:"queue"`
	OthersDoBetter bool   `json:"others_do_better" doc:"It has failed many jobs, while another node or worker has completed a new one."`
}

func neverCompletedOf(k nodestore.NeverCompletedInfo) NeverCompleted { return NeverCompleted(k) }

// LongJobs is the JSON of jobs that seem to hang.
type LongJobs struct {
	Kind        string `json:"kind"`
	Queue       string `json:"queue"`
	Jobs        int    `json:"jobs"`
	Since       Time   `json:"since" doc:"The start of the oldest."`
	HoldsLimit  bool   `json:"holds_limit" doc:"The long jobs of this node or worker fill the limit of the queue."`
	HoldsGroups bool   `json:"holds_groups,omitempty" doc:"The waiting jobs of the queue are in the groups of these jobs, and wait for them."`
	Worker      string `json:"worker,omitempty" doc:"The pull worker that runs them. Without it the node does."`
}

func longJobsOf(l nodestore.LongJobsInfo) LongJobs {
	return LongJobs{l.Kind, l.Queue, l.Jobs, Time(l.Since), l.HoldsLimit, l.HoldsGroups, l.Worker}
}

// Taker returns the name of a taker for people: the pull worker, or the node if worker is "". It also spells out
// the special names that stand for several takers.
func Taker(node, worker string) string {
	if newcomers := string(blame.Newcomers); node == newcomers || worker == newcomers {
		return "each new node or worker"
	}
	if host, restarts := strings.CutSuffix(worker, ":*"); restarts {
		return "a pull worker on " + host
	}
	if worker != "" {
		return "pull worker " + worker
	}
	return node
}

// NodeTroubles returns short notes about a node, such as "failing resize". A kind is called failing only if other
// takers complete it. Otherwise an open breaker is called pausing.
func NodeTroubles(n nodestore.NodeInfo) (notes []string) {
	add := func(note, worker string) {
		if worker != "" {
			note += "[" + Visible(worker) + "]"
		}
		if !slices.Contains(notes, note) {
			notes = append(notes, note)
		}
	}
	for _, b := range n.Breakers {
		if b.CompletedElsewhere {
			add("failing "+b.Kind, b.Worker)
		} else if b.Open {
			add("pausing "+b.Kind, b.Worker)
		}
	}
	for _, l := range n.LongJobs {
		add("long "+l.Kind, l.Worker)
	}
	const most = 4
	if len(notes) > most {
		return append(notes[:most], "…")
	}
	return notes
}

// AdviceLong says what to do about jobs that seem to hang. It advises a stop, because a drain would wait for these
// jobs, and after a restart new jobs would hang too.
func AdviceLong(node string, l nodestore.LongJobsInfo) string {
	return "if they hang, stop " + Taker("node "+node, l.Worker) + " until the cause is removed: once it has stopped, its jobs start again elsewhere, " +
		"unless they have only one attempt; to see them: kelpie jobs list -q " + l.Queue + " --state active"
}
