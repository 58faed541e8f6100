package conformance

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/queue"
)

const (
	routeStartFlow = "POST /v1/flows"
	routeInputs    = "POST /v1/lease/inputs"
)

// flowJob is a job of a step, as a driver reports it.
type flowJob struct {
	ID, State, Error string
	Result           json.RawMessage
}

func (d *driver) startFlow(steps ...object) string {
	d.site.Helper()
	return d.do("start_flow", object{"steps": steps}).ID
}

// onFlow calls a method of a flow's handle, and checks what it returns.
func (d *driver) onFlow(id, method string, want any) {
	d.site.Helper()
	if a := d.do("flow", object{"id": id, "method": method}); !sameJSON(a.Result, want) {
		d.site.Fatalf("%s of flow %s: %s, want %s", method, id, a, encode(want))
	}
}

func (d *driver) flowJobs(id, step string, failed bool) (jobs []flowJob) {
	d.site.Helper()
	d.site.check(json.Unmarshal(d.do("flow_jobs", object{"id": id, "step": step, "failed": failed}).Result, &jobs))
	return jobs
}

func (d *driver) wantStepResult(id, step string, want any) {
	d.site.Helper()
	if jobs := d.flowJobs(id, step, false); len(jobs) != 1 || !sameJSON(jobs[0].Result, want) {
		d.site.Errorf("step %s has the jobs %.200s, want the result %.200s", step, jobs, encode(want))
	}
}

// numbers returns 0 to n-1, and the payloads of echo jobs that return them.
func numbers(n int) (values []int, payloads []object) {
	for i := range n {
		values, payloads = append(values, i), append(payloads, object{"value": i})
	}
	return values, payloads
}

func TestAFlowPassesPagesOfResultsOn(t *testing.T) {
	testkit.Slow(t)
	each(t, func(s *site) {
		values, payloads := numbers(520)
		c := s.client(nil)
		s.worker(object{"concurrency": 50})
		id := c.startFlow(
			object{"step": "none", "kind": "echo", "payloads": []object{}},
			object{"step": "many", "kind": "echo", "payloads": payloads},
			object{"step": "last", "kind": "collect", "inputs": []string{"many", "none"}},
			object{"step": "alarm", "kind": "echo", "after": []string{"last"}, "when": "failed"},
		)
		c.onFlow(id, "wait", "completed: completed completed completed skipped")
		c.wantStepResult(id, "last", object{"flow": id, "step": "last", "inputs": values})
		if jobs := c.flowJobs(id, "many", false); len(jobs) != 520 || string(jobs[519].Result) != "519" {
			s.Errorf("the batch has %d jobs", len(jobs))
		}
		if n := len(s.proxy.all(routeInputs)); n < 2 {
			s.Errorf("the inputs came in %d pages", n)
		}
	})
}

func TestAHandlerAddsJobsToItsFlow(t *testing.T) {
	testkit.Slow(t)
	each(t, func(s *site) {
		c := s.client(nil)
		s.worker(nil)
		start := func(payload object) string {
			return c.startFlow(
				object{"step": "scan", "kind": "add", "payload": payload, "adds_to": []string{"work"}},
				object{"step": "work", "kind": "echo", "payloads": []object{}, "after": []string{"scan"}},
				object{"step": "last", "kind": "collect", "inputs": []string{"scan", "work"}},
			)
		}
		id := start(object{"step": "work", "values": []any{"a", "b"}, "failures": 1})
		c.onFlow(id, "wait", "completed: completed completed completed")
		c.wantStepResult(id, "last", object{"flow": id, "step": "last", "inputs": []any{2, "a", "b"}})

		id = start(object{"step": "last", "values": []any{secret}})
		c.onFlow(id, "wait", "failed: failed skipped skipped")
		if f := s.wantDead(c.flowJobs(id, "scan", true)[0].ID, 1); !strings.Contains(f.Error, "cannot add a job to step last") {
			s.Errorf("the error is %q", f.Error)
		}
	})
}

func TestFailedJobsOfAFlowAreSkipped(t *testing.T) {
	testkit.Slow(t)
	each(t, func(s *site) {
		c := s.client(nil)
		s.worker(nil)
		id := c.startFlow(
			object{"step": "a", "kind": "fail", "max_attempts": 1, "payloads": []object{{}, {}}},
			object{"step": "b", "kind": "collect", "inputs": []string{"a"}},
		)
		skip := func(command object, want bool) {
			if a := c.do("flow_skip", command); !sameJSON(a.Result, want) {
				s.Errorf("the skip %v: %s", command, a)
			}
		}
		c.onFlow(id, "wait", "failed: failed skipped")
		skip(object{"id": id, "step": "a", "index": 0}, true)
		c.onFlow(id, "wait", "failed: failed skipped")
		skip(object{"id": id, "step": "a"}, true)
		c.onFlow(id, "wait", "completed: completed completed")
		c.wantStepResult(id, "b", object{"flow": id, "step": "b", "inputs": []any{"failed", "failed"}})
		skip(object{"id": id, "step": "a"}, false)
		if a := c.do("flow_jobs", object{"id": id, "step": "a", "failed": false}); strings.Count(strings.ReplaceAll(string(a.Result), " ", ""), `"skipped":true`) != 2 {
			s.Errorf("the jobs are %s", a)
		}
	})
}

func TestAFlowIsRetriedCancelledAndRemoved(t *testing.T) {
	testkit.Slow(t)
	each(t, func(s *site) {
		c := s.client(nil)
		s.worker(nil)
		id := c.startFlow(
			object{"step": "a", "kind": "echo", "payloads": []object{{"value": 1}, {"value": 2}}},
			object{"step": "b", "kind": "fail", "max_attempts": 1, "keep_result": true, "retention_ms": 1000},
			object{"step": "c", "kind": "collect", "inputs": []string{"a", "b"}, "when": "ended"},
		)
		c.onFlow(id, "wait", "failed: completed failed completed")
		c.wantStepResult(id, "c", object{"flow": id, "step": "c", "inputs": []any{1, 2, "failed"}})
		if a, b := c.flowJobs(id, "a", true), c.flowJobs(id, "b", true); len(a) != 0 || len(b) != 1 || !strings.Contains(b[0].Error, "boom") {
			s.Errorf("the failed jobs are %s and %s", a, b)
		}
		if !slices.Contains(c.do("flows", object{"state": "failed"}).IDs, id) || slices.Contains(c.do("flows", object{"state": "running"}).IDs, id) {
			s.Error("the flow is not listed as failed")
		}
		c.onFlow(id, "retry", true)
		c.onFlow(id, "wait", "failed: completed failed completed")
		s.wantEnqueued(5)

		id = c.startFlow(object{"step": "a", "kind": "echo", "delay_ms": 3_600_000})
		c.wantError("TimeoutError", "flow", object{"id": id, "method": "wait", "timeout_ms": 50})
		if a := c.wantError("", "flow", object{"id": id, "method": "remove"}); a.Status != 409 {
			s.Errorf("the removal of a running flow: %s", a)
		}
		c.onFlow(id, "cancel", true)
		if a := c.do("flow", object{"id": id, "method": "wait"}); !strings.HasPrefix(string(a.Result), `"cancelled:`) {
			s.Errorf("the flow is %s", a)
		}
		c.onFlow(id, "cancel", true)
		c.onFlow(id, "retry", false)
		c.onFlow(id, "remove", true)
		c.onFlow(id, "remove", false)
		if a := c.wantError("", "flow", object{"id": id, "method": "get"}); a.Status != 404 {
			s.Errorf("a removed flow: %s", a)
		}
	})
}

func TestRow20ARepeatedStartMakesOneFlow(t *testing.T) {
	testkit.Slow(t)
	each(t, func(s *site) {
		c, step := s.client(nil), object{"step": "a", "kind": "echo"}
		s.proxy.breakNext(1, (*exchange).lose)
		id := c.startFlow(step)
		s.worker(nil)
		c.onFlow(id, "wait", "completed: completed")
		if calls := s.proxy.all(routeStartFlow); len(calls) != 2 || calls[1].status != 409 {
			s.Errorf("the calls are %+v", calls)
		}

		named := object{"id": s.queue, "retention_ms": 7_200_000, "steps": []object{step}}
		c.wantError("BadInput", "start_flow", object{"id": s.queue, "steps": []object{step, {"step": "b", "kind": "echo", "after": []string{"c"}}}})
		c.onFlow(c.do("start_flow", named).ID, "wait", "completed: completed")
		c.wantError("FlowExists", "start_flow", named)

		s.proxy.breakRoute(routeStartFlow, (*exchange).lose)
		id = s.client(object{"retry_ms": 1000}).wantError("OutcomeUnknown", "start_flow", object{"steps": []object{step}}).Key
		s.proxy.heal()
		if a := c.try("start_flow", object{"id": id, "steps": []object{step}}); a.Error != "FlowExists" && a.ID != id {
			s.Errorf("the repeat: %s", a)
		}
		c.onFlow(id, "wait", "completed: completed")
		s.wantEnqueued(3)
	})
}

func TestRow21UnreadableInputsSnoozeTheJob(t *testing.T) {
	testkit.Slow(t)
	each(t, func(s *site) {
		c := s.client(nil)
		s.worker(nil)
		read := func(fault func(*exchange)) (flow, job string) {
			s.proxy.breakRoute(routeInputs, fault)
			flow = c.startFlow(object{"step": "a", "kind": "echo"}, object{"step": "b", "kind": "collect", "inputs": []string{"a"}})
			return flow, c.flowJobs(flow, "b", false)[0].ID
		}
		settled := func(job string) string {
			s.eventually("a lease", func() bool { return len(s.leases(job)) > 0 })
			return s.settlement(s.leases(job)[0]).Outcome
		}
		_, job := read(problem(404, "flow-gone", 0))
		if got := settled(job); got != "dead" {
			s.Errorf("without its flow the job is %s", got)
		}
		jobs := map[string]string{}
		for name, fault := range map[string]func(*exchange){
			"503": problem(503, "unavailable", time.Second), "a cut answer": (*exchange).cut, "HTML": page(200),
			"404": problem(404, "not-found", 0), "no list": func(x *exchange) { x.reply(200, "application/json", "{}") },
		} {
			flow, job := read(fault)
			if jobs[flow] = job; settled(job) != "snoozed" {
				s.Errorf("after %s the job is %s", name, settled(job))
			}
		}
		s.proxy.heal()
		for flow, job := range jobs {
			c.onFlow(flow, "wait", "completed: completed completed")
			c.wantStepResult(flow, "b", object{"flow": flow, "step": "b", "inputs": []any{nil}})
			if r := s.awaitState(job, queue.Completed); r.ErrorCount > 0 {
				s.Errorf("the job has spent attempts: %+v", r.Errors)
			}
		}
	})
}
