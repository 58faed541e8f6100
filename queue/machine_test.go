package queue

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/bulkstore"
	"github.com/kelpiehq/kelpie/internal/store/sweepstore"
)

// machine runs random actions on Redis and on the model.
type machine struct {
	s      *space
	m      *model
	nodes  map[string]*jobrun.Session
	names  []string
	claims []*jobrun.Claim // every one ever handed out, whoever has the job now
	epochs []int64
	sent   []sent
	replay *replay // of the log; nil while none is kept

	other     *model // of otherQueue
	finishers []*finisher
}

// sent is a command that may be copied, and what the model has for it.
type sent struct {
	copied
	expect func() string
}

// newMachine empties the space and starts anew with another client.
func newMachine(s *space) *machine {
	s.reset()
	s.ok(s.rdb.Del(s.ctx, s.c.store.Keys.List(otherQueue, queueKeys)...).Err())
	s.tap.keep, s.tap.copies = true, nil
	a := &machine{s: s, m: newModel(noon.UnixMicro()), other: newModel(noon.UnixMicro()), nodes: map[string]*jobrun.Session{}}
	for _, name := range []string{"a-1", "b-1", "c-1", "a-2"} {
		a.nodes[name], a.names = s.session(name), append(a.names, name)
	}
	return a
}

func (a *machine) actions() map[string]func(*rapid.T) {
	return map[string]func(*rapid.T){
		"":           a.compare,
		"enqueue":    a.enqueue,
		"exchange":   a.exchange,
		"exchange2":  a.exchange, // as often as all others together need it
		"exchange3":  a.exchange,
		"overtaken":  a.overtaken,
		"poll":       a.poll,
		"reschedule": a.reschedule,
		"revive":     a.revive,
		"reclaim":    a.reclaim,
		"promote":    a.promote,
		"raise":      a.raise,
		"trim":       a.trim,
		"limitDead":  a.limitDead,
		"repair":     a.repair,
		"beat":       a.beat,
		"condemn":    a.condemn,
		"cancel":     a.cancel,
		"remove":     a.remove,
		"purge":      a.purge,
		"hold":       a.hold,
		"capacity":   a.capacity,
		"copy":       a.copy,
		"time":       a.time,
		"log":        a.log,
	}
}

func (a *machine) run(t *rapid.T) {
	if rapid.Bool().Draw(t, "log") {
		a.log(t)
	}
	actions := a.actions()
	if rapid.Bool().Draw(t, "edits") { // they would make rare moves of the others rarer in each run
		maps.Copy(actions, a.editActions())
	}
	t.Repeat(actions)
}

// did compares the reply of the last command with the model's and keeps both.
func (a *machine) did(t *rapid.T, script string, expect func() string) {
	t.Helper()
	c := a.s.tap.copies[len(a.s.tap.copies)-1]
	if c.script != script {
		t.Fatalf("%s was sent instead of %s", c.script, script)
	}
	v, err := c.cmd.(interface{ Result() (any, error) }).Result()
	if err != nil {
		t.Fatalf("%s: %v", script, err)
	}
	a.same(t, script, digest(script, v.([]any)), expect())
	a.sent = append(a.sent, sent{c, expect})
}

func (a *machine) same(t *rapid.T, what, got, want string) {
	t.Helper()
	t.Logf("%s: %s", what, got)
	if got != want {
		t.Fatalf("%s: Redis answers %q, the model %q", what, got, want)
	}
}

// digest is what of a reply the model knows.
func digest(script string, r store.Reply) string {
	out := r.Status()
	switch {
	case script == "raise" && out == "OK":
		out += " " + r.Str(1)
	case script == "exchange" && out == "STALE":
		out += " " + r.Str(2)
	case script == "exchange":
		out += " " + r.Str(2)
		for i := 0; i+1 < len(r.List(3)); i += 2 {
			out += ", " + r.List(3).Str(i) + " " + strconv.FormatInt(r.Int(9)+int64(i/2), 10)
		}
	case out == "OK" && script == "reclaim":
		out += fmt.Sprint(" ", len(r.List(2))/2)
	case out == "OK" && script != "beat":
		out += " " + r.Str(2)
	}
	return out
}

func pick[T any](t *rapid.T, what string, from ...T) T { return rapid.SampledFrom(from).Draw(t, what) }

func (a *machine) name(t *rapid.T) string { return pick(t, "session", a.names...) }
func (a *machine) id(t *rapid.T) string   { return fmt.Sprint("j", rapid.IntRange(0, 5).Draw(t, "id")) }

// ids draws some ids: of jobs in the place, and any others.
func (a *machine) ids(t *rapid.T, place State) []string {
	list := a.m.sorted(place)
	n := rapid.IntRange(0, len(list)).Draw(t, "of them")
	list = list[len(list)-n:]
	if rapid.Bool().Draw(t, "others") {
		list = append(list, a.id(t), a.id(t))
	}
	return list
}

// command is the turn and age of the last client command.
func (a *machine) command() (turn, age int64) {
	c := a.s.tap.copies[len(a.s.tap.copies)-1]
	return c.args[1].(int64), c.args[2].(int64)
}

func (a *machine) enqueue(t *rapid.T) { a.enqueueIn(t, q) }

func (a *machine) enqueueIn(t *rapid.T, queue string) {
	requests := make([]Request, rapid.IntRange(1, 4).Draw(t, "n"))
	for i := range requests {
		o := JobOptions{Queue: queue, Priority: Priority(pick(t, "priority", 5, 9, 0)), MaxAttempts: rapid.IntRange(1, 4).Draw(t, "max"),
			Delay: pick(t, "delay", 0, 0, 0, time.Millisecond, 40*time.Millisecond, time.Second), Retention: pick(t, "retention", 0, 0, 5*time.Second)}
		if rapid.IntRange(0, 3).Draw(t, "chosen") > 0 {
			o.ID = a.id(t)
		} else {
			o.Unique = pick(t, "unique", "a", "", "b")
		}
		o.Await = pick(t, "await", false, true, false)
		if o.Unique == "" { // the model does not know that a new job replaces an expired one with its key
			o.Expires = pick(t, "expires", 0, time.Millisecond, 0, 2*time.Second)
		}
		requests[i] = Request{Kind: "k", Payload: []byte("x"), JobOptions: o}
	}
	var items []modelItem
	allowPush(a.s.c, queue, false) // so that no job takes the short path, which the model does not know
	for i, r := range a.s.c.EnqueueMany(a.s.ctx, requests) {
		o := requests[i].JobOptions
		items = append(items, modelItem{id: r.ID, class: 9 - *o.Priority, max: o.MaxAttempts, chosen: o.ID != "",
			delay: o.Delay.Milliseconds(), retention: o.Retention.Milliseconds(), await: o.Await, key: o.Unique, expires: o.Expires.Milliseconds()})
	}
	client := *senderID(a.s.c)
	turn, age := a.command()
	a.did(t, "enqueue", func() string { return join(a.modelOf(queue).enqueue(client, turn, age, items)) })
}

func join(word, outcomes string) string {
	if word != "OK" {
		return word
	}
	return word + " " + outcomes
}

// some skips what is not sent to a queue without any job.
func (a *machine) some(t *rapid.T) {
	if len(a.m.jobs) == 0 {
		t.Skip("there is no job")
	}
}

func (a *machine) reschedule(t *rapid.T) {
	a.some(t)
	id, delay := a.id(t), pick(t, "delay", 0, time.Millisecond, 5*time.Second)
	_, _, _ = a.s.c.jobs.SendReschedule(a.s.ctx, q, bulkstore.DueTime{Delay: delay}, nil, "", []string{id})
	client := *senderID(a.s.c)
	turn, age := a.command()
	a.did(t, "reschedule", func() string { return join(a.m.reschedule(client, turn, age, id, delay.Milliseconds())) })
}

func (a *machine) revive(t *rapid.T) {
	a.some(t)
	ids := a.ids(t, Dead)
	if len(ids) == 0 {
		t.Skip("nothing to revive")
	}
	o := RetryOptions{Over: pick(t, "over", 0, time.Millisecond, time.Minute), Priority: pick(t, "priority", nil, Priority(5), Priority(1))}
	retry := o.change()
	retry.Spread = bulkstore.NewSpread(o.Over, int64(len(ids)))
	a.s.c.jobs.NewRetrier(q, retry).All(a.s.ctx, ids)
	client := *senderID(a.s.c)
	turn, age := a.command()
	a.did(t, "revive", func() string { return join(a.m.revive(client, turn, age, ids, o)) })
}

func (a *machine) exchange(t *rapid.T) { a.exchangeOf(t, a.name(t)) }

// overtaken lets the second of two exchanges arrive before the first.
func (a *machine) overtaken(t *rapid.T) {
	name := a.name(t)
	turns := a.nodes[name].Sequence(q)
	first := turns.N
	turns.N = first + 1
	a.exchangeOf(t, name)
	turns.N = first
	a.exchangeOf(t, name)
	turns.N = first + 2
}

// exchangeOf settles what was ever claimed, by whom it may be.
func (a *machine) exchangeOf(t *rapid.T, name string) {
	x := jobrun.Fetch{Want: rapid.IntRange(0, 4).Draw(t, "want"), Ahead: pick(t, "ahead", 0, 0, 1, 5), Suspects: room(t),
		Bye: rapid.IntRange(0, 19).Draw(t, "bye") == 19}
	var ends []modelEnd
	for range min(len(a.claims), rapid.IntRange(0, 3).Draw(t, "settles")) {
		c := a.claims[len(a.claims)-1-min(rapid.IntRange(0, 12).Draw(t, "back"), len(a.claims)-1)]
		one := end(t, c)
		again := rapid.IntRange(0, 3).Draw(t, "again") == 3
		if again {
			one.Again()
		}
		e := modelEnd{id: c.ID, token: c.Token(), verb: one.Verb, delay: jobdata.Millis(one.Delay), again: again}
		if tries := jobrun.TriesAfter(one); tries != "" {
			parsed := jobdata.ParseHistory(tries)
			e.tries = &parsed
		}
		x.Settle, ends = append(x.Settle, one), append(ends, e)
	}
	out, err := a.nodes[name].Fetch(a.s.ctx, q, x)
	if err == nil {
		a.claims = append(a.claims, out.Claims...)
	}
	turn := a.nodes[name].Sequence(q).N
	a.did(t, "exchange", func() string {
		a.m.ahead = x.Ahead
		defer func() { a.m.ahead = 0 }()
		return said(a.m.exchange(name, turn, x.Want, x.Bye, x.Suspects, ends))
	})
	if err != nil {
		return
	}
	for _, c := range out.Claims {
		if got, want := c.Expired("n") != nil, a.m.expired(a.m.jobs[c.ID]); got != want {
			t.Fatalf("%s has expired: %v, by the model: %v", c.ID, got, want)
		}
	}
}

// said is what digest makes of the answer to an exchange.
func said(word, verdicts string, claims []string) string {
	for _, c := range claims {
		f := strings.Fields(c)
		verdicts += ", " + f[0] + " " + f[1]
	}
	return word + " " + verdicts
}

func end(t *rapid.T, c *jobrun.Claim) *jobrun.Result {
	if r := c.Expired("n"); r != nil && pick(t, "expire", true, true, false) { // a node that stops releases it instead
		return r
	}
	return map[string]func() *jobrun.Result{
		"complete": func() *jobrun.Result { return c.Settle("n", nil) },
		"fail":     func() *jobrun.Result { return c.Settle("n", errBroke) },
		"at once":  func() *jobrun.Result { return c.Settle("n", RetryIn(0, errBroke)) },
		"discard":  func() *jobrun.Result { return c.Settle("n", Discard(errBroke)) },
		"snooze":   func() *jobrun.Result { return c.Settle("n", Snooze(time.Second)) },
		"release":  c.Released,
		"unserved": c.Unserved,
	}[pick(t, "end", "complete", "complete", "fail", "at once", "discard", "snooze", "release", "unserved")]()
}

// epoch draws a term: most often the last one.
func (a *machine) epoch(t *rapid.T) int64 {
	if len(a.epochs) == 0 {
		t.Skip("nobody swept yet")
	}
	return a.epochs[max(0, len(a.epochs)-1-pick(t, "older", 0, 0, 0, 0, 1, 2))]
}

func (a *machine) fencedOr(epoch int64, n int) string {
	if n < 0 {
		return "FENCED"
	}
	return fmt.Sprint("OK ", n)
}

func (a *machine) raise(t *rapid.T) {
	seen := pick(t, "seen", 0, a.m.epoch)
	value := strings.Repeat("x", store.LockTokenLength) + a.name(t)
	a.s.ok(a.s.rdb.Set(a.s.ctx, a.s.c.store.SweeperKey(), value, 0).Err())
	e, err := sweepstore.Of(a.s.c.store).NewEpoch(a.s.ctx, value, seen)
	a.s.ok(err)
	a.epochs = append(a.epochs, e)
	a.did(t, "raise", func() string { return fmt.Sprint("OK ", a.m.raise(seen)) })
	a.sent = a.sent[:len(a.sent)-1] // a copy finds another lock
}

func (a *machine) promote(t *rapid.T) {
	e := a.epoch(t)
	_, _ = sweepstore.Of(a.s.c.store).Promote(a.s.ctx, q, e)
	a.did(t, "promote", func() string { return a.fencedOr(e, a.m.promote(e)) })
}

func (a *machine) reclaim(t *rapid.T) {
	e, name, ids := a.epoch(t), a.name(t), a.ids(t, Active)
	culprit := pick(t, "culprit", append([]string{""}, ids...)...)
	_, _ = sweepstore.Of(a.s.c.store).ReclaimBlaming(a.s.ctx, jobdata.JobRef{Queue: q, ID: culprit}, q, e, name, jobdata.NodeName(name), ids)
	a.did(t, "reclaim", func() string { return a.fencedOr(e, a.m.reclaim(e, name, culprit, ids)) })
}

// room draws how many suspects a node may take.
func room(t *rapid.T) jobrun.Room {
	all := rapid.IntRange(0, 4).Draw(t, "places")
	return jobrun.Room{Free: rapid.IntRange(0, all).Draw(t, "free"), All: all}
}

func (a *machine) trim(t *rapid.T) {
	e := a.epoch(t)
	_, _ = sweepstore.Of(a.s.c.store).Trim(a.s.ctx, q, e, sweepstore.TrimCursor{})
	a.did(t, "trim", func() string { return a.fencedOr(e, a.m.trim(e)) })
}

// repair finds nothing to mend, whatever it suspects.
func (a *machine) repair(t *rapid.T) {
	e, args := a.epoch(t), []any{}
	for _, id := range append(a.ids(t, Active), a.ids(t, Waiting)...) {
		args = append(args, id)
	}
	_, _ = a.s.c.store.RunAsSweeper(a.s.ctx, store.RepairScript, q, append([]any{e}, args...))
	a.did(t, "repair", func() string {
		if a.m.fenced(e) {
			return "FENCED"
		}
		return "OK 0"
	})
}

func (a *machine) beat(t *rapid.T) {
	name, bye := a.name(t), rapid.IntRange(0, 9).Draw(t, "bye") == 9
	_, _ = a.s.c.store.Heartbeat(a.s.ctx, store.Heartbeat{Session: name, Bye: bye})
	a.did(t, "beat", func() string { return a.m.beat(name, bye) })
}

func (a *machine) condemn(t *rapid.T) {
	name := a.name(t)
	beat := a.m.beats[name] - int64(pick(t, "older", 0, 0, 1))
	_, _ = a.s.c.store.MarkDead(a.s.ctx, name, beat)
	a.did(t, "condemn", func() string { return a.m.condemn(name, beat) })
}

// copy sends a late copy of an earlier command.
func (a *machine) copy(t *rapid.T) {
	if len(a.sent) == 0 {
		t.Skip("nothing was sent")
	}
	c := a.sent[len(a.sent)-1-min(rapid.IntRange(0, 8).Draw(t, "back"), len(a.sent)-1)]
	a.s.tap.keep = false
	r := a.s.tap.again(a.s.t, a.s.rdb, c.copied)
	a.s.tap.keep = true
	a.same(t, "copy of "+c.script, digest(c.script, r), c.expect())
}

func (a *machine) time(t *rapid.T) {
	d := pick(t, "pass", time.Microsecond, time.Millisecond, 39*time.Millisecond, 101*time.Millisecond, time.Second, 5*time.Second,
		time.Minute, 11*time.Minute, week, -time.Second)
	a.s.pass(d)
	a.m.us += d.Microseconds()
}

func (a *machine) compare(t *rapid.T) {
	for i := 1; i < len(a.claims); i++ {
		if a.claims[i].Fence <= a.claims[i-1].Fence {
			t.Fatalf("fence %d after %d", a.claims[i].Fence, a.claims[i-1].Fence)
		}
	}
	a.compareQueue(t, q, slices.Concat(queueParts, sharedParts))
	if len(a.other.senders) > 0 {
		a.compareQueue(t, otherQueue, queueParts)
	}
	if a.replay != nil {
		a.replay.follow(t, a.s)
	}
	for id, j := range a.m.jobs {
		if j.spent > j.max {
			t.Fatalf("%s has spent %d of %d attempts", id, j.spent, j.max)
		}
	}
}

func (a *machine) compareQueue(t *rapid.T, queue string, parts []string) {
	got, err := readState(context.Background(), a.s, queue)
	if err != nil {
		t.Fatal(err)
	}
	m := a.modelOf(queue)
	want := m.state()
	for _, k := range parts {
		if got[k] != want[k] {
			t.Fatalf("%s of %s\nin Redis %s\nmodel    %s", k, queue, got[k], want[k])
		}
	}
	if w := got["tokens"]; strings.Contains(w, "2") || m.rings() && !strings.HasPrefix(w, "1") {
		t.Fatalf("wake and poke tokens of %s: %s, waiting: %s", queue, w, got["waiting"])
	}
}

func TestEveryScriptDoesWhatTheModelDoes(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		rapid.Check(t, func(rt *rapid.T) {
			newMachine(s).run(rt)
		})
	})
}
