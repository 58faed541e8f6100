package queue

import (
	"cmp"
	"errors"
	stdflag "flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/logstore"
	"github.com/kelpiehq/kelpie/internal/testkit"
)

var groupSeeds = stdflag.Int("groups.seeds", 0, "runs of the model of groups in each mode; default 10, and 1 with -short")

func TestGroupsFollowTheModel(t *testing.T) {
	testkit.Slow(t)
	t.Parallel()
	seeds := 10
	if testing.Short() {
		seeds = 1
	}
	for _, mode := range []groupMode{modeExact, modeTight, modeBeside, modeMixed} {
		for seed := range cmp.Or(*groupSeeds, seeds) {
			t.Run(fmt.Sprint(mode, "/", seed), func(t *testing.T) {
				t.Parallel()
				if broken := runGroupModel(t, sharedRedis(t), mode, seed); broken != "" {
					t.Error(broken)
				}
			})
		}
	}
}

// scriptEdit replaces a piece of Lua wherever it stands in a script.
type scriptEdit struct{ script, from, to string }

var modeEdits = map[groupMode][]scriptEdit{
	modeTight: {{"exchange", "196608", "3"}},
	modeBeside: {
		{"exchange", "196608", "3"},
		{"exchange", "local pass = stored.unsorted and open_pass()", "local old = string.find(ARGV[1], '^old') local pass = not old and stored.unsorted and open_pass()"},
		{"exchange", "  if pass then\n    if none_free", "  if old then elseif pass then\n    if none_free"},
	},
	modeMixed: {{"exchange", "'grouped'", "(string.find(ARGV[1], '^old') and 'unknown' or 'grouped')"}},
}

// editScripts turns edits into the argument of newSpace.
func editScripts(t testing.TB, edits []scriptEdit) map[string]func(string) string {
	all := map[string]func(string) string{}
	for _, e := range edits {
		earlier := all[e.script]
		all[e.script] = func(text string) string {
			if earlier != nil {
				text = earlier(text)
			}
			if !strings.Contains(text, e.from) {
				t.Fatalf("the script %s no longer has %q", e.script, e.from)
			}
			return strings.ReplaceAll(text, e.from, e.to)
		}
	}
	return all
}

// groupModel makes random calls, and has groupRules judge what Redis does.
type groupModel struct {
	*space
	groupRules
	random    *rand.Rand
	term      int64 // epoch of the sweeper
	nodes     []*modelNode
	lost      []*jobrun.Claim // of killed nodes
	unstarted map[*jobrun.Claim]bool
	logRead   int64
	needCheck bool // Redis learns of a change only by its check, once a second
	thinned   bool // waiting jobs were deleted since that check, so a group may only seem ready
}

type modelNode struct {
	*jobrun.Session
	claims []*jobrun.Claim
}

func oneOf[T any](m *groupModel, from ...T) T { return from[m.random.IntN(len(from))] }

func (m *groupModel) chance(percent int) bool { return m.random.IntN(100) < percent }

// runGroupModel returns the first rule that Redis breaks, or "".
func runGroupModel(t testing.TB, rdb redis.UniversalClient, mode groupMode, seed int, bug ...scriptEdit) (broken string) {
	edits := slices.Concat(modeEdits[mode], bug)
	if mode == modeExact && seed%2 == 1 {
		edits = append(edits, oldSessionsRunLastRelease(t))
	}
	s := newSpace(t, rdb, "redis-server", editScripts(t, edits))
	m := &groupModel{space: s, groupRules: groupRules{mode: mode}, unstarted: map[*jobrun.Claim]bool{}, random: rand.New(rand.NewPCG(uint64(seed), uint64(mode[0])))}
	step := 0
	defer func() {
		r := recover()
		if rule, ok := r.(brokenRule); ok {
			broken = fmt.Sprintf("%s (seed %d, step %d)", rule, seed, step)
		} else if r != nil {
			panic(r)
		}
	}()
	m.setUp()
	for actions := m.actions(); step < 400; step++ {
		m.wait(oneOf(m, 0, time.Millisecond, 20*time.Millisecond, 150*time.Millisecond))
		oneOf(m, actions...)()
	}
	m.conserved()
	m.checkStarts()
	m.drain()
	return ""
}

func (m *groupModel) wait(d time.Duration) {
	if d > 0 {
		m.pass(d)
	}
	m.at = m.now
}

// setUp chooses the groups and the rates. Rates stay until the end, since a change leaves open
// how full a bucket is.
func (m *groupModel) setUp() {
	m.ok(m.c.store.Register(m.ctx, q))
	m.ok(logstore.Of(m.c.store).KeepLog(m.ctx, q, true))
	m.term = m.epoch("sweeper")
	for _, id := range []string{"old", "a", "b"} { // the first one is old in modeMixed, in modeBeside, and with every other seed in modeExact
		m.nodes = append(m.nodes, &modelNode{Session: m.session(id)})
	}
	queueRate, groupRate := oneOf(m, Rate{}, Rate{}, Rate{Jobs: 10, Burst: 4}), oneOf(m, Rate{}, Rate{}, Rate{Jobs: 2, Burst: oneOf(m, 1, 3)})
	m.defaultLimit, m.queueBucket = oneOf(m, 0, 1, 3), newTokenBucket(queueRate)
	m.ok(m.c.SetLimits(m.ctx, q, Limits{Rate: new(queueRate)}))
	m.ok(m.c.Groups(q).SetDefault(m.ctx, GroupLimit{Active: &m.defaultLimit, Rate: &groupRate}))
	m.groups = []*ruledGroup{{name: NoGroup, orders: []Order{""}, weight: 1}}
	for i := range oneOf(m, 1, 3, 12) {
		orders := oneOf(m, []Order{""}, []Order{""}, []Order{OrderStrict}, []Order{OrderSkipDead}, []Order{"", "", OrderStrict, OrderSkipDead})
		m.groups = append(m.groups, &ruledGroup{name: fmt.Sprint("g", i), orders: orders, weight: 1, bucket: newTokenBucket(groupRate)})
	}
	for _, g := range m.groups {
		if g.ownRate = m.chance(15); g.ownRate {
			rate := oneOf(m, Rate{}, Rate{Jobs: 5, Burst: 2})
			g.bucket = newTokenBucket(rate)
			m.ok(m.c.Groups(q).Limit(m.ctx, g.name, GroupLimit{Rate: &rate}))
		}
	}
	if m.defaultLimit == 0 && queueRate == (Rate{}) && groupRate == (Rate{}) {
		m.beginPlain()
	}
}

// beginPlain has jobs run while the queue has no groups yet. Random moves seldom do that.
func (m *groupModel) beginPlain() {
	all := m.groups
	m.groups = all[:1]
	m.wait(0)
	m.enqueue()
	m.enqueue()
	m.fetch(m.nodes[1], jobrun.Fetch{Want: 8, Suspects: jobrun.Room{Free: 1 << 20, All: 1}})
	m.groups = all
}

// follow reads the log. visit sees each move of a job before it counts.
func (m *groupModel) follow(visit func(*groupedJob, logstore.LogMove)) {
	entries, err := logstore.Of(m.c.store).ReadLog(m.ctx, q, m.logRead, 1000)
	m.ok(err)
	m.logRead += int64(len(entries))
	for _, e := range entries {
		for _, move := range e.Moves {
			if move.From == "" && move.To == "" || move.What == "depart" {
				continue
			}
			j := m.job(move.ID)
			obey(j != nil && (move.From == "" || move.From == j.state || move.What == "replace"), "once: %s of %s, which is %v", move.What, move.ID, j)
			if visit != nil {
				visit(j, move)
			}
			m.move(j, move)
		}
	}
}

func (m *groupModel) isCurrent(c *jobrun.Claim) bool {
	j := m.job(c.ID)
	return j != nil && j.state == Active && j.fence == c.Fence
}

// fetch sends an exchange, and judges its reply.
func (m *groupModel) fetch(n *modelNode, x jobrun.Fetch) *jobrun.FetchReply {
	if m.needCheck {
		m.ok(m.rdb.HDel(m.ctx, m.key("meta"), "check").Err()) // as if a second had passed
		m.needCheck, m.thinned = false, false
	}
	m.ok(m.rdb.Del(m.ctx, m.key("wake")).Err())
	reply := m.exchange(n.Session, x)
	for i, result := range x.Settle {
		c := result.Claim()
		obey(m.isCurrent(c) == (reply.Verdicts[i] != store.AckStale), "once: the result of %s is answered with %c", c.ID, reply.Verdicts[i])
		if until := m.now.Add(jobrun.HoldOf(c)); m.isCurrent(c) && until.After(m.job(c.ID).group.hold) {
			m.job(c.ID).group.hold = until
		}
		if m.isCurrent(c) && m.unstarted[c] {
			m.returnTokens(m.job(c.ID))
		}
	}
	grouped, left, claims := reply.Again > 0, maps.Clone(x.Kinds), reply.Claims
	m.follow(func(j *groupedJob, move logstore.LogMove) {
		if move.From != Waiting {
			return
		}
		if m.mode != modeMixed {
			obey(grouped || j.group.name == NoGroup, "plain: %v starts as in a queue without groups", j)
			m.checkOrder(j, func(kind string) bool { return kindsLeft(left, kind) == 0 })
		}
		if m.mode == modeExact && grouped && x.Kinds == nil {
			m.checkFairness(j)
		}
		if move.To == Active {
			obey(len(claims) > 0 && kindsLeft(left, j.kind) != 0, "once: %v is not in the reply, or not wanted", j)
			m.start(j, claims[0])
			if claims = claims[1:]; left[j.kind] > 0 {
				left[j.kind]--
			}
		}
		m.take(j)
	})
	obey(len(claims) == 0, "once: the log lacks %s", ids(claims))
	n.claims = append(n.claims, reply.Claims...)
	if x.Kinds != nil || !grouped {
		for _, g := range m.groups {
			g.turn = 0 // a job that is passed over uses a turn too
		}
	}
	if m.mode == modeExact && grouped {
		m.checkRest(x, reply)
		if n != m.nodes[0] && len(reply.Claims) < x.Want && m.queueIsOpen() {
			m.checkNoneIsHidden(left)
		}
	}
	return reply
}

// kindsLeft returns how many jobs of a kind a fetch still wants, or -1 for any number.
func kindsLeft(left map[string]int, kind string) int {
	for _, name := range []string{kind, jobdata.AnyKind} {
		if n, bounded := left[name]; bounded {
			return n
		}
	}
	return -1
}

func (m *groupModel) start(j *groupedJob, c *jobrun.Claim) {
	obey(c.ID == j.id && cmp.Or(c.Group, NoGroup) == j.group.name && c.Order == j.order, "header: %v is claimed as %+v", j, c.Info)
	j.fence, m.lastFence = c.Fence, c.Fence
	if m.mode != modeMixed {
		m.checkLimits(j, c.Expired("n") != nil)
	}
}

// checkRest judges what an exchange leaves behind.
func (m *groupModel) checkRest(x jobrun.Fetch, reply *jobrun.FetchReply) {
	ready, woken := m.ready(), m.rdb.LLen(m.ctx, m.key("wake")).Val() > 0
	if len(ready) > 0 && m.queueIsOpen() {
		obey(len(reply.Claims) == x.Want || x.Kinds != nil, "idle: %v could start", m.next(ready[0]))
		obey(woken && reply.Backlog > 0, "wake: token %v and backlog %d, and %v could start", woken, reply.Backlog, m.next(ready[0]))
	} else if !m.thinned {
		obey(!woken && (len(ready) > 0 || reply.Backlog == 0), "wake: token %v and backlog %d, and no job can start", woken, reply.Backlog)
	}
}

// checkNoneIsHidden looks for a job that a claim could have reached by passing over other kinds.
func (m *groupModel) checkNoneIsHidden(left map[string]int) {
	for _, g := range m.ready() {
		for _, j := range slices.SortedFunc(slices.Values(m.in(g, Waiting)), compareJobs) {
			if j.order != "" || g.head != nil {
				break
			}
			obey(kindsLeft(left, j.kind) == 0, "hidden: %v could start", j)
		}
	}
}

// compare reads what operators see.
func (m *groupModel) compare() {
	m.sortInbox() // the check counts only jobs that were sorted before
	if m.fetch(m.nodes[1], jobrun.Fetch{}).Again == 0 || m.mode == modeMixed || m.mode == modeBeside {
		return
	}
	if m.mode == modeTight {
		m.compareLanes()
		return
	}
	info, err := m.c.Queue(m.ctx, q)
	m.ok(err)
	obey(info.OldestWaiting == 0 || len(m.ready()) > 0, "oldest: %v, and all jobs are throttled", info.OldestWaiting)
	throttled, states := 0, map[GroupState]int64{}
	for _, g := range m.groups {
		got, err := m.c.Groups(q).Get(m.ctx, g.name)
		m.ok(err)
		state, waiting, head := m.groupState(g), len(m.in(g, Waiting)), cmp.Or(g.head, &groupedJob{}).id
		obey(got.State == state && got.Waiting == int64(waiting) && got.Active == int64(m.active(g)) && got.Head == head,
			"list: %+v, want %s with %d waiting, %d active and the head %q", got, state, waiting, m.active(g), head)
		if states[state]++; state != GroupReady {
			throttled += waiting
		}
	}
	obey(info.BlockedGroups == states[GroupBlocked] && info.PausedGroups == states[GroupPaused], "counts: %+v, want %v", info, states)
	obey(info.Throttled == int64(throttled) || m.queueBucket.every > 0, "counts: %d throttled jobs, want %d", info.Throttled, throttled)
}

// compareLanes checks that a lack of lanes holds back only the groups that have none, and that it shows.
func (m *groupModel) compareLanes() {
	for range 2 { // a pass may have ended, and the next one begins in another call
		m.fetch(m.nodes[1], jobrun.Fetch{})
	}
	var unsorted int64
	for _, g := range m.groups {
		got, err := m.c.Groups(q).Get(m.ctx, g.name)
		m.ok(err)
		left := int64(len(m.in(g, Waiting))) - got.Waiting
		lane, err := m.c.store.Lane(m.ctx, q, g.name)
		m.ok(err)
		obey(left == 0 || g.name != NoGroup && lane == nil, "lanes: %d jobs of group %s are not sorted", left, g.name)
		unsorted += left
	}
	m.needCheck = true
	if m.fetch(m.nodes[1], jobrun.Fetch{}).Again == time.Second {
		info, err := m.c.Queue(m.ctx, q)
		m.ok(err)
		obey(info.Unsorted == unsorted && (info.NoFreeLane || unsorted == 0), "lanes: %+v, want %d unsorted jobs", info, unsorted)
	}
}

// drain removes all settings, completes all jobs, and looks for keys that are left.
func (m *groupModel) drain() {
	m.queuePaused, m.queueLimit, m.queueBucket = false, 0, tokenBucket{}
	m.ok(errors.Join(m.c.Resume(m.ctx, q), m.c.Limit(m.ctx, q, 0), m.c.SetLimits(m.ctx, q, Limits{Rate: &Rate{}})))
	m.ok(m.c.Groups(q).SetDefault(m.ctx, GroupLimit{Rate: &Rate{}}))
	for _, g := range m.groups {
		g.limit, g.weight, g.bucket, g.paused, g.hold, g.turn = nil, 1, tokenBucket{}, false, time.Time{}, 0
		m.ok(errors.Join(m.c.Groups(q).Reset(m.ctx, g.name), m.c.Groups(q).Resume(m.ctx, g.name)))
	}
	m.purge(Dead)
	for idle := 0; idle < 20 && len(m.jobs) > 0; idle++ {
		before := len(m.jobs)
		m.wait(5 * time.Second)
		m.promoteDue() // only the sweeper sorts ordered jobs with the same due time
		for i, n := range m.nodes {
			if i == 0 && len(n.claims) == 0 {
				continue // the others must cope with what the old node has left
			}
			x := jobrun.Fetch{Want: min(i, 1) * 20, Suspects: jobrun.Room{Free: 1 << 20, All: 1}}
			for _, c := range n.claims {
				x.Settle = append(x.Settle, c.Settle("n", nil))
			}
			n.claims = nil
			m.fetch(n, x)
		}
		if len(m.jobs) < before {
			idle = 0
		}
	}
	obey(len(m.jobs) == 0, "left over: %v", m.jobs)
	m.wait(2 * time.Second)
	m.fetch(m.nodes[1], jobrun.Fetch{})
	m.wait(30 * 24 * time.Hour) // the jobs of the schedule are kept
	m.trim(m.term)
	for _, name := range strings.Fields("jobs waiting fifo gaps delayed active groups turns timers slots unsorted") {
		obey(m.rdb.Exists(m.ctx, m.key(name)).Val() == 0, "left over: the key %s", name)
	}
	obey(!m.rdb.HExists(m.ctx, m.key("meta"), "grouped").Val(), "left over: the queue is still grouped")
}
