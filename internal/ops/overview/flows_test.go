package overview

import (
	"strings"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/internal/features/flows"
	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/queue"
)

func (s *scene) failFlow(id string, queues ...string) {
	step := flows.StepInfo{Name: "send", Queue: "mail", Jobs: 1200, Failed: 2}
	s.Flows.failed = append(s.Flows.failed, failedFlow{id, append(queues, "mail"), step})
}

func TestTheAdviceForTheDeadHeadOfAFlowNamesTheSkip(t *testing.T) {
	s := judged(func(s *scene) { s.block(2); s.q.groups.blocked[0].Head = "flow:u:0:0" }, store.Silence{})
	if p := s.Problems[0]; !strings.Contains(p.Detail, `"kelpie flows skip" lets them run`) {
		t.Errorf("the problem is %+v", p)
	}
}

func TestAViewerSeesOnlyFlowsOfItsQueues(t *testing.T) {
	s := judged(func(s *scene) { s.failFlow("secret", "payroll"); s.failFlow("news") }, store.Silence{})
	if p := s.For(onlyQueue("mail")).Problems[0]; p.Title != "Flow news failed at step send in mail." || p.Flow != "news" || p.Jobs != 2 {
		t.Errorf("a viewer of mail sees %+v", p)
	}
	if p := s.Problems[0]; p.Title != "2 flows failed at step send in mail." || p.Detail != "The newest is secret." || p.Jobs != 4 {
		t.Errorf("others see %+v", p)
	}
	s = judged(func(s *scene) { s.failFlow("secret", "payroll") }, store.Silence{})
	if some := s.For(onlyQueue("mail")); len(some.Problems) > 0 || some.Queues[0].Trouble != "" {
		t.Errorf("a viewer of mail sees %+v", some.Problems)
	}
}

func TestFlowsAreReadOnlyAfterTheFirstStart(t *testing.T) {
	t.Parallel()
	s := newSpace(t, redistest.Shared(t).Client(t))
	s.snapshot()
	if !s.reader.flowsDue.IsZero() {
		t.Error("flows were read although there are none")
	}
	d, runner := must(flows.NewDraft(s.Client, "news", 0)), flows.NewRunner(s.Client, check)
	check(d.Step(s.ctx, flows.Definition{Name: "send", Request: queue.Request{Kind: "send", JobOptions: queue.JobOptions{Queue: "mail"}}}))
	check(d.Job(s.ctx, "send", nil))
	f := must(d.Start(s.ctx))
	must(runner.Settle(s.ctx))
	claim := must(s.session.Fetch(s.ctx, "mail", jobrun.Fetch{Want: 1})).Claims[0]
	must(s.session.Fetch(s.ctx, "mail", jobrun.Fetch{Settle: []*jobrun.Result{claim.Settle("n1", queue.Discard(queue.ErrBadInput))}}))
	must(runner.Settle(s.ctx))
	if got := s.snapshot(); !has(got.Problems, "flow:mail:send") || got.Flows.Counts[flows.Failed] != 1 || got.Flows.Unread {
		t.Errorf("got %+v and %+v", got.Flows, got.Problems)
	}
	check(f.Retry(s.ctx))
	s.reader.flowsDue = time.Time{}
	if got := s.snapshot(); has(got.Problems, "flow:mail:send") {
		t.Errorf("after the retry: %+v", got.Problems)
	}
}

func TestAViewerSeesOnlyOutdatedFlowsOfItsQueues(t *testing.T) {
	step := flows.StepInfo{Name: "sum", Queue: "mail"}
	s := judged(func(s *scene) {
		s.Flows.outdated = []outdatedFlow{{id: "secret", queues: []string{"mail", "payroll"}, step: step}, {id: "news", queues: []string{"mail"}, step: step}}
	}, store.Silence{})
	if p := s.For(onlyQueue("mail")).Problems[0]; p.Title != "Flow news completed, but step sum in mail is outdated." || p.Flow != "news" {
		t.Errorf("a viewer of mail sees %+v", p)
	}
	if p := s.Problems[0]; p.Key != "flow-outdated:mail:sum" || p.Title != "2 flows completed, but step sum in mail is outdated." {
		t.Errorf("others see %+v", p)
	}
}

func TestTheAdviceForADeadUndoIsToRetryItsFlow(t *testing.T) {
	t.Parallel()
	s := newSpace(t, redistest.Shared(t).Client(t))
	d, runner := must(flows.NewDraft(s.Client, "order", 0)), flows.NewRunner(s.Client, check)
	steps := []flows.Definition{{Name: "ship"}, {Name: "refund", After: []string{"ship"}, When: flows.Failed}}
	for _, step := range steps {
		step.Request = queue.Request{Kind: step.Name, JobOptions: queue.JobOptions{Queue: step.Name}}
		check(d.Step(s.ctx, step))
		check(d.Job(s.ctx, step.Name, nil))
	}
	must(d.Start(s.ctx))
	must(runner.Settle(s.ctx))
	for _, step := range steps {
		claim := must(s.session.Fetch(s.ctx, step.Name, jobrun.Fetch{Want: 1})).Claims[0]
		must(s.session.Fetch(s.ctx, step.Name, jobrun.Fetch{Settle: []*jobrun.Result{claim.Settle("n1", queue.Discard(queue.ErrBadInput))}}))
		must(runner.Settle(s.ctx))
	}
	dead := map[string]Problem{}
	for _, p := range s.snapshot().Problems {
		if p.Rule == RuleDead {
			dead[p.Queue] = p
		}
	}
	if p := dead["refund"]; p.Action != ActionFlow || strings.Contains(p.Advice, "dead retry") {
		t.Errorf("the problem of the undo is %+v", p)
	}
	if p := dead["ship"]; p.Action != ActionRetry {
		t.Errorf("the problem of the work is %+v", p)
	}
}
