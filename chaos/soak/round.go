package soak

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/chaos/history"
	"github.com/kelpiehq/kelpie/queue"
)

// Kelpie keeps something for each queue, kind, group, key and schedule that it has seen, and would leak if it never
// forgot them. So every 4 s a round uses all these features through the HTTP API, under names that contain the
// round's number. It waits until its jobs have ended, and removes only what an operator would have to remove.
// Anything else that stays behind adds up over the rounds, and shows in the readings of usage.go.

// pulledJobs are the jobs for the round's pull worker, each with the state in which it must end. The payload tells
// the worker what to do: see worker.go. In all requests and bodies, # stands for the number of the round.
var pulledJobs = []struct {
	fields string
	ends   queue.State
}{
	{`"payload":"ok","meta":{"key-#":"#"},"priority":7,"await":true,"retention":"1s"`, queue.Completed},
	{`"payload":"ok","id":"id-#"`, queue.Completed},
	{`"payload":"ok","unique":"key-#","delay":"500ms"`, queue.Completed},
	{`"payload":"ok","unique":"timed-#","unique_for":"2s"`, queue.Completed},
	{`"payload":"fail","group":"ordered-#","order":"strict","backoff_base":"100ms"`, queue.Completed},
	{`"payload":"ok","group":"ordered-#","order":"strict"`, queue.Completed},
	{`"payload":"hold","group":"group-#"`, queue.Completed},
	{`"payload":"vanish"`, queue.Completed},
	{`"payload":"wait"`, queue.Completed},
	{`"payload":"die"`, queue.Dead},
}

// A queue remembers its last 1,000 kinds. With five new kinds in each round, that list is full before the end of
// the warm-up, the first part of a soak, in which the judge ignores growth.
var kinds = []string{"kind-#", "kind-#b", "kind-#c", "kind-#d", "kind-#e"}

// changedSchedules returns schedules that change with each round's sync of declared schedules. The audit log keeps
// the last 1,000 entries of syncs, and these changes fill it before the warm-up ends.
func changedSchedules() (list string) {
	for i := range 4 {
		list += fmt.Sprintf(`,{"name":"changed-%d","cron":"0 0 29 2 *","queue":%q,"kind":"program","payload":#,"retention":"1s"}`, i, NodeQueue)
	}
	return list
}

const flowFile = `{"step":"first-#","kind":"kind-#","queue":"queue-#","batch":true}
{"step":"first-#","payload":"ok"}
{"step":"first-#","payload":"ok"}
{"step":"last-#","kind":"program","queue":"` + NodeQueue + `","payload":1,"inputs":["first-#"]}`

// round is one use of the features under new names. After the first error its calls do nothing, so that the steps
// need no error checks.
type round struct {
	*Soak
	ctx    context.Context
	number string
	err    error
}

type job struct {
	path  string
	ends  queue.State
	waits bool // for a signal
}

// round does the n-th round. A queue can be removed only 10 minutes after its jobs have ended, so the round gives
// up on that if the context "running" ends first.
func (s *Soak) round(ctx, running context.Context, n int) error {
	limited, cancel := context.WithTimeout(ctx, roundTimeout)
	defer cancel()
	r := &round{Soak: s, ctx: limited, number: strconv.Itoa(n)}
	r.do("PATCH /v1/queues/queue-#", `{"create":true,"paused":true,"limit":5,"rate":"50/s","capacity":1000,"group_active":2}`)
	r.do("PUT /v1/schedules/round-#", `{"cron":"* * * * * *","queue":"queue-#","kind":"kind-#","payload":"ok","retention":"1s"}`)
	r.do("PUT /v1/apps/soak/schedules", `{"revision":"#","schedules":[{"name":"synced-#","cron":"* * * * * *","queue":"`+NodeQueue+`","kind":"program","retention":"1s"}`+changedSchedules()+`]}`)
	r.do("POST /v1/flows?id=flow-#&retention=1m", flowFile)
	jobs := slices.Concat(r.fill("queue-#"), r.fill(pullQueue), r.fillNodes())
	r.do("PATCH /v1/queues/queue-#", `{"paused":false}`)

	stop, stopped := make(chan struct{}), make(chan error, 1)
	worker := *r
	go func() { stopped <- worker.work(stop) }()
	for _, j := range jobs {
		r.await(j)
	}
	r.await(job{path: "/v1/flows/flow-#", ends: queue.Completed})
	r.look()
	r.do("DELETE /v1/schedules/round-#", "")
	r.awaitLastTicks()
	close(stop)
	if err := errors.Join(r.err, <-stopped); err != nil {
		return err
	}
	r.ctx = ctx
	r.cleanUp(running)
	return r.err
}

func (r *round) named(text string) string { return strings.ReplaceAll(text, "#", r.number) }

func (r *round) call(request, body string, v any) {
	if r.err == nil {
		r.err = r.API.call(r.ctx, r.named(request), r.named(body), v)
	}
}

func (r *round) do(request, body string) { r.call(request, body, nil) }

// enqueue enqueues a job with the given JSON fields, and returns its path in the API.
func (r *round) enqueue(queueName, fields string) string {
	var stored struct{ ID string }
	// The job needs an id or a key, so that a repeated request stores no second job.
	if !strings.Contains(fields, `"id"`) && !strings.Contains(fields, `"unique"`) {
		fields += fmt.Sprintf(`,"id":%q`, rand.Text())
	}
	r.call("POST /v1/queues/"+queueName+"/jobs", "{"+fields+"}", &stored)
	return "/v1/queues/" + queueName + "/jobs/" + stored.ID
}

// fill enqueues the jobs for the round's worker, and returns those that must end. It also sets limits on a group,
// and cancels, removes and reschedules one delayed job each.
func (r *round) fill(queueName string) (jobs []job) {
	const kind = `"kind":"kind-#",`
	for i, j := range pulledJobs {
		jobs = append(jobs, job{r.enqueue(queueName, fmt.Sprintf(`"kind":%q,%s`, kinds[i%len(kinds)], j.fields)), j.ends, strings.Contains(j.fields, `"wait"`)})
	}
	r.do("PATCH /v1/queues/"+queueName+"/groups/group-#", `{"limit":1,"rate":"20/s","weight":2}`)
	later := func() string { return r.enqueue(queueName, kind+`"payload":"ok","delay":"1h","group":"later-#"`) }
	r.do("POST "+later()+"/cancel", "")
	r.do("DELETE "+later(), "")
	moved := later()
	r.do("POST "+moved+"/reschedule", `{"delay":"1s"}`)
	return append(jobs, job{path: moved, ends: queue.Completed})
}

// fillNodes enqueues the jobs that the nodes run themselves.
func (r *round) fillNodes() []job {
	webhook := r.enqueue(NodeQueue, `"kind":"webhook","group":"hook-#","payload":{"url":"http://`+r.receiver.Addr().String()+`/#"}`)
	r.do("DELETE "+r.enqueue(NodeQueue, `"kind":"unknown-#"`)+"?force=true", "")
	if r.err == nil {
		options := queue.JobOptions{Queue: NodeQueue, Group: r.named("program-#"), Unique: r.named("row-#")}
		_, r.err = table.Enqueue(r.ctx, r.db, queue.Request{Kind: "program", Payload: []byte("1"), JobOptions: options})
	}
	return []job{{path: webhook, ends: queue.Completed}}
}

// await waits for the end of a job or a flow. A job that is gone counts as completed if it was meant to complete.
// If the job waits for a signal, await sends it. If the job is meant to die, await retries it once and then removes
// it.
func (r *round) await(j job) {
	if j.waits {
		r.do("POST "+j.path+"/signals/go-#", "")
	}
	for retried := false; r.err == nil; {
		var now struct{ State queue.State }
		switch r.call("GET "+j.path, "", &now); {
		case j.ends == queue.Completed && (now.State == j.ends || hasStatus(r.err, http.StatusNotFound)):
			r.err = nil
			return
		case now.State == queue.Dead && j.ends != queue.Dead:
			r.err = fmt.Errorf("%s is dead", r.named(j.path))
		case now.State == queue.Dead && retried:
			r.do("DELETE "+j.path, "")
			return
		case now.State == queue.Dead:
			retried = true
			r.do("POST "+j.path+"/retry", "")
		case r.err == nil && history.Sleep(r.ctx, 250*time.Millisecond) != nil:
			r.err = fmt.Errorf("%s is still %s: %w", r.named(j.path), now.State, context.Cause(r.ctx))
		}
	}
}

// awaitLastTicks waits until the round's queue is empty. After a failover, several ticks come at once.
func (r *round) awaitLastTicks() {
	for r.err == nil {
		if history.Sleep(r.ctx, time.Second) != nil {
			r.err = fmt.Errorf("%s still has jobs: %w", r.named("queue-#"), context.Cause(r.ctx))
		} else if q, err := r.Space.Queue(r.ctx, r.named("queue-#")); err == nil && q.Waiting+q.Delayed+q.Active == 0 {
			return
		}
	}
}

// look reads the lists and pages that an operator reads, and listens to the stream of events for a second.
func (r *round) look() {
	for _, path := range []string{
		"/v1/queues?sort=trouble", "/v1/queues/queue-#/groups", "/v1/queues/queue-#/history", "/v1/jobs?state=delayed&meta=key-#%3D#",
		"/v1/dead/groups", "/v1/nodes", "/v1/schedules", "/v1/flows", "/v1/audit", "/",
	} {
		r.do("GET "+path, "")
	}
	listening, stop := context.WithTimeout(r.ctx, time.Second)
	defer stop()
	if _, err := r.API.read(listening, r.named("GET /v1/events?what=counts,ended&queues=queue-#"), ""); !errors.Is(err, context.DeadlineExceeded) && !isAway(err) {
		r.err = errors.Join(r.err, err)
	}
}

// cleanUp removes what stays until an operator removes it: the settings of a group, and the round's queue.
func (r *round) cleanUp(running context.Context) {
	r.do("PATCH /v1/queues/"+pullQueue+"/groups/group-#", `{"reset":true}`)
	wait := idsStay
	for tries := 30; r.err == nil && history.Sleep(running, wait) == nil; tries-- {
		r.do("POST /v1/queues/queue-#/waiting/remove", `{"expect":100}`) // the last ticks
		if r.do("DELETE /v1/queues/queue-#", ""); !hasStatus(r.err, http.StatusConflict) || tries == 0 {
			return
		}
		r.err, wait = nil, 20*time.Second
	}
}
