// Package rollout decides whether a rolling restart may go on to the next host, so that a faulty release or setting
// does not reach all hosts. The caller takes a sample each second after a host has restarted, and passes it to
// Judge.
//
// If all is well, the watch ends after 5 seconds, or later if the new release is still checking the stored jobs. If
// a restarted node has crashed, or has only failed the jobs of some kind, it lasts up to 90 seconds. The rollout
// stops if the unit crashes 3 times, if a restarted node stays missing, or if a restarted node or pull worker fails
// every job of a kind that others complete. Jobs that fail everywhere do not stop it, because the restart is not
// their cause. It also stops if the new release cannot run stored jobs that the former release could: see
// unreadable.go.
package rollout

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

const (
	shortest = 5 * time.Second  // how long a watch lasts at least
	longest  = 90 * time.Second // how long a watch lasts at most

	manyCrashes = 3                // this many crashes stop the rollout
	nextCrash   = 30 * time.Second // after a crash, how long to wait for another
	crashDelay  = 30 * time.Second // a job's crash may be counted this long after it happened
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

// Breaker is a circuit breaker's record of a kind of which a node, or one of its pull workers, has failed many jobs
// in a row.
type Breaker struct {
	Kind               string    `json:"kind"`
	Worker             string    `json:"worker"`
	FailedAt           time.Time `json:"failed_at"`
	Crashed            bool      `json:"crashed"`
	Open               bool      `json:"open"`
	CompletedElsewhere bool      `json:"completed_elsewhere"`
}

// NeverCompleted is a kind of which a node or a pull worker has failed jobs since its restart, and completed none.
type NeverCompleted struct {
	Worker         string `json:"worker"`
	OthersDoBetter bool   `json:"others_do_better"`
}

// Sample is what a host reports at one moment.
type Sample struct {
	Now     time.Time // by the host's clock
	Crashes int       // restarts of the unit by systemd
	Nodes   []Node    // the nodes of the whole cluster; none if they could not be read
}

// Restart says when a node, or the host of a pull worker, was restarted.
type Restart struct {
	Name string
	At   time.Time
}

// Watch is the state that Judge carries from one sample of a host to the next.
type Watch struct {
	Unit      string
	IsWorker  bool      // the unit is a pull worker
	Restarted []Restart // all restarts of the rollout so far; this host's is the last

	first      Sample
	crashes    int
	quietUntil time.Time // the watch does not end well before this time
	isBlind    bool      // the host of a pull worker cannot list the nodes
	hasTold    bool      // the note about the longer wait was given
	open       []string  // NAME/KIND of the breakers that counted as open in the last sample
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
	case f.worse != nil: // no breaker opens once most hosts have the bad release, so this is checked too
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

// findings lists the restarted nodes or workers that look bad in one sample, by name.
type findings struct {
	failing  []string // has failed many jobs in a row of a kind that others complete
	worse    []string // has only failed a kind so far, and others do better
	unproven []string // has only failed a kind so far, but that may be chance
	absent   []string // is missing from the list of live nodes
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
				// Failures on other nodes can close a breaker for a moment. So a breaker that was open once counts
				// as open until it leaves the list.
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

// taker returns the name under which w.Restarted would list the owner of a record. The owner is the node n if
// worker is "", and otherwise a pull worker, which is listed by its host. taker returns "" for a node in a rollout
// of workers, and for a worker in a rollout of nodes.
func (w Watch) taker(n Node, worker string) string {
	host, _, _ := strings.Cut(worker, ":")
	if !w.IsWorker && worker == "" {
		return n.Name
	} else if w.IsWorker {
		return host
	}
	return ""
}

// hasFailedAfter reports whether the breaker's last failure came after a restart. Failures from before the restart
// stay in the list, and must not be blamed on the new release.
func (b Breaker) hasFailedAfter(restart time.Time) bool {
	margin := 2 * time.Second // the time of a restart is in whole seconds
	if b.Crashed {
		margin += crashDelay
	}
	return !b.FailedAt.Before(restart.Add(margin))
}
