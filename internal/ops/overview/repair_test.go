package overview

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/queue"
)

func (s *space) addKind(n int, kind string, o queue.JobOptions) {
	o.Queue = "mail"
	for range n {
		must(s.Enqueue(s.ctx, queue.Request{Kind: kind, JobOptions: o}))
	}
}

func (s *space) editJob(id string, e queue.Edit) { must(s.Edit(s.ctx, "mail", id, e)) }

// problem returns the problem with a key, or the zero value.
func (s *Snapshot) problem(key string) Problem {
	return append(filter(s.Problems, func(p Problem) bool { return p.Key == key }), Problem{})[0]
}

// remember adds a node of the queue mail that has met some kinds without a handler.
func (s *space) remember(kinds string) {
	info := `{"queues":{"mail":1},"kinds":["send"],"workers":4,"unserved":{"mail":[` + kinds + `]}}`
	must(store.Of(s).Heartbeat(s.ctx, store.Heartbeat{Session: "n1-a", Info: []byte(info)}))
}

func TestUnservedNamesOnlyKindsWithOpenJobs(t *testing.T) {
	t.Parallel()
	s := newSpace(t, redistest.Client(t))
	s.remember(`"audit.old","b.old","mail.old"`)
	s.addKind(1, "audit.old", queue.JobOptions{ID: "gone"})
	s.addKind(1, "b.old", queue.JobOptions{ID: "b"})
	s.addKind(1, "mail.old", queue.JobOptions{})
	s.addKind(1, "mail.old", queue.JobOptions{Delay: time.Minute})
	s.addKind(1, "mail.old", queue.JobOptions{Priority: new(1)})
	s.addKind(3, "send", queue.JobOptions{})
	must(s.Cancel(s.ctx, "mail", "gone"))
	got := s.snapshot()
	p := got.problem("unserved:mail")
	if text := fmt.Sprint(p); strings.Contains(text, "audit") || !strings.Contains(text, "It has 3 jobs of kind mail.old, 1 job of kind b.old.") ||
		!strings.Contains(text, "kelpie jobs edit -q mail -k mail.old --set-kind NEW; to give them up: kelpie jobs cancel -q mail -k mail.old") {
		t.Errorf("got %s", text)
	}
	if p.Action != ActionSetKind || p.Jobs != 4 || !slices.Equal(p.Kinds, []string{"mail.old", "b.old"}) {
		t.Errorf("got %+v", p)
	}
	s.editJob("b", queue.Edit{Kind: "send"})
	s.reader.searchAgain()
	if label := s.snapshot().Queue("mail").Trouble; label != "mail.old not served" {
		t.Errorf("after an edit the label is %q", label)
	}
}

func TestUnservedKeepsSightOfAJobInALongQueue(t *testing.T) {
	t.Parallel()
	s := newSpace(t, redistest.Client(t))
	s.remember(`"old"`)
	s.addKind(1, "old", queue.JobOptions{ID: "stray", Delay: time.Minute})
	s.addKind(501, "send", queue.JobOptions{Delay: time.Hour})
	for _, delay := range []time.Duration{time.Minute, 2 * time.Hour} {
		must(s.Reschedule(s.ctx, "mail", "stray", delay, time.Time{}))
		s.reader.searchAgain()
		if p := s.snapshot().problem("unserved:mail"); !strings.Contains(p.Detail, "at least 1 job of kind old") {
			t.Errorf("with a delay of %v: %+v", delay, p)
		}
	}
	must(s.Cancel(s.ctx, "mail", "stray"))
	s.reader.searchAgain()
	if got := s.snapshot(); has(got.Problems, "unserved:mail") || len(got.Queue("mail").Unserved) > 0 {
		t.Errorf("without the job: %+v", got.Problems)
	}
}

func TestAHealthyQueueCostsNoLookForKindsOrMoves(t *testing.T) {
	t.Parallel()
	s := newSpace(t, redistest.Client(t))
	s.remember("")
	s.addKind(3, "send", queue.JobOptions{})
	check(s.reader.poll(s.ctx, nil))
	if must(s.reader.readUnserved(s.ctx)) || must(s.reader.readMoves(s.ctx)) {
		t.Error("a task has called Redis")
	}
}

func TestDeadJobsWithDifferentErrorsCountTogether(t *testing.T) {
	t.Parallel()
	s := newSpace(t, redistest.Client(t))
	s.kill("mail", 50, "refused")
	const jobs = maxGroups + 30
	for i := range jobs {
		s.kill("mail", 1, fmt.Sprintf("no account for x%c%c", 'a'+i/26, 'a'+i%26))
		if i == manyDead-2 && has(s.snapshot().Problems, "dead:mail:other") {
			t.Error("nine jobs are a problem")
		}
	}
	got := s.snapshot()
	p := got.problem("dead:mail:other")
	if p.Jobs != jobs || p.Action != ActionDead || !strings.Contains(p.Detail, "no account for x") || CheckKey(p.Key) != nil {
		t.Errorf("got %+v", got.Problems)
	}
}

func TestABadPayloadGetsTheEditAndNoPlainRetry(t *testing.T) {
	t.Parallel()
	for language, err := range map[string]error{
		"Go":         queue.Undecodable(errors.New("to: not a string")),
		"Python":     queue.Discard(errors.New("DecodeError: the payload does not fit task send: to")),
		"TypeScript": queue.Discard(errors.New("BadPayload: the payload does not fit its schema: to\n    at x (y.js:1:2)")),
	} {
		t.Run(language, func(t *testing.T) {
			s := newSpace(t, redistest.Client(t))
			for i := range manyDead + 1 {
				s.addKind(1, "send", queue.JobOptions{ID: fmt.Sprintf("j%02d", i)})
				claim := must(s.session.Fetch(s.ctx, "mail", jobrun.Fetch{Want: 1})).Claims[0]
				must(s.session.Fetch(s.ctx, "mail", jobrun.Fetch{Settle: []*jobrun.Result{claim.Settle("n1", err)}}))
			}
			for _, newest := range []string{"j10", "j09"} {
				got := s.snapshot()
				p := got.problem("dead:mail:" + got.Dead[0].Cause)
				if p.Action != ActionSetPayload || p.Job != newest || !strings.Contains(p.Advice, "kelpie jobs edit -q mail --set-payload PAYLOAD "+newest+"; then kelpie dead retry") {
					t.Errorf("got %+v, want an edit of %s", p, newest)
				}
				must(s.Remove(s.ctx, "mail", newest, false))
			}
		})
	}
}

func TestDeadGroupsFollowAnEditOfTheKind(t *testing.T) {
	t.Parallel()
	s := newSpace(t, redistest.Client(t))
	s.kill("mail", 3, "refused")
	s.editJob(s.snapshot().Dead[0].Newest, queue.Edit{Kind: "other"})
	s.wantGroups("after the edit")
}

func TestAnUnfinishedMoveIsNamedUntilItsRepeat(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.add(1, queue.JobOptions{ID: "-a"})
	w.add(1, queue.JobOptions{ID: "b"})
	must(store.Of(w).Run(w.ctx, store.EditScript, "mail", "killed", 1, w.now.UnixMilli(), "", "", "", "", "", "secret", "token", "mail", "", "-a", "b"))
	w.jump(unfinishedAfter - time.Second)
	w.want("", "")
	w.jump(time.Second)
	p := w.want("move:mail", "Job -a and 1 other may not run")[0]
	if p.Advice != "kelpie jobs edit -q mail --set-queue secret -- -a" || p.Action != ActionFinishMove || p.Job != "-a" || p.Target != "secret" || p.Jobs != 2 {
		t.Errorf("got %+v", p)
	}
	if hidden := w.snapshot().For(onlyQueue("mail")).problem("move:mail"); hidden.Jobs != 2 || strings.Contains(fmt.Sprint(hidden), "secret") {
		t.Errorf("a viewer of mail sees %+v", hidden)
	}
	w.editJob(p.Job, queue.Edit{Queue: p.Target})
	if got := w.snapshot(); has(got.Problems, "move:mail") || got.Queue("secret").Waiting != 2 {
		t.Errorf("after the repeat: %+v", got.Problems)
	}
}
