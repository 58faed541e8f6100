package queue

import (
	"cmp"
	"compress/gzip"
	stdflag "flag"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/testkit"
)

var bookmarkSeeds = stdflag.Int("bookmarks.seeds", 0, "runs of the model of bookmarks; default 40, and 4 with -short")

// oldSessionsRunLastRelease gives the sessions whose name begins with "old" the exchange script of the last
// release, which "make release-guard" has saved.
func oldSessionsRunLastRelease(t testing.TB) scriptEdit {
	const clock = "local now = call('TIME')\n"
	file := testkit.Must(os.Open("testdata/exchange-last-release.lua.gz"))
	defer file.Close()
	_, old, found := strings.Cut(string(testkit.Must(io.ReadAll(testkit.Must(gzip.NewReader(file))))), clock)
	if !found {
		t.Fatal("the old script reads no clock")
	}
	return scriptEdit{"exchange", clock, clock + "if string.find(ARGV[1], '^old') then return (function()\n" + old + "\nend)() end\n"}
}

// shortLooks lets a call read only a few jobs in vain, so that walks take several calls.
var shortLooks = []scriptEdit{
	{"exchange", "walker.jobs >= 500", "walker.jobs >= 6"},
	{"exchange", "jobs_before >= 500", "jobs_before >= 6"},
	{"exchange", "range.size * 2, 64", "range.size + 1, 6"},
}

// Even seeds have a plain queue, and odd seeds one with a rate, whose jobs wait in a lane.
func TestClaimsWithBookmarksFollowTheModel(t *testing.T) {
	testkit.Gate(t)
	t.Parallel()
	seeds := 40
	if testing.Short() {
		seeds = 4
	}
	for seed := range cmp.Or(*bookmarkSeeds, seeds) {
		if broken := runBookmarkModel(t, seed); broken != "" {
			t.Fatal(broken)
		}
	}
}

func TestAMissingRuleOfBookmarksIsFound(t *testing.T) {
	t.Parallel()
	const x = "exchange"
	for name, bug := range map[string]scriptEdit{
		"released jobs are jumped over":         {x, "    if range.at >= range.low then\n", "    if true then\n"},
		"a bookmark moves over unread jobs":     {x, "if score >= from then score", "if true then score"},
		"a lane's front is not cut back":        {x, "if edge and is_front then", "if false then"},
		"a lane's back is not cut back":         {x, "if edge and not is_front then", "if false then"},
		"a job at risk hides its kind":          {x, "then return label, kind end", "then return kind, kind end"},
		"many released jobs stop the walk":      {x, "#range.found > 0 and has_read_much", "false"},
		"the reply does not ask for more calls": {x, "got.more or queue.standby", "queue.standby"},
		"a new kind gets no bookmark":           {"edit", "place == waiting and new_kind ~= ''", "false"},
		"a new kind gets none in a lane":        {"edit", "if score >= lanes_start then", "if false then"},
		"a later bookmark of the kind stays":    {"edit", "tonumber(old) <= score", "true"},
	} {
		t.Run(name, func(t *testing.T) {
			checkFit(t, editScripts(t, []scriptEdit{bug}))
			for seed := range 100 {
				if broken := runBookmarkModel(t, seed, bug); broken != "" {
					t.Log(broken)
					return
				}
			}
			t.Error("the model finds nothing wrong")
		})
	}
}

// lineJob is a job of bookmarkModel.
type lineJob struct {
	id, kind string
	priority int
	isAtRisk bool
	hasGap   bool          // it may have left a gap in fifo, and would then return before the others there
	claim    *jobrun.Claim // while it is active
}

// bookmarkModel knows only the order of the waiting jobs. A claim must get the first ones that it may take.
type bookmarkModel struct {
	*space
	random        *rand.Rand
	old, current  *jobrun.Session
	line, running []*lineJob
}

// runBookmarkModel returns the first rule that Redis breaks, or "".
func runBookmarkModel(t *testing.T, seed int, bug ...scriptEdit) (broken string) {
	rdb := sharedRedis(t)
	defer rdb.Close()
	s := newSpace(t, rdb, "redis-server", editScripts(t, slices.Concat(shortLooks, bug, []scriptEdit{oldSessionsRunLastRelease(t)})))
	m := &bookmarkModel{space: s, random: rand.New(rand.NewPCG(uint64(seed), 0)), old: s.session("old"), current: s.session("new")}
	defer func() {
		r := recover()
		if rule, ok := r.(brokenRule); ok {
			broken = fmt.Sprintf("%s (seed %d)", rule, seed)
		} else if r != nil {
			panic(r)
		}
	}()
	if seed%2 == 1 {
		s.ok(s.c.CreateQueue(s.ctx, q))
		s.ok(s.c.SetLimits(s.ctx, q, Limits{Rate: &Rate{Jobs: 100_000}}))
	}
	actions := []func(){m.enqueue, m.enqueue, m.cancel, m.rename, m.requeue, m.end, m.claimSome, m.claimSome, m.claimSome}
	for step := range 240 {
		if step/80 == 1 && m.random.IntN(4) == 0 { // in the middle third a node of the last release works too
			m.claimSome()
			m.enqueue()
			m.fetch(m.old, m.random.IntN(3), m.limits(false))
		}
		actions[m.random.IntN(len(actions))]()
	}
	for len(m.line) > 0 {
		obey(len(m.fetch(m.old, 100, nil).Claims) > 0, "after a rollback %d jobs are left", len(m.line))
	}
	s.conserved()
	return ""
}

func (m *bookmarkModel) anyKind() string { return string("aaabbc"[m.random.IntN(6)]) }

func (m *bookmarkModel) sortLine() {
	slices.SortStableFunc(m.line, func(a, b *lineJob) int { return b.priority - a.priority })
}

func (m *bookmarkModel) enqueue() {
	kind, priority := m.anyKind(), []int{5, 5, 5, 5, 8, 1}[m.random.IntN(6)]
	job := Request{Kind: kind, JobOptions: JobOptions{Queue: q, Priority: &priority}}
	for _, r := range m.c.EnqueueMany(m.ctx, slices.Repeat([]Request{job}, []int{1, 1, 3, 15}[m.random.IntN(4)])) {
		m.ok(r.Err)
		j := &lineJob{id: r.ID, kind: kind, priority: priority, isAtRisk: m.random.IntN(5) == 0}
		if j.isAtRisk {
			m.ok(m.rdb.HSet(m.ctx, m.key("tries"), j.id, "0 1 0 0").Err())
		}
		m.line = append(m.line, j)
	}
	m.sortLine()
}

func (m *bookmarkModel) cancel() {
	if len(m.line) > 0 {
		at := m.random.IntN(len(m.line))
		_, err := m.c.Cancel(m.ctx, q, m.line[at].id)
		m.ok(err)
		m.line = slices.Delete(m.line, at, at+1)
	}
}

// rename gives a job another kind. It keeps its place.
func (m *bookmarkModel) rename() {
	if len(m.line) > 0 {
		j := m.line[m.random.IntN(len(m.line))]
		j.kind = string("abc"[m.random.IntN(3)])
		_, err := m.c.Edit(m.ctx, q, j.id, Edit{Kind: j.kind})
		m.ok(err)
	}
}

// requeue gives a job another priority, or moves it to another queue and back. It goes to the end.
func (m *bookmarkModel) requeue() {
	if len(m.line) == 0 {
		return
	}
	at := m.random.IntN(len(m.line))
	j, priority, home := m.line[at], []int{5, 8, 1}[m.random.IntN(3)], q
	j.hasGap = j.hasGap || j.priority == DefaultPriority
	if j.hasGap && priority == DefaultPriority {
		return
	}
	if priority == j.priority || m.random.IntN(2) == 0 {
		home = otherQueue
		_, err := m.c.Edit(m.ctx, q, j.id, Edit{Queue: home})
		m.ok(err)
	}
	j.kind, j.priority = m.anyKind(), priority
	_, err := m.c.Edit(m.ctx, home, j.id, Edit{Kind: j.kind, Priority: &priority, Queue: q})
	m.ok(err)
	m.line = append(slices.Delete(m.line, at, at+1), j)
	m.sortLine()
}

// end completes all active jobs, or releases them.
func (m *bookmarkModel) end() {
	var results []*jobrun.Result
	releases := m.random.IntN(2) == 0
	for _, j := range m.running {
		if releases {
			results, m.line = append(results, j.claim.Released()), slices.Insert(m.line, 0, j)
		} else {
			results = append(results, j.claim.Settle("n", nil))
		}
	}
	m.running = nil
	m.settle(m.current, results...)
	m.sortLine()
}

func (m *bookmarkModel) limits(withAtRisk bool) map[string]int {
	limits := []map[string]int{{}, {m.anyKind(): 0}, {"a": 0, "b": 1}, {m.anyKind(): 20, jobdata.AnyKind: 0}, {"c": 2, jobdata.AnyKind: 0}}[m.random.IntN(5)]
	if withAtRisk {
		limits[jobrun.AtRisk(m.anyKind(), "")] = 0
	}
	return limits
}

// claimSome claims until it has enough, or Redis has nothing more to read. Sometimes it gives up before.
func (m *bookmarkModel) claimSome() {
	want, limits := []int{1, 2, 20}[m.random.IntN(3)], m.limits(m.random.IntN(3) == 0)
	if m.random.IntN(4) == 0 {
		m.fetch(m.current, want, limits)
		return
	}
	want -= len(m.fetch(m.current, want, limits).Claims)
	for calls := 0; want > 0; calls++ {
		reply := m.fetch(m.current, want, limits)
		obey(calls <= len(m.line)+20, "there is always more to read")
		if want -= len(reply.Claims); want > 0 && len(reply.Claims) == 0 && !jobrun.MoreToRead(reply) {
			obey(m.first(limits) < 0, "job %d of %d is hidden from %v", m.first(limits), len(m.line), limits)
			for _, j := range m.line {
				obey(slices.Contains(reply.Passed, j.kind), "%s waits, and the reply names only %v", j.kind, reply.Passed)
			}
			return
		}
	}
}

// first returns the place of the first job that a claim may take, or -1.
func (m *bookmarkModel) first(limits map[string]int) int {
	return slices.IndexFunc(m.line, func(j *lineJob) bool {
		_, leavesRisks := limits[jobrun.AtRisk(j.kind, "")]
		return kindsLeft(limits, j.kind) != 0 && !(j.isAtRisk && leavesRisks)
	})
}

// fetch judges one claim, and lowers the limits by what it got.
func (m *bookmarkModel) fetch(n *jobrun.Session, want int, limits map[string]int) *jobrun.FetchReply {
	reply := m.exchange(n, jobrun.Fetch{Want: want, Kinds: maps.Clone(limits)})
	for _, c := range reply.Claims {
		at := m.first(limits)
		obey(at >= 0 && m.line[at].id == c.ID, "%s with %v did not get job %d", n.ID(), limits, at)
		m.line[at].claim = c
		m.running = append(m.running, m.line[at])
		m.line = slices.Delete(m.line, at, at+1)
		if limits[c.Kind] > 0 {
			limits[c.Kind]--
		}
	}
	return reply
}
