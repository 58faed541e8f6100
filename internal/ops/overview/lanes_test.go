package overview

import (
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/ops/stuck"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/queue"
)

func TestTheLimitOfGroupsIsAProblemBeforeItIsReached(t *testing.T) {
	t.Parallel()
	for field, want := range map[string]string{
		"150000 196608 0 -":     "",
		"160000 196608 0 -":     "lanes:mail:near Queue mail is at about 81 % of its limit of 196,608 groups with jobs.",
		"196608 196608 7 lanes": "lanes:mail:full Queue mail is at its limit of 196,608 groups with jobs.",
		"3 196608 7 room":       "lanes:mail:full The lane of a group in mail is full.",
	} {
		q, got := &Queue{QueueInfo: store.QueueInfoOf("mail", map[string]string{"grouped": "1", "lanes": field})}, ""
		q.Waiting = 9
		if p := lanes(q); p != nil {
			got = p.Key + " " + p.Title
		}
		if got != want {
			t.Errorf("%q gives %q, want %q", field, got, want)
		}
	}
}

func TestAJobWithoutRoomInItsLaneIsAProblem(t *testing.T) {
	t.Parallel()
	redistest.Both(t, func(t *testing.T, rdb *redis.Client, _ string) {
		s := newSpace(t, rdb)
		job := queue.Request{Kind: "send", JobOptions: queue.JobOptions{Queue: "mail", Group: "a"}}
		id, waiting := must(s.Enqueue(s.ctx, job)), store.Of(s).Key("mail", "waiting")
		s.exchange(jobrun.Fetch{})
		last := int64(rdb.ZScore(s.ctx, waiting, id).Val()) | (1<<30 - 2) // as after 535 million jobs
		check(rdb.Do(s.ctx, "ZADD", waiting, last, id).Err())
		left := must(s.Find(s.ctx, must(s.Enqueue(s.ctx, job))))
		s.exchange(jobrun.Fetch{})
		if got := s.snapshot(); !has(got.Problems, "lanes:mail:full") {
			t.Errorf("got %+v", got.Problems)
		}
		if held := must(stuck.Why(s.ctx, s.Client, left)).HeldBack; !strings.Contains(held, "The lane of group a is full") {
			t.Errorf("the job is held back by %q", held)
		}
	})
}
