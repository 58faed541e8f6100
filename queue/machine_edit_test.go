package queue

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"pgregory.net/rapid"

	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/sender"
)

// The machine has a second queue, which no node serves. Jobs move between the two one step at a
// time, so any action can come between two steps, and several callers can finish one transfer.

// finisher is a caller who has read a transfer. It may take its next step much later, or never.
type finisher struct {
	store.Transfer
	args     []any // of arrive.lua
	ids      []string
	jobs     []modelTransfer
	outcomes string // of arrive.lua, once it has them
}

func (a *machine) modelOf(queue string) *model {
	if queue == q {
		return a.m
	}
	a.other.us = a.m.us
	return a.other
}

// editActions are all that the machine needs to move jobs back and forth.
func (a *machine) editActions() map[string]func(*rapid.T) {
	return map[string]func(*rapid.T){
		"edit":       a.edit,
		"move":       a.move,
		"finish":     a.finish,
		"finish2":    a.finish,
		"otherQueue": a.changeOtherQueue,
	}
}

func (a *machine) edit(t *rapid.T) {
	a.some(t)
	a.editIn(t, q, "", a.lately(t))
}

// move takes the first step of a transfer, and sometimes further ones.
func (a *machine) move(t *rapid.T) {
	source, target := q, otherQueue
	if len(a.other.jobs) > 0 && rapid.Bool().Draw(t, "back") {
		source, target = target, source
	}
	stored := slices.Sorted(maps.Keys(a.modelOf(source).jobs))
	if len(stored) == 0 {
		t.Skip("there is no job")
	}
	a.editIn(t, source, target, rapid.SliceOfN(rapid.SampledFrom(stored), 1, 3).Draw(t, "ids"))
	if f := a.readTransfer(t, source); f != nil {
		for range rapid.IntRange(0, 2).Draw(t, "steps") {
			a.step(t, f)
		}
	}
}

func (a *machine) editIn(t *rapid.T, queue, target string, ids []string) {
	e := Edit{
		Kind: pick(t, "kind", "", "renamed", "k"), Priority: pick(t, "priority", nil, Priority(5), Priority(9), Priority(0)),
		Payload: pick(t, "payload", nil, nil, []byte("y")), Queue: target,
	}
	from, token := pick(t, "from", "", "", "", Waiting, Delayed, Dead), ""
	if target != "" {
		token = fmt.Sprint("token", len(a.sent))
	}
	_, _ = a.s.c.jobs.NewEditor(a.s.ctx, queue, e.change()).Park(a.s.ctx, from, token, ids)
	a.asked(t, "edit", func(client string, turn, age int64) (string, string) {
		return a.modelOf(queue).edit(client, turn, age, from, e, token, ids)
	})
}

// readTransfer adds a finisher for one of the transfers out of a queue. It returns nil if there is none.
func (a *machine) readTransfer(t *rapid.T, source string) *finisher {
	all, err := a.s.c.store.Transfers(a.s.ctx, source)
	a.s.ok(err)
	if len(all) == 0 {
		return nil
	}
	slices.SortFunc(all, func(x, y store.Transfer) int { return strings.Compare(x.Token, y.Token) }) // the clock stands still
	f := &finisher{Transfer: all[rapid.IntRange(0, len(all)-1).Draw(t, "transfer")]}
	f.args, f.ids, err = a.s.c.store.ArriveArgs(a.s.ctx, f.Transfer)
	a.s.ok(err)
	for _, id := range f.ids {
		f.jobs = append(f.jobs, a.modelOf(source).transfers[id])
	}
	a.finishers = append(a.finishers, f)
	return f
}

// finish lets a new finisher or an earlier one take a step.
func (a *machine) finish(t *rapid.T) {
	if rapid.Bool().Draw(t, "new") {
		a.readTransfer(t, pick(t, "source", q, otherQueue))
	}
	if len(a.finishers) == 0 {
		t.Skip("no job has moved")
	}
	back := min(rapid.IntRange(0, 3).Draw(t, "back"), len(a.finishers)-1)
	a.step(t, a.finishers[len(a.finishers)-1-back])
}

// step sends arrive.lua, or else depart.lua and receipts.lua.
func (a *machine) step(t *rapid.T, f *finisher) {
	if f.outcomes == "" {
		f.outcomes, _ = a.s.c.sender.Do(a.s.ctx, f.Target, sender.Command{Script: store.ArriveScript, Args: f.args})
		a.asked(t, "arrive", func(client string, turn, age int64) (string, string) {
			return a.modelOf(f.Target).arrive(client, turn, age, f.args[0].(int64), f.jobs)
		})
		return
	}
	args := append([]any{f.Token, f.outcomes}, store.Args(f.ids)...)
	_, err := a.s.c.sender.Do(a.s.ctx, f.Source, sender.Command{Script: store.DepartScript, Args: args})
	a.asked(t, "depart", func(client string, turn, age int64) (string, string) {
		return a.modelOf(f.Source).depart(client, turn, age, f.Token, f.outcomes, f.ids)
	})
	if err == nil {
		a.s.ok(a.s.c.store.ShortenReceipts(a.s.ctx, f.Target, f.Receipts(f.ids, f.outcomes)))
	}
}

// changeOtherQueue enqueues jobs there, whose ids may be taken in the first queue too, or removes one.
func (a *machine) changeOtherQueue(t *rapid.T) {
	stored := slices.Sorted(maps.Keys(a.other.jobs))
	if len(stored) == 0 || rapid.Bool().Draw(t, "enqueue") {
		a.enqueueIn(t, otherQueue)
		return
	}
	ids := []string{pick(t, "id", stored...)}
	_, _ = a.s.c.jobs.Remove(a.s.ctx, otherQueue, "", false, ids)
	a.asked(t, "remove", func(client string, turn, age int64) (string, string) {
		return a.modelOf(otherQueue).removeJobs(client, turn, age, false, ids)
	})
}
