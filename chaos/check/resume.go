package check

import (
	"crypto/sha1"
	"encoding/hex"
	"slices"
	"strconv"
	"strings"

	"github.com/kelpiehq/kelpie/chaos/history"
	"github.com/kelpiehq/kelpie/chaos/life"
)

// A long job saves its progress, so that after a crash it resumes instead of starting over. In a chaos run, such a
// job works through numbered items, and after each item saves a cursor: the number of the next item.
//
// Suppose that a job has saved cursor 7, does item 7, and its node is killed before the next save. The next attempt
// must load 7, and so repeats exactly one item. The rule "resume" checks that no job loads an older cursor, skips an
// item, or repeats more than that. It also checks that no saved values are left in Redis after a job has completed.

// savedLog is what the log says about the cursors of jobs. Each job of a run saves only one value.
type savedLog struct {
	atClaim map[*attempt]string         // checksum of the job's value at the claim; "": none
	saves   map[*attempt][]history.Move // in order
}

// isCursor reports whether a checksum in the log belongs to this cursor. A job without a saved value starts at
// cursor 0.
func isCursor(sum string, cursor int) bool {
	if sum == "" {
		return cursor == 0
	}
	whole := sha1.Sum([]byte(strconv.Itoa(cursor)))
	return strings.HasPrefix(hex.EncodeToString(whole[:]), sum)
}

// has reports whether an attempt has stored a cursor.
func (l savedLog) has(a *attempt, cursor int) bool {
	return slices.ContainsFunc(l.saves[a], func(m history.Move) bool { return isCursor(m.Sum, cursor) })
}

// checkResume compares the loads, items and saves that the handlers have recorded in their ledger files with the
// log of Redis. It assumes that Redis loses no writes in the run. The model in package life checks that each save
// came from the job's current attempt.
func (j *judge) checkResume() {
	if j.h.Run.Settings.Work.Resume == (history.ResumeWork{}) || j.h.Final == nil {
		return
	}
	log, done := j.readSaves(), map[key]map[int]int{}
	items, unsaved := map[key]int{}, map[*attempt]int{}
	for _, m := range j.h.Marks {
		a := j.claimOfMark(m)
		if a == nil { // checkClaim reports it
			continue
		}
		switch {
		case m.E == history.Loaded:
			j.checked(resume, 1)
			if items[a.key] = m.Items; !isCursor(log.atClaim[a], m.Item) {
				j.violated(resume, "%s loaded cursor %d with fence %d, which is not its last saved one", a.key, m.Item, a.fence)
			}
			j.events[resumedJobs] += min(m.Item, 1)
		case m.E == history.ItemDone:
			if done[a.key] == nil {
				done[a.key] = map[int]int{}
			}
			if done[a.key][m.Item]++; !log.has(a, m.Item+1) {
				unsaved[a]++
			}
		case m.E == history.Saved && m.Status == "lost":
			j.events[refusedSaves]++
		case m.E == history.Saved && !log.has(a, m.Item):
			j.violated(resume, "%s was told that cursor %d of fence %d is saved, but the log has no such save", a.key, m.Item, a.fence)
		}
	}
	j.checkItems(items, done)
	j.checkUnsaved(log, unsaved)
	j.checkSavedAtRest(items)
}

// readSaves collects the saves from the log. On the way it checks that the saves of an attempt were stored in
// order, and that exactly the changed values counted as new.
func (j *judge) readSaves() savedLog {
	log, last := savedLog{map[*attempt]string{}, map[*attempt][]history.Move{}}, map[key]string{}
	for _, s := range j.h.Steps {
		for _, m := range s.Moves {
			k := key{s.Queue, m.ID}
			a := j.log.byToken[token{k, m.Fence, m.Session}]
			if m.What == history.Claim {
				log.atClaim[a] = last[k]
			}
			if m.What != history.SaveValue {
				continue
			}
			j.checked(resume, 1)
			if before := log.saves[a]; len(before) > 0 && before[len(before)-1].Number >= m.Number {
				j.violated(resume, "%s stored save %d of fence %d after save %d", k, m.Number, m.Fence, before[len(before)-1].Number)
			}
			if (m.Verb == history.NewValue) != (m.Sum != last[k]) {
				j.violated(resume, "%s went from checksum %q to %q, and that counted as %s", k, last[k], m.Sum, m.Verb)
			}
			log.saves[a], last[k] = append(log.saves[a], m), m.Sum
			j.events[saves]++
		}
	}
	return log
}

// checkItems checks that each job did all its items, and counts the repeats.
func (j *judge) checkItems(items map[key]int, done map[key]map[int]int) {
	j.v.Measures[itemsRepeated] = 0
	for _, k := range sorted(items) {
		j.checked(resume, items[k])
		for item := range items[k] {
			if done[k][item] == 0 {
				j.violated(resume, "%s never did item %d of %d", k, item, items[k])
				break
			}
			j.v.Measures[itemsRepeated] += float64(done[k][item] - 1)
		}
	}
}

// checkUnsaved checks the items that an attempt did without saving them, which the next attempt must repeat. There
// may be one such item, and only if the job was taken away from the attempt. Another rule checks that a fault
// explains why the job was taken. The verb L is a release, and "" means that the job was taken from a dead node.
func (j *judge) checkUnsaved(log savedLog, unsaved map[*attempt]int) {
	for _, r := range j.runs.all {
		a := r.claim
		if a == nil || a.end == nil {
			continue
		}
		released := a.end.verb == "L"
		taken := a.end.verb == "" || j.leaseExpired(a) || released && !a.end.pulled && (r.Worker != "" || r.cause == "session lost")
		switch n := unsaved[a]; {
		case n > 1 || n == 1 && !taken:
			j.violated(resume, "%s did %d items with fence %d that it did not save, and that attempt ended with verb %q", a.key, n, a.fence, a.end.verb)
		case released && !taken && len(log.saves[a]) > 0:
			j.events[movedJobs]++
		}
	}
}

// checkSavedAtRest checks the final snapshot of Redis. Only dead jobs may still have saved values. Their count of
// crashes, which each new value resets, must equal the count in the model.
func (j *judge) checkSavedAtRest(savers map[key]int) {
	if !j.h.Final.Settled {
		return
	}
	for _, name := range j.h.Run.Settings.Queues {
		q := j.h.Final.Queues[name]
		for _, id := range q.Saved {
			if !slices.Contains(q.Places[life.Dead], id) {
				j.violated(resume, "%s/%s has ended, and its values are left", name, id)
			}
		}
		for _, id := range q.Places[life.Dead] {
			k := key{name, id}
			if _, saves := savers[k]; !saves {
				continue
			}
			all, want := j.log.byJob[k], j.log.space.Queue(name).Job(id).Stalls
			if _, rest, _ := strings.Cut(q.Tries[id], " "); spentOf(rest) != want {
				j.violated(resume, "%s counts %d crashes, but %d came after its last new value", k, spentOf(rest), want)
			}
			if want > 0 {
				j.events[crashesKept]++
			} else if j.crashes(all[len(all)-1]) > 0 {
				j.events[crashesReset]++
			}
		}
	}
}
