// Package rollout judges whether a rolling restart may go on after a host has restarted.
//
// It stops a rollout if the unit keeps crashing, or if a restarted node or worker fails every job
// of a kind that others complete. Jobs that fail everywhere stop nothing. It also stops a rollout
// whose release cannot run jobs that the former release could: see unreadable.go.
package rollout

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

const (
	shortest = 5 * time.Second
	longest  = 90 * time.Second

	manyCrashes = 3
	nextCrash   = 30 * time.Second // to wait for it
	crashDelay  = 30 * time.Second // after which the crash of a job may still be counted
)

// Node has the fields of "kelpie nodes --json" that the verdict needs.
type Node struct {
	Name           string           `json:"name"`
	Breakers       []Breaker        `json:"breakers"`
	NeverCompleted []NeverCompleted `json:"never_completed"`

	Release        string       `json:"release"`
	HasCheckedJobs bool         `json:"has_checked_jobs"`
	Unreadable     []Unreadable `json:"unreadable"`
}

// Breaker is a kind of which a node, or its pull worker, has failed many jobs in a row.
type Breaker struct {
	Kind               string    `json:"kind"`
	Worker             string    `json:"worker"`
	FailedAt           time.Time `json:"failed_at"`
	Crashed            bool      `json:"crashed"`
	Open               bool      `json:"open"`
	CompletedElsewhere bool      `json:"completed_elsewhere"`
}

// NeverCompleted is a kind that has only failed since the restart.
type NeverCompleted struct {
	Worker         string `json:"worker"`
	OthersDoBetter bool   `json:"others_do_better"`
}

// Sample is one look at a host.
type Sample struct {
	Now     time.Time // by its clock
	Crashes int       // restarts of the unit by systemd
	Nodes   []Node    // of the whole cluster; none if they could not be read
}

// Restart says when a node, or the host of a pull worker, was restarted.
type Restart struct {
	Name string
	At   time.Time
}

// Watch is the state of the judgement on one host.
type Watch struct {
	Unit      string
	IsWorker  bool      // the unit is a pull worker
	Restarted []Restart // so far; this host is the last

	first      Sample
	crashes    int
	quietUntil time.Time
	isBlind    bool
	hasTold    bool
	open       []string // NAME/KIND
}

// Verdict is the result of a sample.
type Verdict struct {
	IsOver bool
	Fault  string // why the rollout must stop
	Note   string // for the operator
}

// Judge returns the verdict on a sample, and the state for the next. It does no I/O.
func Judge(w Watch, s Sample) (Watch, Verdict) {
	self := w.Restarted[len(w.Restarted)-1].Name
	var v Verdict
	if w.first.Now.IsZero() {
		w.first, w.crashes, w.quietUntil = s, s.Crashes, s.Now.Add(shortest)
		w.isBlind = w.IsWorker && len(s.Nodes) == 0
		if w.isBlind {
			v.Note = self + `: cannot check whether its jobs fail, because "kelpie nodes" lists no nodes there; watch "kelpie top"`
		}
	}
	f := w.find(s.Nodes)
	w.open = f.open
	if s.Crashes != w.crashes || f.absent != nil {
		w.crashes, w.quietUntil = s.Crashes, s.Now.Add(nextCrash)
	}
	unreadable, isChecked := w.findUnreadable(self, s.Nodes)
	const failsAll = ": fails every job of a kind that others complete; "
	switch took := s.Now.Sub(w.first.Now).Abs(); {
	case s.Crashes-w.first.Crashes >= manyCrashes:
		v.Fault = fmt.Sprintf(`%s: keeps crashing; "journalctl -u %s" there shows why`, self, w.Unit)
	case unreadable != "":
		v.Fault = unreadable
	case f.failing != nil:
		v.Fault = names(f.failing) + failsAll + `"kelpie top" shows the error`
	case !f.hasDoubt() && !s.Now.Before(w.quietUntil) && isChecked:
		v.IsOver = true
	case !f.hasDoubt() && !isChecked:
		if took >= longest {
			v.IsOver, v.Note = true, self+`: its check of the stored jobs has not ended within 90 s, so the rollout goes on; watch "kelpie top"`
		}
	case took < longest:
		if took >= shortest && !w.hasTold {
			v.Note, w.hasTold = self+": there were failures or crashes; waiting up to 90 s to see whether the release is the cause", true
		}
	case f.absent != nil:
		v.Fault = names(f.absent) + ": is not among the live nodes any more"
	case f.worse != nil: // no breaker opens if most hosts have the bad release by now
		v.Fault = names(f.worse) + failsAll + `"kelpie nodes --json" shows the error`
	default:
		v.IsOver, v.Note = true, self+": nothing shows that others do better, so the rollout goes on"
	}
	v.IsOver = v.IsOver || v.Fault != ""
	return w, v
}

func names(all []string) string {
	return strings.Join(slices.Compact(slices.Sorted(slices.Values(all))), " ")
}

// findings are about restarted nodes or workers, by name.
type findings struct {
	failing  []string // the fault is clearly there
	worse    []string // it has only failed a kind so far, and another one completes it
	unproven []string // it has only failed a kind so far, but that may be chance
	absent   []string // it is no live node
	open     []string // NAME/KIND of open circuit breakers
}

func (f findings) hasDoubt() bool {
	return len(f.worse)+len(f.unproven)+len(f.absent)+len(f.open) > 0
}

func (w Watch) find(nodes []Node) (f findings) {
	for _, r := range w.Restarted {
		if !w.IsWorker && !slices.ContainsFunc(nodes, func(n Node) bool { return n.Name == r.Name }) {
			f.absent = append(f.absent, r.Name)
		}
		for _, n := range nodes {
			for _, b := range n.Breakers {
				// Failures elsewhere can close a breaker for a moment. So it counts as open until it leaves the list.
				switch key := r.Name + "/" + b.Kind; {
				case w.taker(n, b.Worker) != r.Name:
				case b.CompletedElsewhere && b.hasFailedAfter(r.At):
					f.failing = append(f.failing, r.Name)
				case b.Open || slices.Contains(w.open, key):
					f.open = append(f.open, key)
				}
			}
			for _, k := range n.NeverCompleted {
				switch {
				case w.taker(n, k.Worker) != r.Name:
				case k.OthersDoBetter:
					f.worse = append(f.worse, r.Name)
				default:
					f.unproven = append(f.unproven, r.Name)
				}
			}
		}
	}
	return f
}

// taker returns the name of a node or of a worker's host, if the rollout restarts that sort, and else "".
func (w Watch) taker(n Node, worker string) string {
	host, _, _ := strings.Cut(worker, ":")
	if !w.IsWorker && worker == "" {
		return n.Name
	} else if w.IsWorker {
		return host
	}
	return ""
}

// hasFailedAfter leaves out failures from before a restart, which stay in the list.
func (b Breaker) hasFailedAfter(restart time.Time) bool {
	margin := 2 * time.Second // the time of a restart is in whole seconds
	if b.Crashed {
		margin += crashDelay
	}
	return !b.FailedAt.Before(restart.Add(margin))
}
