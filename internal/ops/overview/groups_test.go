package overview

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/queue"
)

// exchange calls as a node does. It has all groups counted, which otherwise happens once a second.
func (s *space) exchange(f jobrun.Fetch) []*jobrun.Claim {
	check(store.Of(s).Redis.HDel(s.ctx, store.Of(s).Key("mail", "meta"), "check").Err())
	return must(s.session.Fetch(s.ctx, "mail", f)).Claims
}

// enqueueOld adds jobs to a group of the queue mail that were enqueued an hour ago.
func (s *space) enqueueOld(n int, group string) {
	for range n {
		id, key := must(s.Enqueue(s.ctx, queue.Request{Kind: "send", JobOptions: queue.JobOptions{Queue: "mail", Group: group}})), store.Of(s).Key("mail", "jobs")
		body := must(store.Of(s).Redis.HGet(s.ctx, key, id).Result())
		enqueued := strings.Fields(body)[4]
		check(store.Of(s).Redis.HSet(s.ctx, key, id, strings.Replace(body, enqueued, fmt.Sprint(jobdata.ParseInt(enqueued)-3_600_000), 1)).Err())
	}
}

func TestBlockedAndPausedGroupsNeedAnOperator(t *testing.T) {
	t.Parallel()
	redistest.Both(t, func(t *testing.T, rdb *redis.Client, _ string) {
		s := newSpace(t, rdb)
		s.enqueue(3, queue.JobOptions{Queue: "mail", Group: "a", Order: queue.OrderStrict})
		head := s.exchange(jobrun.Fetch{Want: 3})[0]
		s.enqueue(2, queue.JobOptions{Queue: "mail", Group: "b"})
		check(s.Groups("mail").Pause(s.ctx, "b"))
		s.exchange(jobrun.Fetch{Settle: []*jobrun.Result{head.Settle("n1", queue.Discard(errors.New("no")))}})
		got := s.snapshot()
		if text := fmt.Sprint(got.Problems); !strings.Contains(text, "Its job "+head.ID+" is dead, and the order is strict. It holds back 2 jobs.") || has(got.Problems, "paused:mail:groups") {
			t.Errorf("got %s", text)
		}
		got.At = got.At.Add(2 * pausedFor)
		if p := got.pausedGroups(got.Queue("mail")); p == nil || p.Jobs != 2 {
			t.Errorf("two hours later the pause gives %+v", p)
		}
		must(s.Remove(s.ctx, "mail", head.ID, false))
		if got := s.snapshot(); has(got.Problems, "blocked:mail") {
			t.Errorf("without the dead job: %+v", got.Problems)
		}
	})
}

func TestOnlyJobsThatCouldRunWaitLong(t *testing.T) {
	t.Parallel()
	redistest.Both(t, func(t *testing.T, rdb *redis.Client, _ string) {
		s := newSpace(t, rdb)
		s.enqueueOld(5, "big")
		check(s.Groups("mail").SetDefault(s.ctx, queue.GroupLimit{Active: new(2)}))
		s.exchange(jobrun.Fetch{Want: 5})
		s.exchange(jobrun.Fetch{}) // a check counts only what was sorted before it
		s.enqueueOld(1, "big")     // like a retry that no node has sorted yet
		if q := s.snapshot().Queue("mail"); q.Throttled != 3 || q.OldestWaiting > behindAfter || !s.reader.queues[0].groupsAt.IsZero() {
			t.Errorf("got %+v, and the groups were read at %v", q.QueueInfo, s.reader.queues[0].groupsAt)
		}
		s.enqueueOld(1, "small")
		s.exchange(jobrun.Fetch{})
		if q := s.snapshot().Queue("mail"); q.OldestWaiting < time.Hour || q.groups.busiest != "big" || q.groups.busiestActive != 2 {
			t.Errorf("got %+v and %+v", q.QueueInfo, q.groups)
		}
	})
}

func TestTheGroupWithMostOfTheBacklogIsKnown(t *testing.T) {
	t.Parallel()
	for name, isSorted := range map[string]bool{"in its lane": true, "in the inbox": false} {
		t.Run(name, func(t *testing.T) {
			redistest.Both(t, func(t *testing.T, rdb *redis.Client, _ string) {
				s := newSpace(t, rdb)
				s.enqueueOld(4, "a")
				s.enqueueOld(15, "big")
				s.enqueueOld(1, "z")
				if isSorted {
					s.exchange(jobrun.Fetch{})
				}
				var p Problem
				nameLargestGroup(&p, s.snapshot().Queue("mail"))
				if p.Detail != " Group big has about 75 % of the waiting jobs." {
					t.Errorf("got %q", p.Detail)
				}
			})
		})
	}
}

func TestAPausedGroupMarksItsQueue(t *testing.T) {
	t.Parallel()
	for trouble, want := range map[string]string{"": "2 groups paused", troubleGroupPaused: "2 groups paused", "jobs died": "jobs died, 2 groups paused"} {
		if got := (&Queue{QueueInfo: queue.QueueInfo{PausedGroups: 2}, Trouble: trouble}).Marks(); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
