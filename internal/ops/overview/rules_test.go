package overview

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/features/scheduler"
	"github.com/kelpiehq/kelpie/internal/ops/stuck"
	"github.com/kelpiehq/kelpie/internal/ops/view"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/historystore"
	"github.com/kelpiehq/kelpie/internal/store/nodestore"
	"github.com/kelpiehq/kelpie/queue"
)

var noon = time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC)

// scene is a healthy namespace with one queue and one node, for a test to change.
type scene struct {
	Snapshot
	facts
	q    Queue
	node nodestore.NodeInfo
}

func (s *scene) die(n int64) {
	s.Dead = []DeadGroup{{DeadGroup: queue.DeadGroup{Queue: "mail", Kind: "send", Cause: "c", Error: "no", Jobs: 3000}, Example: "no", LastHour: n}}
}

func (s *scene) fallBehind() {
	s.q.OldestWaiting, s.q.History.Hour.Slots[59] = 7*time.Minute, historystore.Counts{Enqueued: 300, Completed: 100}
}

func (s *scene) standStill() {
	s.node.Kinds, s.q.oldestKind = []string{"send"}, "send"
	s.q.OldestWaiting, s.q.claimedAt, s.q.isQuiet = 3*time.Minute, noon.Add(-time.Hour), true
}

func (s *scene) pull() {
	s.node.Workers, s.node.Pulled = 0, map[string][]string{"mail": {"send"}}
	s.Workers = []view.PullWorker{{Name: "w1", Queues: []string{"mail"}, Kinds: []string{"send"}}}
}

func (s *scene) failKind() {
	s.q.errors = map[string]historystore.Errors{"send": {First: noon.Add(-90 * time.Second), Count: 12, Text: "no route"}}
	s.q.failingJobs.Jobs = map[string]int64{"send": 4}
}

func (s *scene) limitQueue(active int64, busy int) {
	s.fallBehind()
	s.node.QueueMax, s.q.Active, s.node.Active = map[string]int{"mail": 2}, active, busy
}

func (s *scene) limitKind() {
	s.fallBehind()
	s.node.Queues["images"], s.node.Kinds, s.node.KindMax = 1, []string{"resize"}, map[string]int{"resize": 1}
}

func (s *scene) pause(d time.Duration) {
	s.q.Paused, s.q.PausedAt, s.q.PausedBy = true, noon.Add(-d), "ada"
}

func (s *scene) hog(group string, active int64) {
	s.fallBehind()
	s.q.Active, s.q.groups = 20, groupFacts{busiest: group, busiestActive: active}
}

func (s *scene) flood(group string, waiting int64) {
	s.fallBehind()
	s.q.Waiting, s.q.Active, s.q.groups = 1000, 20, groupFacts{largest: group, largestWaiting: waiting}
}

func (s *scene) pauseGroups(d time.Duration, waiting ...int64) {
	for i, n := range waiting {
		s.q.groups.paused = append(s.q.groups.paused, queue.GroupInfo{Name: fmt.Sprint("-g", i), Waiting: n, PausedAt: noon.Add(-d)})
		s.q.PausedGroups++
	}
}

func (s *scene) block(waiting ...int64) {
	for i, n := range waiting {
		s.q.groups.blocked = append(s.q.groups.blocked, queue.GroupInfo{Name: fmt.Sprint("g", i), Waiting: n, Head: fmt.Sprint("job$", i)})
		s.q.BlockedGroups++
	}
}

func (s *scene) lose(d time.Duration) {
	s.Nodes = []Node{{nodestore.NodeInfo{Name: "n2", HeartbeatAge: d}, Dead}}
}

// twin adds a node with the name of the first, which has run for an hour.
func (s *scene) twin(age time.Duration) {
	s.node.Since, s.node.Heartbeat = noon.Add(-time.Hour), noon
	s.Nodes = []Node{{nodestore.NodeInfo{Name: s.node.Name, Since: noon.Add(-age), Heartbeat: noon}, Running}}
}

// relay adds a node for each report about one outbox.
func (s *scene) relay(reports ...nodestore.OutboxInfo) {
	for i, o := range reports {
		o.Name = "postgres://db:5432/shop"
		s.Nodes = append(s.Nodes, Node{nodestore.NodeInfo{Name: fmt.Sprint("r", i), Outboxes: []nodestore.OutboxInfo{o}}, Running})
	}
}

// reported adds a stored report about that outbox.
func (s *scene) reported(ago time.Duration, info string) {
	s.outboxReports = map[string]nodestore.OutboxReport{"postgres://db:5432/shop": {At: noon.Add(-ago), Info: []byte(info)}}
}

var ruleCases = map[string]struct {
	change    func(*scene)
	key, text string // of the only problem; "" for none
}{
	"all is well":               {func(*scene) {}, "", ""},
	"ten died":                  {func(s *scene) { s.die(10) }, "dead:mail:c", "3,000 jobs of kind send died in mail."},
	"nine died":                 {func(s *scene) { s.die(9) }, "", ""},
	"one died in a quiet queue": {func(s *scene) { s.die(1); s.q.History.Hour.Slots[0].Completed = 99 }, "dead:mail:c", "“no”"},
	"they died long ago":        {func(s *scene) { s.die(0); s.q.History.Hour.Slots[0].Completed = 0 }, "", ""},
	"many small causes":         {func(s *scene) { s.die(9); s.q.otherInHour = 1 }, "dead:mail:other", "10 jobs died in mail of various causes"},
	"a bad payload in a flow": {func(s *scene) {
		s.die(10)
		s.Dead[0].Example, s.Dead[0].hasFlowJob = "payload cannot be decoded: no", true
	}, "dead:mail:c", "cannot be edited. correct the handler, then"},
	"one crashed nodes": {func(s *scene) { s.die(1); s.Dead[0].Crashed = "vm8" }, "dead:mail:c", "One of them probably crashed vm8."},
	"others completed":  {func(s *scene) { s.die(10); s.Dead[0].WorksSince = noon }, "dead:mail:c", "Other jobs of this kind have completed since 2026-03-01 12:00 UTC"},

	"behind":               {(*scene).fallBehind, "behind:mail", "mail falls behind."},
	"behind, a new queue":  {func(s *scene) { s.fallBehind(); s.q.History.Hour.Slots[58].Enqueued = 30 }, "behind:mail", "by 200 jobs a minute"},
	"behind, queue-max":    {func(s *scene) { s.limitQueue(2, 2) }, "behind:mail", "this queue to 2 of their 4 workers"},
	"queue-max, all busy":  {func(s *scene) { s.limitQueue(2, 4) }, "behind:mail", "raise --queue-max"},
	"below queue-max":      {func(s *scene) { s.limitQueue(1, 4) }, "behind:mail", "All workers are busy"},
	"behind, kind-max":     {(*scene).limitKind, "behind:mail", "kind resize to 1 worker (--kind-max)"},
	"behind, all busy":     {func(s *scene) { s.fallBehind(); s.node.Active = 4 }, "behind:mail", "All workers are busy"},
	"behind, at the limit": {func(s *scene) { s.fallBehind(); s.q.Limit, s.q.Active = 2, 2 }, "behind:mail", "limit of 2 active jobs"},
	"behind, paused":       {func(s *scene) { s.fallBehind(); s.pause(time.Minute) }, "paused:mail", "kelpie queues resume mail"},
	"paused, and the producers have stopped": {func(s *scene) {
		s.q.OldestWaiting, s.q.History.Hour.Slots[40].Enqueued = 20*time.Minute, 5
		s.pause(30 * time.Minute)
	}, "paused:mail", "paused for 30 minutes"},
	"behind, one large group":    {func(s *scene) { s.flood("big", 510) }, "behind:mail", "Group big has about 51 % of the waiting jobs."},
	"behind, no group has most":  {func(s *scene) { s.flood("big", 500) }, "behind:mail", "1 node. add nodes"},
	"behind, most have no group": {func(s *scene) { s.flood("-", 900) }, "behind:mail", "1 node. add nodes"},
	"behind, draining":           {func(s *scene) { s.fallBehind(); s.node.Draining = true }, "behind:mail", "draining"},
	"growing, short waits":       {func(s *scene) { s.fallBehind(); s.q.OldestWaiting = time.Minute }, "", ""},
	"long waits, no growth":      {func(s *scene) { s.q.OldestWaiting = time.Hour }, "", ""},
	"catching up":                {func(s *scene) { s.fallBehind(); s.q.LastMinute.Out = 50 }, "", ""},

	"throttled jobs pile up": {func(s *scene) { s.fallBehind(); s.q.Throttled, s.q.OldestWaiting = 5, 0 }, "", ""},
	"an old backlog under a rate": {func(s *scene) {
		s.fallBehind()
		s.q.Throttled, s.q.OldestWaiting, s.q.OldestThrottled = 5, 0, time.Hour
	}, "", ""},
	"behind, some throttled":    {func(s *scene) { s.fallBehind(); s.q.History.Hour.Slots[58].Enqueued, s.q.Throttled = 30, 2 }, "behind:mail", "behind. It has 5 waiting jobs. The oldest one that"},
	"behind, one busy group":    {func(s *scene) { s.hog("big", 18) }, "behind:mail", "big has 90 % of the active jobs. if other groups wait: kelpie queues limit mail --group-active N"},
	"behind, several groups":    {func(s *scene) { s.hog("big", 17) }, "behind:mail", "1 node. add nodes"},
	"behind, without a group":   {func(s *scene) { s.hog("-", 20) }, "behind:mail", "1 node. add nodes"},
	"throttled without a node":  {func(s *scene) { clear(s.node.Queues); s.q.Throttled = 5 }, "unserved:mail", "It has 5 waiting jobs."},
	"a group is paused long":    {func(s *scene) { s.pauseGroups(3*time.Hour, 0, 4) }, "paused:mail:groups", "3 hours. The pause holds back 4 jobs. kelpie groups resume mail -- -g1"},
	"groups are paused long":    {func(s *scene) { s.pauseGroups(3*time.Hour, 1, 2, 3, 4) }, "paused:mail:groups", "4 groups in mail have been paused for over an hour: -g3, -g2, -g1 and others."},
	"a group is paused briefly": {func(s *scene) { s.pauseGroups(time.Hour, 4) }, "", ""},
	"a paused group, no jobs":   {func(s *scene) { s.pauseGroups(3*time.Hour, 0) }, "", ""},
	"a group is blocked":        {func(s *scene) { s.block(0) }, "blocked:mail", "kelpie jobs retry -q mail 'job$0'; to go on without it: kelpie jobs remove -q mail 'job$0'"},
	"its head has expired":      {func(s *scene) { s.block(0); s.q.groups.blocked[0].NoRetry = "it has expired" }, "blocked:mail", "since it has expired. to go on without it: kelpie jobs remove"},
	"groups are blocked":        {func(s *scene) { s.block(1, 7) }, "blocked:mail", "2 groups in mail are blocked: g1, g0. Job job$1 of group g1 is dead"},

	"no node":              {func(s *scene) { s.fallBehind(); clear(s.node.Queues) }, "unserved:mail", "No node serves"},
	"a mistyped queue":     {func(s *scene) { clear(s.node.Queues) }, "unserved:mail", "correct the name"},
	"its node is gone":     {func(s *scene) { clear(s.node.Queues); s.q.Totals.Claimed = 1 }, "unserved:mail", "start a node"},
	"its node has died":    {func(s *scene) { clear(s.node.Queues); s.lose(time.Minute) }, "unserved:mail", "Lost nodes: n2. start the lost node"},
	"no node, no jobs":     {func(s *scene) { clear(s.node.Queues); s.q.Waiting = 0 }, "", ""},
	"a queue to move":      {func(s *scene) { clear(s.node.Queues) }, "unserved:mail", "kelpie jobs edit -q mail --all --set-queue NEW"},
	"no handler":           {func(s *scene) { s.q.Unserved = []string{"sned"} }, "unserved:mail", "kind sned"},
	"no handler is wanted": {func(s *scene) { s.q.Unserved = []string{"old"} }, "unserved:mail", "to give them up: kelpie jobs cancel -q mail -k old"},
	"broken":               {func(s *scene) { s.q.Broken = true }, "broken:mail", "wrong type"},

	"its node is drained":               {func(s *scene) { s.standStill(); s.node.Draining = true }, "unserved:mail", "drained: n1."},
	"its pull worker's node is drained": {func(s *scene) { s.standStill(); s.pull(); s.node.Draining = true }, "unserved:mail", "kelpie nodes resume n1"},
	"it still finishes a job":           {func(s *scene) { s.standStill(); s.node.Draining, s.node.Active = true, 1 }, "", ""},
	"a queue stands still":              {(*scene).standStill, "stalled:mail", "stood still for 3 minutes"},
	"it has a pull worker":              {func(s *scene) { s.standStill(); s.pull() }, "stalled:mail", "pull workers"},
	"that worker restarts":              {func(s *scene) { s.standStill(); s.pull(); s.Workers = nil }, "", ""},
	"it also grows":                     {func(s *scene) { s.standStill(); s.fallBehind() }, "stalled:mail", "look at the logs of n1"},
	"its node is silent":                {func(s *scene) { s.standStill(); s.node.Active, s.node.HeartbeatAge = 4, time.Minute }, "stalled:mail", "start or restart n1"},
	"its node has no workers":           {func(s *scene) { s.standStill(); s.node.Workers = 0 }, "stalled:mail", "start a node with workers"},
	"its handlers hang":                 {func(s *scene) { s.standStill(); s.node.Active, s.node.Overrunning = 4, 4 }, "stalled:mail", "restart n1"},
	"due jobs are not promoted":         {func(s *scene) { s.standStill(); s.q.Waiting, s.q.OldestWaiting, s.q.NextDue = 0, 0, -time.Hour }, "stalled:mail", "overdue"},
	"its clock was set back":            {func(s *scene) { s.standStill(); s.q.claimedAt = noon.Add(time.Hour) }, "stalled:mail", ""},
	"a job has started lately":          {func(s *scene) { s.standStill(); s.q.claimedAt = noon.Add(-time.Minute) }, "", ""},
	"a job has ended lately":            {func(s *scene) { s.standStill(); s.q.isQuiet = false }, "", ""},
	"all workers have long jobs":        {func(s *scene) { s.standStill(); s.node.Active = 4 }, "", ""},
	"long jobs fill its limit":          {func(s *scene) { s.standStill(); s.q.Limit, s.q.Active = 1, 1 }, "", ""},
	"long jobs fill a kind's max":       {func(s *scene) { s.standStill(); s.node.KindMax, s.node.Active = map[string]int{"send": 1}, 1 }, "", ""},
	"it stands still in a pause":        {func(s *scene) { s.standStill(); s.pause(time.Minute) }, "", ""},
	"it stands still without node":      {func(s *scene) { s.standStill(); clear(s.node.Queues) }, "unserved:mail", ""},

	"a kind only fails":          {(*scene).failKind, "failing:kind:send", "12 attempts have failed within 90 seconds, and none has completed. The last error is “no route”"},
	"its jobs were cancelled":    {func(s *scene) { s.failKind(); clear(s.q.failingJobs.Jobs) }, "", ""},
	"a few of its jobs are dead": {func(s *scene) { s.failKind(); clear(s.q.failingJobs.Jobs); s.die(4) }, "failing:kind:send", ""},
	"many of its jobs are dead":  {func(s *scene) { s.failKind(); clear(s.q.failingJobs.Jobs); s.die(10) }, "dead:mail:c", ""},

	"a schedule": {func(s *scene) {
		s.schedules = []scheduler.Problem{{Schedule: "backup", Queue: "mail", Title: "It hangs."}}
	}, "schedule:backup", "It hangs."},
	"a rollout": {func(s *scene) { s.schedules = []scheduler.Problem{{Schedule: "backup", Early: true}} }, "", ""},

	"an outbox is relayed": {func(s *scene) { s.relay(nodestore.OutboxInfo{Pending: 9, OldestMS: 59_000}) }, "", ""},
	"two nodes see old rows": {func(s *scene) {
		s.relay(nodestore.OutboxInfo{Pending: 1200, OldestMS: 180_000}, nodestore.OutboxInfo{Pending: 1100, OldestMS: 120_000})
	}, "outbox:db-5432-shop", "1,200 pending rows, and the oldest has waited for 3 minutes"},
	"two nodes see bad rows": {func(s *scene) { s.relay(nodestore.OutboxInfo{Bad: 2}, nodestore.OutboxInfo{Bad: 2}) }, "outbox:db-5432-shop:bad", "has 2 bad rows"},
	"a bad row holds back others": {func(s *scene) {
		s.relay(nodestore.OutboxInfo{Bad: 1, Held: 2, HeldMS: 840_000})
	}, "outbox:db-5432-shop:bad", "hold back 2 later rows"},
	"a row waits for its id": {func(s *scene) { s.relay(nodestore.OutboxInfo{Held: 1, Reserved: 1, HeldMS: 840_000}) }, "", ""},
	"a row waits long for its id": {func(s *scene) {
		s.relay(nodestore.OutboxInfo{}, nodestore.OutboxInfo{Held: 3, Reserved: 1, HeldMS: 900_000})
	}, "outbox:db-5432-shop:held", "holds back 3 rows. The oldest has waited for 15 minutes. The id of a cancelled job"},
	"a relay warns":                {func(s *scene) { s.relay(nodestore.OutboxInfo{Warning: "row-level security"}) }, "outbox:db-5432-shop:setting", "row-level security"},
	"a relay runs without a node":  {func(s *scene) { s.reported(0, `{"bad":2}`) }, "outbox:db-5432-shop:bad", "has 2 bad rows"},
	"the relays restart":           {func(s *scene) { s.reported(110*time.Second, `{"error":"no"}`) }, "", ""},
	"no relay is left":             {func(s *scene) { s.reported(2*time.Minute, `{}`) }, "outbox:db-5432-shop:relay", "no relay for 2 minutes"},
	"the last relay left old rows": {func(s *scene) { s.reported(time.Minute, `{"oldest_ms":600000}`) }, "outbox:db-5432-shop:relay", "no relay for"},
	"a node of 1.4 relays":         {func(s *scene) { s.reported(time.Hour, `{}`); s.relay(nodestore.OutboxInfo{}) }, "", ""},
	"an outbox is gone":            {func(s *scene) { s.reported(7*24*time.Hour, `{}`) }, "", ""},
	"failing relays have old counts": {func(s *scene) {
		s.relay(nodestore.OutboxInfo{Error: "no", Bad: 1}, nodestore.OutboxInfo{}, nodestore.OutboxInfo{Error: "no", Bad: 1})
	}, "outbox:db-5432-shop", "fails on r0, r2. The error is “no”. It works on r1."},

	"full":                     {func(s *scene) { s.q.Capacity, s.q.Delayed, s.q.Active = 7, 1, 1 }, "full:mail", "7 open jobs, and its capacity is 7. add workers"},
	"full of delayed jobs":     {func(s *scene) { s.q.Capacity, s.q.Waiting, s.q.Delayed = 7, 0, 7 }, "full:mail", "7 are delayed. remove delayed jobs"},
	"full of retries":          {func(s *scene) { s.q.Capacity, s.q.Delayed, s.q.Totals.Retried = 7, 7, 7 }, "full:mail", "kelpie jobs reschedule -q mail --failed yes --delay 0"},
	"nearly full":              {func(s *scene) { s.q.Capacity, s.q.RefusedAt = 6, noon.Add(-time.Minute) }, "", ""},
	"refuses jobs":             {func(s *scene) { s.q.Capacity, s.q.RefusedAt, s.q.Totals.Refused = 6, noon, 2 }, "full:mail", "refused 2 jobs"},
	"the capacity was raised":  {func(s *scene) { s.q.Capacity, s.q.RefusedAt = 11, noon }, "", ""},
	"the capacity was removed": {func(s *scene) { s.q.RefusedAt = noon }, "", ""},
	"rows wait for a full queue": {func(s *scene) {
		s.relay(nodestore.OutboxInfo{Pending: 9, OldestMS: 60_000, FullQueue: "bulk"})
	}, "outbox:db-5432-shop", "rows for queue bulk wait because that queue is full. add workers"},

	"paused long":              {func(s *scene) { s.pause(61 * time.Minute) }, "paused:mail", "paused by ada"},
	"paused briefly":           {func(s *scene) { s.pause(time.Hour) }, "", ""},
	"paused, no jobs":          {func(s *scene) { s.pause(2 * time.Hour); s.q.Waiting = 0 }, "", ""},
	"paused by an old release": {func(s *scene) { s.q.Paused, s.q.OldestWaiting = true, 3*time.Hour }, "paused:mail", "oldest for 3 hours"},

	"no sweeper":          {func(s *scene) { s.noSweeperSince = noon.Add(-10 * time.Second) }, "sweeper", "No node is the sweeper"},
	"the sweeper changes": {func(s *scene) { s.noSweeperSince = noon.Add(-9 * time.Second) }, "", ""},
	"a node is lost":      {func(s *scene) { s.lose(6 * time.Minute) }, "lost:n2", "6 minutes ago"},

	"a cloned machine":          {func(s *scene) { s.twin(time.Minute) }, "name:n1", "2 running nodes have the name n1"},
	"staging beside production": {func(s *scene) { s.twin(time.Minute) }, "name:n1", "give each its own --prefix"},
	"a quick restart":           {func(s *scene) { s.twin(time.Second) }, "", ""},
	"the old session is silent": {func(s *scene) { s.twin(time.Minute); s.node.HeartbeatAge = time.Minute }, "", ""},
	"the old process drains":    {func(s *scene) { s.twin(time.Minute); s.node.Draining = true }, "", ""},

	"a node is two releases behind":        {func(s *scene) { s.join(-2, 4, Running) }, "old:n2", "Node n2 is more than one release behind."},
	"it only serves the API":               {func(s *scene) { s.join(-2, 0, Running) }, "old:n2", "upgrade one release at a time"},
	"it drains":                            {func(s *scene) { s.join(-2, 4, Draining) }, "old:n2", ""},
	"it is of release 1.0":                 {func(s *scene) { s.join(-store.MinorFormat, 4, Running) }, "old:n2", ""},
	"another node is two releases ahead":   {func(s *scene) { s.join(2, 4, Running) }, "old:n1", fmt.Sprint("release 1.", store.MinorFormat+2)},
	"it is one ahead, and this one behind": {func(s *scene) { s.join(1, 4, Running); s.node.MinorFormat-- }, "old:n1", ""},
	"a node is one release behind":         {func(s *scene) { s.join(-1, 4, Running) }, "", ""},
	"a node is one release ahead":          {func(s *scene) { s.join(1, 4, Running) }, "", ""},
	"a node has no description yet":        {func(s *scene) { s.join(-store.MinorFormat, 0, Running) }, "", ""},
	"an old node is silent":                {func(s *scene) { s.join(-2, 4, Suspected) }, "", ""},
	"an old node has just died":            {func(s *scene) { s.join(-2, 4, Dead) }, "", ""},

	"a flow failed":           {func(s *scene) { s.failFlow("a$b") }, "flow:mail:send", "2 jobs of 1,200 failed. kelpie flows jobs 'a$b' send --failed"},
	"flows are late":          {func(s *scene) { s.Flows.lag = 3 * time.Minute }, "flow-lag", "overdue by 3 minutes"},
	"flows are a little late": {func(s *scene) { s.Flows.lag = 59 * time.Second }, "", ""},

	"memory":   {func(s *scene) { s.info["used_memory"] = "81" }, "memory", "81 %"},
	"eviction": {func(s *scene) { s.info["maxmemory_policy"] = "allkeys-lru" }, "eviction", "deletes jobs"},
	"no AOF":   {func(s *scene) { s.info["aof_enabled"] = "0" }, "persistence", "appendonly yes"},
}

// join adds a node that is some releases ahead of this program.
func (s *scene) join(ahead, workers int, state NodeState) {
	s.Nodes = append(s.Nodes, Node{nodestore.NodeInfo{Name: "n2", Heartbeat: noon, Workers: workers, MinorFormat: store.MinorFormat + ahead}, state})
}

func judged(change func(*scene), silence store.Silence) *scene {
	s := &scene{node: nodestore.NodeInfo{Name: "n1", Workers: 4, MinorFormat: store.MinorFormat, Queues: map[string]int{"mail": 1}}}
	s.info = map[string]string{"redis_version": "7.0.0", "aof_enabled": "1", "maxmemory": "100", "used_memory": "79"}
	s.q = Queue{QueueInfo: queue.QueueInfo{Name: "mail", Waiting: 5}, Nodes: 1, History: historystore.HistoryOf("", noon)}
	s.q.History.Hour.Slots[0].Completed = 100
	change(s)
	s.At, s.Queues, s.silences = noon, []*Queue{&s.q}, map[string]store.Silence{silence.Key: silence}
	s.Nodes, s.Served = append(s.Nodes, Node{s.node, stateOf(s.node)}), stuck.ServedBy([]nodestore.NodeInfo{s.node})
	s.judge(s.facts)
	return s
}

func TestEachRuleAndItsSilence(t *testing.T) {
	for name, tt := range ruleCases {
		t.Run(name, func(t *testing.T) {
			s := judged(tt.change, store.Silence{Key: tt.key, Until: noon}) // it is over
			if tt.key == "" {
				if isWell := s.Headline() == "All is well"; len(s.Problems) > 0 || isWell == (len(s.died) > 0) {
					t.Errorf("got %+v", s.Problems)
				}
				return
			}
			if !strings.HasPrefix(s.Headline(), "One thing needs you") || !has(s.Problems, tt.key) || !strings.Contains(fmt.Sprint(s.Problems), tt.text) {
				t.Fatalf("got %+v, want %s with %q", s.Problems, tt.key, tt.text)
			}
			for _, key := range []string{tt.key, string(s.Problems[0].Rule)} {
				s := judged(tt.change, store.Silence{Key: key, Until: noon.Add(time.Second)})
				if CheckKey(key) != nil || len(s.Problems) > 0 || !has(s.Silenced, tt.key) || s.q.Trouble != "" {
					t.Errorf("with %s silenced: %+v", key, s.Problems)
				}
			}
		})
	}
}

func TestTheHeadlineNamesADeadNodeAtOnce(t *testing.T) {
	died := func(s *scene) { s.lose(3 * time.Second) }
	for want, s := range map[string]*scene{
		"1 of 2 nodes is running: n2 has died":                      judged(died, store.Silence{}),
		"One thing needs you; 1 of 2 nodes is running: n2 has died": judged(func(s *scene) { died(s); s.die(10) }, store.Silence{}),
		"All is well": judged(died, store.Silence{Key: "lost:n2", Until: noon.Add(time.Hour)}),
	} {
		if got := s.Headline(); got != want || has(s.Problems, "lost:n2") {
			t.Errorf("the headline is %q with %+v, want %q", got, s.Problems, want)
		}
	}
}

func TestOutboxesAreHiddenFromViewersOfSomeQueues(t *testing.T) {
	s := judged(func(s *scene) { s.relay(nodestore.OutboxInfo{Error: "queue payroll", Bad: 1}) }, store.Silence{})
	if some := s.For(onlyQueue("mail")); len(s.Problems) != 2 || len(some.Problems) > 0 || some.Nodes[0].Outboxes != nil {
		t.Errorf("a viewer of mail sees %+v and %+v, and others see %+v", some.Problems, some.Nodes, s.Problems)
	}
}

func TestEachOutboxCanBeSilenced(t *testing.T) {
	for _, name := range []string{"", "..", "cluster", "sqlite:///var/lib/größe 1.db#jobs", strings.Repeat("long/", 50)} {
		if err := CheckKey(outboxKey(name) + ":bad"); err != nil {
			t.Errorf("outbox %q: %v", name, err)
		}
	}
}

func TestAProblemHidesTheKindsOfOtherQueues(t *testing.T) {
	s := judged((*scene).limitKind, store.Silence{})
	if some, all := s.For(onlyQueue("mail")).Problems[0], s.Problems[0]; strings.Contains(some.Detail, "resize") || !strings.Contains(all.Detail, "resize") {
		t.Errorf("a viewer of mail sees %q, and others see %q", some.Detail, all.Detail)
	}
}

func TestTheMemoryProblemNamesTheLargestVisibleQueue(t *testing.T) {
	s := &Snapshot{Queues: []*Queue{{QueueInfo: queue.QueueInfo{Name: "mail", Waiting: 5}}, {QueueInfo: queue.QueueInfo{Name: "bulk", Delayed: 12_800}}}}
	s.judge(facts{info: map[string]string{"redis_version": "7.0.0", "maxmemory": "100", "used_memory": "90"}})
	if p := s.Problems[0]; !strings.Contains(p.Detail, "bulk, with 12,800 open jobs") || !strings.Contains(p.Advice, "kelpie queues limit bulk --capacity") {
		t.Errorf("got %+v", p)
	}
	if p := s.For(onlyQueue("mail")).Problems[0]; p.Rule != RuleMemory || strings.Contains(p.Detail+p.Advice, "bulk") {
		t.Errorf("a viewer of mail sees %+v", p)
	}
}
