package queue

import (
	"github.com/kelpiehq/kelpie/internal/store"

	"fmt"

	"pgregory.net/rapid"

	"github.com/kelpiehq/kelpie/internal/store/sender"
)

// asked compares what a command of an operator did.
func (a *machine) asked(t *rapid.T, script string, expect func(client string, turn, age int64) (string, string)) {
	client := *senderID(a.s.c)
	turn, age := a.command()
	a.did(t, script, func() string { return join(expect(client, turn, age)) })
}

// lately draws some ids, most of them of jobs that there are.
func (a *machine) lately(t *rapid.T) []string {
	list := a.ids(t, pick(t, "place", Waiting, Delayed, Active, Active, Dead, Completed, Cancelled))
	if len(list) == 0 {
		list = []string{a.id(t)}
	}
	return list[:min(len(list), 3)]
}

func (a *machine) cancel(t *rapid.T) {
	a.some(t)
	ids, from := a.lately(t), pick(t, "from", "", "", "", Waiting, Delayed, Active)
	_, _ = a.s.c.jobs.Cancel(a.s.ctx, q, from, ids)
	a.asked(t, "cancel", func(client string, turn, age int64) (string, string) {
		return a.m.cancelJobs(client, turn, age, from, ids)
	})
}

func (a *machine) remove(t *rapid.T) {
	a.some(t)
	ids, force := a.lately(t), rapid.Bool().Draw(t, "force")
	_, _ = a.s.c.jobs.Remove(a.s.ctx, q, "", force, ids)
	a.asked(t, "remove", func(client string, turn, age int64) (string, string) {
		return a.m.removeJobs(client, turn, age, force, ids)
	})
}

func (a *machine) purge(t *rapid.T) {
	if rapid.IntRange(0, 2).Draw(t, "seldom") < 2 {
		t.Skip("not now")
	}
	upto := a.m.ms()
	m := sender.Command{Script: store.PurgeScript, Args: []any{string(Dead), "-inf", fmt.Sprint(upto), "0", upto, purgeBatch}}
	_, _ = a.s.c.sender.Do(a.s.ctx, q, m)
	a.asked(t, "purge", func(client string, turn, age int64) (string, string) {
		return a.m.purge(client, turn, age, upto)
	})
}

// hold pauses a queue, or bounds it, and most often lets it go on.
func (a *machine) hold(t *rapid.T) {
	paused, most := pick(t, "paused", "", "0", "0", "1"), pick(t, "most", "", "0", "0", "1", "3")
	if paused+most == "" {
		t.Skip("nothing is asked for")
	}
	m := sender.Command{Script: store.PauseScript, Args: []any{paused, most, ""}}
	_, _ = a.s.c.sender.Do(a.s.ctx, q, m)
	a.asked(t, "pause", func(client string, turn, age int64) (string, string) {
		return a.m.hold(client, turn, age, paused, most)
	})
}

// capacity sets or removes the capacity. It writes the field, so that the model needs no turn for it.
func (a *machine) capacity(t *rapid.T) {
	if a.m.capacity = pick(t, "capacity", 0, 2, 0, 5); a.m.capacity == 0 {
		a.s.ok(a.s.rdb.HDel(a.s.ctx, a.s.key("meta"), "capacity").Err())
	} else {
		a.s.ok(a.s.rdb.HSet(a.s.ctx, a.s.key("meta"), "capacity", a.m.capacity).Err())
	}
}

func (a *machine) limitDead(t *rapid.T) {
	a.m.deadLimit = pick(t, "limit", 1, 2)
	a.s.ok(a.s.rdb.HSet(a.s.ctx, a.s.key("meta"), "dead_limit", a.m.deadLimit).Err())
}
