// Package stuck tells an operator what a job or a flow is waiting for, and finds the jobs and flows
// that do not advance.
//
// A job advances when it becomes due, starts or fails an attempt, or saves a new value, and when its
// wait for a signal ends. A waiting job also advances while the jobs ahead of it start. A job that has
// not advanced for 15 minutes is stuck, whatever the cause, unless a user has asked for the wait.
// These waits count as asked for:
//
//   - a due time, which includes the time of a retry and of a single snooze
//   - a wait for a signal, which also excuses the other jobs of an ordered group
//   - a pause that has lasted less than an hour
//   - an attempt within its timeout, and the wait for workers that are busy with such attempts
//   - a limit or a rate, as long as some jobs do start
//
// judge.go implements this rule. All times come from Redis, so a program that has just started can
// judge as well as a program that has watched for a long time.
//
// A Search need not read all jobs of a queue. If any job is stuck, then one of a few jobs is stuck too:
// the next job of its priority or its group, the first delayed job, or an active job. Jobs that keep
// snoozing are the exception, so the exchange script notes one of them in the field snoozer of the
// queue's meta hash. Groups and active jobs are read in pages.
//
// A Search also finds jobs that are interrupted again and again by stopping nodes: see interrupted.go.
package stuck

import (
	"cmp"
	"context"
	_ "embed"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/rules/blame"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/queue"
)

//go:embed look.lua
var lookSource string

var lookScript = store.NewScript("look", lookSource)

var lookKeys = strings.Fields("jobs tries waiting fifo gaps delayed active dead completed cancelled meta minutes groups turns timers saved")

// job is a job as look.lua has found it.
type job struct {
	jobdata.Header
	id    string
	state queue.State // "" unless it is waiting, delayed or active
	tries jobdata.AttemptHistory
	at    time.Time // delayed: the due time; active: the start of the attempt; ended: the end
	node  string    // the node that runs an active job
	freed time.Time // when its group was last throttled

	nextInGroup string // the id of the first waiting job of its group, if that was read

	signal  string    // the name of the signal that a delayed job waits for
	resumed time.Time // when it has last saved a new value, or began or ended a wait
}

// parseJobs reads the list of jobs at a position in a reply of look.lua.
func parseJobs(reply store.Reply, position int) (all []job) {
	list := reply.List(position)
	for i := range list {
		r := list.List(i)
		j := job{id: r.Str(0), state: queue.State(r.Str(1)), tries: jobdata.ParseHistory(r.Str(4)), at: millis(r.Int(2)), freed: millis(r.Int(5))}
		j.Header, _, _ = jobdata.ParseBody([]byte(r.Str(3) + "\n")) // a job that cannot be read counts as old
		if fence, session := jobdata.SplitToken(r.Str(2)); j.state == queue.Active {
			j.at, j.node = millis(jobdata.ParseInt(fence)/1000), jobdata.NodeName(session)
		}
		j.nextInGroup = r.Str(7)
		saved := jobdata.ParseSaved(r.Str(6))
		if j.state == queue.Delayed {
			j.signal = jobdata.WaitUntil(saved, j.at)
		}
		if !jobdata.OnlyRepeats(saved) {
			j.resumed = jobdata.ResumedAt(saved, millis(reply.Int(1)))
		}
		all = append(all, j)
	}
	return all
}

func millis(ms int64) time.Time { return time.UnixMilli(ms).UTC() }

func (j *job) group() string { return cmp.Or(j.Group, queue.NoGroup) }

// scene holds the facts about a queue that judge needs in addition to the job itself.
type scene struct {
	queue.QueueInfo // of its counts, only Active is set
	served          Served
	now             time.Time
	claimed         time.Time // when a job was last claimed
	freed           time.Time // when its rate last held a job back
	came, went      int64     // how many jobs were enqueued, and how many ended, in the last 15 minutes
	longWaits       int64     // how many jobs have lately started after waiting for over 10 minutes
	fronts, peers   []job     // the next waiting jobs, and some that have started within 15 minutes
	groups          map[string]queue.GroupInfo
	heads           map[string]job
	leftBy          map[string][]blame.Taker // by job id: the nodes and workers that leave the job to others
}

// cursors are the positions at which a search continues its scans of the active jobs and of the groups. The zero
// value means that there is no search.
type cursors struct{ active, groups string }

// look reads the scene of a queue and the jobs with these ids. If at is not zero, it also returns the candidates
// from one step of a search.
func look(ctx context.Context, st *store.Store, name string, at cursors, ids []string) (s *scene, jobs []job, next cursors, err error) {
	first, err := lookScript.Run(ctx, st.Redis, st.Keys.List(name, lookKeys), lookArgs(at, ids))
	if err != nil {
		return nil, nil, next, store.Wrap("read", name, "", err)
	}
	return lookOn(ctx, st, name, at, ids, first)
}

func lookArgs(at cursors, ids []string) []any {
	args := []any{at.active, at.groups}
	for _, id := range ids {
		args = append(args, id)
	}
	return args
}

// lookOn is look for a caller that already has the reply to the first script call. Further calls are needed only if
// the jobs are too large for one reply.
func lookOn(ctx context.Context, st *store.Store, name string, at cursors, ids []string, first store.Reply) (s *scene, jobs []job, next cursors, err error) {
	s, jobs = parseScene(name, first), parseJobs(first, 7)
	for len(jobs) < len(ids) {
		r, err := lookScript.Run(ctx, st.Redis, st.Keys.List(name, lookKeys), lookArgs(cursors{}, ids[len(jobs):]))
		if err != nil {
			return nil, nil, next, store.Wrap("read", name, "", err)
		}
		jobs = append(jobs, parseJobs(r, 7)...)
	}
	if at == (cursors{}) {
		return s, jobs, next, nil
	}
	return s, slices.Concat(jobs, s.fronts, parseJobs(first, 10)), cursors{first.Str(5), first.Str(6)}, nil
}

func parseScene(name string, r store.Reply) *scene {
	meta := map[string]string{}
	for pair := range slices.Chunk(r.List(2), 2) {
		meta[pair.Str(0)] = pair.Str(1)
	}
	s := &scene{
		QueueInfo: store.QueueInfoOf(name, meta), now: millis(r.Int(1)),
		claimed: millis(jobdata.ParseInt(meta["fence"]) / 1000), freed: millis(jobdata.ParseInt(meta["freed"])),
		came: r.List(4).Int(0), went: r.List(4).Int(1), longWaits: r.List(4).Int(2), fronts: parseJobs(r, 8), peers: parseJobs(r, 9),
		groups: map[string]queue.GroupInfo{}, heads: map[string]job{},
	}
	s.Active = r.Int(3)
	return s
}

// readGroups reads the groups of the waiting jobs, and their heads and next jobs.
func (s *scene) readGroups(ctx context.Context, st *store.Store, jobs []job) error {
	var names, heads []string
	for _, j := range jobs {
		if s.Grouped && j.state == queue.Waiting {
			names = append(names, j.group())
		}
		if next := j.nextInGroup; next != "" && next != j.id && !slices.Contains(heads, next) {
			heads = append(heads, next)
		}
	}
	slices.Sort(names)
	groups, err := st.Groups(ctx, s.Name, slices.Compact(names)...)
	for _, g := range groups {
		if s.groups[g.Name] = g; g.Head != "" && g.State != queue.GroupBlocked {
			heads = append(heads, g.Head)
		}
	}
	if len(heads) > 0 {
		_, jobs, _, err = look(ctx, st, s.Name, cursors{}, heads)
		for _, j := range jobs {
			s.heads[j.id] = j
		}
	}
	return err
}

func (s *scene) judgeAll(ctx context.Context, st *store.Store, served Served, jobs []job) ([]Wait, error) {
	s.served = served
	if err := s.readGroups(ctx, st, jobs); err != nil {
		return nil, err
	}
	if err := s.readLeft(ctx, st, slices.AppendSeq(slices.Clip(jobs), maps.Values(s.heads))); err != nil {
		return nil, err
	}
	all := make([]Wait, len(jobs))
	for i := range jobs {
		all[i] = s.judge(&jobs[i])
	}
	return all, nil
}

// Explain returns what some jobs of a queue wait for, in the order of ids. The Cause is "" for a job that does not
// exist or has ended. For an ended job, Since is the time of its end.
func Explain(ctx context.Context, st *store.Store, served Served, name string, ids ...string) ([]Wait, error) {
	s, jobs, _, err := look(ctx, st, name, cursors{}, ids)
	if err != nil {
		return nil, err
	}
	return s.judgeAll(ctx, st, served, jobs)
}

// MostOfCause is how many stuck jobs a Search keeps for each cause.
const MostOfCause = 10

// Search finds the stuck jobs of one queue, in short steps. The zero value is ready to use.
type Search struct {
	Found    []Wait // the oldest first, and at most one for each stopped group
	Suspects int    // how many of the next 100 delayed jobs are suspects that have waited for their turn for some seconds
	at       progress
	done     bool
}

// progress is the state of one pass through a queue.
type progress struct {
	cursors
	ended [2]bool // whether the scans of the active jobs and of the groups have ended
}

// Done reports whether the search has been through the whole queue at least once.
func (s *Search) Done() bool { return s.done }

// GoesOn reports whether the next step continues a pass through the queue.
func (s *Search) GoesOn() bool { return s.at != progress{} }

// Step checks the jobs that were found before, the jobs that are next in line, and one page each of the groups and
// of the active jobs. It takes one Redis command, and a few more if jobs of groups have waited for minutes.
func (s *Search) Step(ctx context.Context, st *store.Store, served Served, name string) error {
	return StepAll(ctx, st, served, []string{name}, []*Search{s})[0]
}

// StepAll makes a Step of the searches of several queues, and returns the error of each. searches[i] belongs
// to names[i]. The first commands of all steps share one round trip, so pass a few hundred queues at most.
func StepAll(ctx context.Context, st *store.Store, served Served, names []string, searches []*Search) []error {
	replies, errs := st.RunEach(ctx, lookScript, names, lookKeys, func(i int) []any { return lookArgs(searches[i].next()) })
	for i, name := range names {
		err := errs[i]
		if err == nil {
			err = searches[i].finishStep(ctx, st, served, name, replies[i])
		}
		errs[i] = store.Wrap("read", name, "", err)
	}
	return errs
}

// next returns where the next step continues, and the ids of the jobs that it checks again.
func (s *Search) next() (at cursors, known []string) {
	for _, w := range s.Found {
		known = append(known, w.Job)
	}
	return cursors{cmp.Or(s.at.active, "0"), cmp.Or(s.at.groups, "0")}, known
}

// finishStep is the rest of a step after the reply to its first command.
func (s *Search) finishStep(ctx context.Context, st *store.Store, served Served, name string, first store.Reply) error {
	at, known := s.next()
	scene, jobs, next, err := lookOn(ctx, st, name, at, known, first)
	if err != nil {
		return err
	}
	interrupted := scene.interrupted(jobs)
	jobs = slices.DeleteFunc(jobs, func(j job) bool { return j.state == queue.Waiting && scene.since(millis(j.DueAt())) < afterFailedHead })
	all, err := scene.judgeAll(ctx, st, served, jobs)
	if err != nil {
		return err
	}
	// A scan that has ended begins again, until the other one ends too.
	s.at.ended = [2]bool{s.at.ended[0] || next.active == "0", s.at.ended[1] || next.groups == "0"}
	s.Suspects = countSuspects(all)
	s.Found, s.at.cursors = oldest(append(all, interrupted...)), next
	if s.at.ended == [2]bool{true, true} {
		s.at, s.done = progress{}, true
	}
	return nil
}

// countSuspects counts the suspects that wait for their turn, without the jobs of a crash that has just happened.
// It counts ids, because a job can be listed twice.
func countSuspects(all []Wait) int {
	jobs := map[string]bool{}
	for _, w := range all {
		if w.Cause == Suspect && w.Age >= 2*reportWithin {
			jobs[w.Job] = true
		}
	}
	return len(jobs)
}

// oldest returns the stuck jobs that a Search keeps.
func oldest(all []Wait) (kept []Wait) {
	slices.SortStableFunc(all, func(a, b Wait) int { return a.Since.Compare(b.Since) })
	listed, ofCause := map[string]bool{}, map[Cause]int{}
	for _, w := range all {
		key := "job " + w.Job
		if w.Cause.OfGroup() {
			key = w.Group
		} else if w.Cause == Interrupted { // it can wait for something else too
			key = "interrupted " + w.Job
		}
		if w.Stuck && !listed[key] && ofCause[w.Cause] < MostOfCause {
			kept, listed[key] = append(kept, w), true
			ofCause[w.Cause]++
		}
	}
	return kept
}
