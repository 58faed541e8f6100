package model

import (
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// places says where each protection of the models stands in the code: a file,
// and a text in it. A text that moved is no fault by itself: read the model
// again, mend it if the protocol has changed, then name the new text.
var places = map[string]map[string][][2]string{
	"claims": {
		"TURN":     {{"internal/store/lua/exchange/start.lua", "turn <= tonumber(last)"}, {"node/internal/session/replies.go", "f.mustReconcile = true"}},
		"TOMB":     {{"internal/store/lua/reclaim.lua", "call('HSET', holders, session, 'gone ' .. int(ms))"}, {"internal/store/lua/exchange/claim.lua", "if gone or queue.paused or ARGV[ARG_MODE] == MODE_BYE then return 0 end"}},
		"ONE":      {{"internal/store/lua/exchange/claim.lua", "activate(tokens, queue.running)"}},
		"ORDER":    {{"sweeper/deaths.go", "holders := a.holders(ctx, queues)"}},
		"REPOCH":   {{"sweeper/term.go", "t.newEpoch(ctx, fenced.Seen)"}, {"internal/store/lua/raise.lua", "math.max(us, last + 1, ARGV[2] + 1)"}},
		"ROLLCALL": {{"node/internal/session/replies.go", "f.reconcileIfDue(ctx, r)"}},
		"FENCE":    {{"internal/store/lua/exchange/settle.lua", "held[j] ~= token"}},
		"ABOVE":    {{"internal/jobrun/longpoll.go", "t.skip(n)"}},
	},
	"leases": {
		"FIRST":  {{"node/internal/session/leases.go", "l.makeDurable(ctx, s, r, claims)"}},
		"REFUSE": {{"internal/store/lua/report.lua", "or too_late(token, worker)"}},
		"LEAVE":  {{"node/internal/session/puller.go", "p.session.leaves(a)"}, {"node/internal/session/executor.go", "if !a.isDurable() {"}, {"node/internal/session/reconcile.go", "pulls.left.Load"}},
		"SPARE":  {{"sweeper/recover.go", "ids, err = t.takeOver(ctx, q, session, ids)"}},
		"WATCH":  {{"node/internal/session/durable.go", "go s.watchTaken(name, leases)"}},
		"BEATS":  {{"node/internal/session/durable.go", "now.Sub(cmp.Or(last.At, l.At))"}},
		"ANEW":   {{"node/internal/session/durable.go", "back := min(time.Since(outage)"}, {"node/internal/session/puller.go", "case back < r.Silence &&"}},
		"AGAIN":  {{"sweeper/audit.go", "soon := !c.surveyed"}},
		"TOKEN":  {{"internal/store/lua/exchange/settle.lua", "held[j] ~= token"}},
	},
	"failover": {
		"ASK":   {{"internal/redis/sentinel/confirm.go", "case replicas >= 2:"}},
		"EACH":  {{"internal/redis/sentinel/confirm.go", "v := w.judge(ctx, m)"}},
		"AFTER": {{"internal/redis/sentinel/rule.go", "!a.asked.After(replied)"}},
		"ALL":   {{"internal/redis/sentinel/rule.go", "silent > 0 && !missTheSamePeer(agreeing)"}},
	},
	"boot": {
		"EMPTY":    {{"internal/machine/boot.go", `if master == "" || master == b.self {`}},
		"FORMER":   {{"internal/machine/sentinels.go", "if answers < 2 {"}},
		"PRIORITY": {{"internal/machine/boot.go", `"--replica-priority", "0"`}},
		"COMPARE":  {{"internal/machine/copies.go", "case order == aof.Newer:"}, {"internal/machine/boot.go", "return health.WaitsDamaged, nil"}},
		"BOTH":     {{"internal/machine/copies.go", "case open != nil && waited < patience:"}},
		"SURE":     {{"internal/machine/copies.go", "case lacked == len(replicas):"}},
		"NEWEST":   {{"internal/machine/decide.go", "s.facts.Successor == health.Newest && s.boots[master].Waits.StandsBack()"}},
	},
	"calls": {
		"TURN":     {{"internal/store/lua/prelude.lua", "tonumber(turn) < tonumber(n)"}},
		"KEPT":     {{"internal/store/lua/prelude.lua", "return {'OK', int(ms), outcomes}"}},
		"ONCE":     {{"internal/store/sender/sender.go", "l.seq++"}},
		"SEEN":     {{"internal/store/lua/enqueue.lua", "(seen[id] or call"}},
		"CMARK":    {{"internal/store/lua/exchange/settle.lua", "call('SISMEMBER', cancels, id) == 1"}, {"internal/store/lua/reclaim.lua", "call('SISMEMBER', cancels, id) == 1"}},
		"FENCE":    {{"internal/store/lua/exchange/settle.lua", "held[j] ~= token"}},
		"NEWFIRST": {{"internal/store/lua/transitions.lua", "local new_place, old_data, old_place, announcements = 1, 2, 3, 4"}},
		"PATOM":    {{"internal/store/lua/promote.lua", "call('ZRANGEBYSCORE', delayed"}},
		"TRIMOK":   {{"internal/store/lua/trim.lua", "before(match(v, '^%d+ (%d+)'), 1200000)"}},
		"IDMEM":    {{"internal/store/lua/prelude.lua", "local memory = 600000"}},
		"PKNOW":    {{"internal/store/lua/transitions.lua", "= remembered(body, ended)"}},
		"AGE":      {{"internal/store/lua/prelude.lua", "if ms - age_ms > 300000 then"}},
		"UOWNER":   {{"internal/store/lua/exchange/settle.lua", "if values[i] == owners[i] or"}},
		"RUNIQ":    {{"internal/store/lua/revive.lua", "if place or added[hash] then return hash end"}, {"internal/store/lua/revive.lua", "many('HSET', unique, taken)"}},
		"CLEAN":    {{"internal/store/lua/exchange/claim.lua", "withdraw_all(maybe_delayed, delayed)"}},
	},
}

var protection = regexp.MustCompile(`(?m)^ \*   ([A-Z]+) `)

func read(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func TestEachProtectionIsInTheCode(t *testing.T) {
	t.Parallel()
	for _, name := range slices.Sorted(maps.Keys(places)) {
		for _, m := range protection.FindAllStringSubmatch(read(t, name+".pml"), -1) {
			found := places[name][m[1]]
			if len(found) == 0 {
				t.Errorf("%s.pml has the protection %s; say here where it stands in the code", name, m[1])
			}
			for _, p := range found {
				if !strings.Contains(read(t, filepath.Join("..", "..", p[0])), p[1]) {
					t.Errorf("%s of %s.pml: %s has no %q any more; read the model again, then name the new text", m[1], name, p[0], p[1])
				}
			}
		}
	}
}

func TestEachProtectionIsTakenAwayInASearch(t *testing.T) {
	t.Parallel()
	searches := read(t, "searches")
	for name := range places {
		for _, m := range protection.FindAllStringSubmatch(read(t, name+".pml"), -1) {
			off := regexp.MustCompile(`(?m)^\+?off-\S+ +` + name + ` found .*-D` + m[1] + `=0`)
			if !off.MatchString(searches) {
				t.Errorf("no search of %s takes %s away", name, m[1])
			}
		}
	}
}
