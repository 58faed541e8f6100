package check

import (
	"strings"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/chaos/history"
)

// member enqueues a job in the group "g", and returns its call.
func (w *world) member(id, order string) *history.Op {
	w.h.Run.Settings.Work.Grouped = 1000
	w.enqueue(id, 0)
	op := &w.h.Ops[len(w.h.Ops)-2]
	op.Group, op.Order = "g", order
	return op
}

// configure sets limit, rate, weight and pause of the group "g".
func (w *world) configure(values string) {
	w.step("q", "configure", "c", history.Move{What: history.Configure, ID: "g", Key: values})
}

// play does the steps of a text with the waiting jobs x and y. A step is a duration, values for
// the group or the queue, or a verb with a job.
func (w *world) play(steps string) {
	for _, step := range strings.Fields(steps) {
		d, err := time.ParseDuration(step)
		switch verb, arg, _ := strings.Cut(step, ":"); {
		case err == nil:
			w.pass(d)
		case verb == "group":
			w.configure(arg)
		case verb == "queue":
			w.step("q", "configure", "c", history.Move{What: history.Rates, Key: arg})
		case verb == "resume":
			w.step("q", "configure", "c", history.Move{What: history.Configure, ID: "g", Key: "-,-,-,-", Verb: "R"})
		case verb == "start":
			w.claim(arg, "n2-b")
		case verb == "run":
			w.complete(arg)
		case verb == "holds":
			w.h.Marks[len(w.h.Marks)-1].Hold = time.Second
		case verb == "held":
			w.step("q", "exchange", "n1-a", history.Move{What: history.HoldGroup, ID: "x", Key: "g", Until: w.ms() + 1000})
		case verb == "logged":
			w.last().Moves = append(w.last().Moves, history.Move{What: history.InGroup, ID: "x", Key: arg})
		case verb == "promote":
			w.promote(arg)
		case verb == "kill":
			w.die("n2-b")
		default:
			w.finish(arg, verb)
		}
	}
}

func judgeGroup(order, steps string) *Verdict {
	w := newWorld()
	w.member("x", order)
	w.member("y", order)
	w.play(steps)
	return Judge(w.history())
}

func TestRulesOfGroups(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ order, steps, want string }{
		"a limit is kept":                 {"", "group:1,-,-,- run:x run:y", ""},
		"a limit is exceeded":             {"", "group:1,-,-,- start:x run:y C:x", "with a limit of 1"},
		"the default limit is exceeded":   {"", "queue:0,1,0 start:x run:y C:x", "with a limit of 1"},
		"a group has no limit of its own": {"", "queue:0,1,0 group:0,-,-,- start:x run:y C:x", ""},
		"a rate is kept":                  {"", "group:-,1/1000/1,-,- run:x 1s run:y", ""},
		"a rate is exceeded":              {"", "group:-,1/1000/1,-,- run:x 990ms run:y", "before a token"},
		"the default rate is exceeded":    {"", "queue:0,0,1/1000/1 run:x run:y", "before a token"},
		"the queue's rate is exceeded":    {"", "queue:1/1000/1,0,0 run:x run:y", "before a token"},
		"a burst is used":                 {"", "group:-,1/1000/2,-,- run:x run:y", ""},
		"a rate is raised":                {"", "group:-,1/1000/1,-,- run:x group:-,9/1000/1,-,- 200ms run:y", ""},
		"a hold is obeyed":                {"", "start:x holds C:x 1s run:y", ""},
		"a handler's hold is ignored":     {"", "start:x holds C:x 990ms run:y", "before the end of a hold"},
		"a stored hold is ignored":        {"", "run:x held run:y", "before the end of a hold"},
		"a resume ends hold and pause":    {"", "run:x held group:-,-,-,1 resume run:y", ""},
		"a job runs in its group":         {"", "start:x logged:g C:x run:y", ""},
		"a job runs in another group":     {"", "start:x logged:h C:x run:y", "claimed in group h"},
		"a retry is awaited":              {"strict", "start:x R:x 1s promote:x run:x run:y", ""},
		"a retry is overtaken":            {"skip-dead", "start:x R:x run:y 1s promote:x run:x", "the head x was delayed"},
		"a retry without an order":        {"", "start:x R:x run:y 1s promote:x run:x", ""},
		"two ordered jobs run at once":    {"strict", "start:x run:y C:x", "the head x was active"},
		"a crash is overtaken":            {"strict", "start:x kill run:y run:x", "the head x was waiting"},
		"a dead head is skipped":          {"skip-dead", "start:x D:x run:y", ""},
		"a dead head does not block":      {"strict", "start:x D:x run:y", "the head x was dead"},
	} {
		why := strings.Join(judgeGroup(c.order, c.steps).Why, "; ")
		if !strings.Contains(why, c.want) || c.want == "" && why != "" {
			t.Errorf("%s: the judge says %q, want %q", name, why, c.want)
		}
	}
}

func TestAnOrderedJobWaitsForActiveJobsAndForPriority(t *testing.T) {
	t.Parallel()
	for steps, want := range map[string]string{
		"run:y run:x": "", "run:x run:y": "before y", "start:y run:x C:y": "as the head, beside 1 active",
	} {
		w := newWorld()
		w.member("x", "strict")
		w.member("y", "").Priority = 1
		w.play(steps)
		if why := strings.Join(Judge(w.history()).Why, "; "); !strings.Contains(why, want) || want == "" && why != "" {
			t.Errorf("%s: the judge says %q, want %q", steps, why, want)
		}
	}
}

func TestWaitsOfGroupsAreMeasured(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		steps          string
		idle, recovery int // in tenths of a second
	}{
		"nothing holds a job back": {"run:x 5s run:y", 50, 0},
		"a start leaves a slot":    {"group:2,-,-,- 1s start:x 1s run:y C:x", 20, 0},
		"a limit":                  {"group:1,-,-,- start:x 5s C:x run:y", 0, 0},
		"a pause":                  {"run:x group:-,-,-,1 5s resume 1s run:y", 10, 0},
		"a rate":                   {"group:-,1/2000/1,-,- run:x 5050ms run:y", 30, 0},
		"a rate that is removed":   {"group:-,1/9000/1,-,- run:x 5s resume run:y", 0, 0},
		"a hold":                   {"run:x held 3050ms run:y", 20, 0},
		"a slot returns at once":   {"group:1,-,-,- start:x kill run:x run:y", 0, 22},
		"a slot returns late":      {"group:1,-,-,- start:x kill 2s run:x run:y", 20, 42},
	} {
		m := judgeGroup("", c.steps).Measures
		if idle, recovery := int(m[GroupIdle]+20)/100, int(m[GroupRecovery]+20)/100; idle != c.idle || recovery != c.recovery {
			t.Errorf("%s: idle for %v ms, recovery in %v ms, want %d00 and %d00", name, m[GroupIdle], m[GroupRecovery], c.idle, c.recovery)
		}
	}
}

func TestKeysOfGroupsMustBeGone(t *testing.T) {
	t.Parallel()
	h := newWorld().history()
	h.Final.Queues["q"] = history.QueueFinal{GroupKeys: []string{"timers"}}
	if got := ruled(t, Judge(h), groups); got.Verdict != Fail {
		t.Errorf("with a key left the rule is %s", got.Verdict)
	}
}
