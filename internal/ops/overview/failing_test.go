package overview

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/nodestore"
	"github.com/kelpiehq/kelpie/queue"
)

func TestFailingNamesOnlyWhoDoesWorse(t *testing.T) {
	named := func(worker, text string) nodestore.BreakerInfo {
		return nodestore.BreakerInfo{Open: true, Others: 2, CompletedElsewhere: true, Worker: worker, Error: text}
	}
	for name, tt := range map[string]struct {
		breaker nodestore.BreakerInfo
		want    string
	}{
		"a node":         {named("", "no"), "failing:vm3 vm3 fails every job of kind resize, and leaves them to 2 other nodes."},
		"a pull worker":  {named("web:71", "no"), "failing:web-71 Pull worker web:71 fails every job of kind resize, and leaves them to 2 other workers."},
		"a node crashes": {crashed(named("", "the node died or was cut off")), "failing:vm3 vm3 keeps crashing during jobs of kind resize, and leaves them to 2 other nodes."},
		"workers crash": {crashed(named("web:*", "worker web:7 was silent for 10s")),
			"failing:web-workers A pull worker on web keeps crashing during jobs of kind resize, and leaves them to 2 other workers."},
		"it does not pause":          {nodestore.BreakerInfo{Others: 1, CompletedElsewhere: true}, "failing:vm3 vm3 fails every job of kind resize, while others complete them."},
		"nobody has completed a job": {nodestore.BreakerInfo{Open: true, Others: 2}, ""},
		"all fail":                   {nodestore.BreakerInfo{Open: true}, ""},
	} {
		t.Run(name, func(t *testing.T) {
			tt.breaker.Kind, tt.breaker.Queue = "resize", "images"
			n := Node{NodeInfo: nodestore.NodeInfo{Name: "vm3", Breakers: []nodestore.BreakerInfo{tt.breaker}}}
			s, got := &Snapshot{Nodes: []Node{n, n}}, ""
			s.findSymptoms(nil)
			for _, p := range s.takerProblems() {
				check(CheckKey(p.Key))
				got += p.Key + " " + p.Title
			}
			if got != tt.want {
				t.Errorf("got %q, want %q", got, tt.want)
			}
		})
	}
}

type mailViewer struct{}

func (mailViewer) AllQueues() bool         { return false }
func (mailViewer) MayUse(name string) bool { return name == "mail" }

func TestManyKindsOfANodeAreOneProblem(t *testing.T) {
	fail := func(s *scene) {
		s.node.Name = "vm3"
		s.node.Breakers = []nodestore.BreakerInfo{{Kind: "resize", Queue: "images", CompletedElsewhere: true}, {Kind: "send", Queue: "mail", CompletedElsewhere: true}}
	}
	silence := func(key string) store.Silence { return store.Silence{Key: key, Until: noon.Add(time.Hour)} }
	limited := judged(func(s *scene) {
		fail(s)
		s.node.LongJobs = []nodestore.LongJobsInfo{{Kind: "resize", Queue: "images"}}
		s.node.NeverCompleted = []nodestore.NeverCompletedInfo{{Kind: "resize", Queue: "images"}}
	}, store.Silence{}).For(mailViewer{})
	for want, got := range map[string][]Problem{
		"of the kinds resize, send,": judged(fail, store.Silence{}).Problems,
		"of kind resize,":            judged(fail, silence("failing:vm3:send")).Problems,
		"of kind send,":              limited.Problems,
		"vm3 fails":                  judged(fail, silence("failing:vm3")).Silenced,
	} {
		if len(got) != 1 || got[0].Key != "failing:vm3" || !strings.Contains(got[0].Title, want) {
			t.Errorf("got %+v, want %q", got, want)
		}
	}
	if got := fmt.Sprint(limited.Nodes); strings.Contains(got, "resize") {
		t.Errorf("a token for mail sees %s", got)
	}
}

func TestAKindThatPausesEverywhereBlamesNoMachine(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.node = `,"breaker_modes":{"*":"all"},"breakers":[{"kind":"send","queue":"mail","error":"401","open":true}]`
	w.add(5, queue.JobOptions{})
	w.repeat(2, time.Minute, func() {})
	got := fmt.Sprint(w.want("failing:kind:send behind:mail", "The kind send pauses"))
	if strings.Contains(got, "n1") || strings.Contains(got, "workers") {
		t.Errorf("got %s", got)
	}
}

func TestLongJobsThatFillALimitAreNamed(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.node = `,"long_jobs":[{"kind":"send","queue":"mail","jobs":2,"since":"2026-03-01T12:00:00Z","holds_limit":true}]`
	w.limitQueue(queue.Limits{Active: new(2)})
	w.add(5, queue.JobOptions{})
	w.add(1, queue.JobOptions{ID: "last"})
	w.exchange(jobrun.Fetch{Want: 2})
	w.repeat(2, time.Minute, func() {})
	got := fmt.Sprint(w.want("long:n1 behind:mail", "It has 2 long jobs, and the oldest has run for 2 minutes. They fill the limit"), w.waitOf("last"))
	if strings.Count(got, "long jobs on n1 hold all of its places") != 2 || strings.Contains(got, "raise") || strings.Contains(got, "fail") {
		t.Errorf("got %s", got)
	}
}

func TestAFullQueueThatIsPausedShallBeResumed(t *testing.T) {
	q := &Queue{}
	q.Name, q.Capacity, q.Waiting, q.Paused = "imports", 5, 5, true
	if p := (&Snapshot{}).full(q); p.Advice != "kelpie queues resume imports" {
		t.Errorf("got %+v", p)
	}
}

func crashed(b nodestore.BreakerInfo) nodestore.BreakerInfo {
	b.Crashed = true
	return b
}
