package api

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/internal/basics/access"
	"github.com/kelpiehq/kelpie/internal/features/scheduler"
	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/ops/admin"
	"github.com/kelpiehq/kelpie/internal/ops/input"
	"github.com/kelpiehq/kelpie/internal/ops/view"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/queue"
)

// These routes manage single schedules: read, set, remove, pause, and run one now or for a missed tick. The name of
// a schedule is global, but its jobs go to a queue. So each handler checks that the caller may use that queue, and
// mostly treats any other schedule as missing. sync.go sets all schedules of an app at once.

type scheduleList struct {
	Schedules  []view.Schedule `json:"schedules"`
	NotInForce []string        `json:"not_in_force,omitempty" doc:"One text for each schedule that a live node declares and that is not in this list."`
	Error      string          `json:"error,omitempty" doc:"Names the queues whose schedules cannot be read."`
}

type scheduleState struct {
	Name  string `json:"name"`
	State string `json:"state" enum:"active,paused"`

	Schedules []string `json:"schedules,omitempty" doc:"With all_hosts: the schedules of the entry."`
}

type newSchedule struct {
	Cron          string              `json:"cron" maxLength:"10000" doc:"When to run, such as 30 2 * * * or @every 15s."`
	Zone          string              `json:"zone,omitempty" maxLength:"10000" doc:"Such as Europe/Berlin. Default UTC."`
	Missed        queue.MissedPolicy  `json:"missed,omitempty" enum:"once,skip,all" doc:"For ticks that are over 10s late. Default once."`
	Overlap       queue.OverlapPolicy `json:"overlap,omitempty" enum:"allow,skip,replace" doc:"While the previous job has not ended. Default allow."`
	Expect        string              `json:"expect,omitempty" maxLength:"100" doc:"How long after its tick a run must have completed, such as 2h, or the schedule is late. Or auto, or off."`
	Kind          string              `json:"kind"`
	Queue         string              `json:"queue,omitempty" doc:"Default: default."`
	Payload       json.RawMessage     `json:"payload,omitempty" doc:"Up to 64 KiB. Its bytes are kept."`
	PayloadBase64 []byte              `json:"payload_base64,omitempty" doc:"A payload that is not JSON."`
}

func (newSchedule) options() []input.Option { return input.OptionsIn(input.InSchedule) }

var (
	tickParam = param{
		in: "query", name: "tick", check: checkTick,
		doc: "Run again for this past tick, such as 2027-01-04T01:00:00Z. With only the role retry it must be that of a listed run.",
	}
	allHostsParam = param{
		in: "query", name: "all_hosts", values: []string{"true", "false"},
		doc: "true takes the name as that of a crontab entry, and acts on each of its hosts that the token may use.",
	}
)

func checkTick(s string) error {
	if _, err := time.Parse(time.RFC3339, s); err != nil {
		return errors.New("must be a time such as 2027-01-04T01:00:00Z (in a URL, + is %2B)")
	}
	return nil
}

func scheduleRoutes() []route {
	const one = " /v1/schedules/{name}"
	read, operate := needs(access.Read), needs(access.Operate)
	return []route{{
		pattern: "GET /v1/schedules", id: "listSchedules", summary: "List schedules",
		roles: read, answers: answers{200: scheduleList{}}, serve: listSchedules,
	}, {
		pattern: "GET" + one, id: "getSchedule", summary: "Read a schedule with its last runs", doc: "Its payload needs the role payload.",
		roles: read, answers: answers{200: view.ScheduleDetail{}}, serve: withSchedule(showSchedule),
	}, {
		pattern: "PUT" + one, id: "setSchedule", summary: "Create or replace a schedule", doc: "A repeat changes nothing. A paused schedule stays paused.",
		body: newSchedule{}, example: `{"cron":"30 2 * * *","zone":"Europe/Berlin","queue":"mail","kind":"digest"}`,
		roles: operate, answers: answers{200: view.ScheduleDetail{}}, serve: setSchedule,
	}, {
		pattern: "DELETE" + one, id: "removeSchedule", summary: "Remove a schedule", doc: "Its jobs stay.",
		roles: operate, answers: answers{204: nil}, serve: withSchedule(removeSchedule),
	}, {
		pattern: "POST" + one + "/run", id: "runSchedule", summary: "Start the job of a schedule now",
		doc:   "It obeys overlap. 200: the Idempotency-Key belongs to the job with this id.",
		roles: needs(access.Operate, access.Retry), params: []param{keyParam, tickParam}, answers: answers{200: enqueued{}, 201: enqueued{}}, serve: withSchedule(runSchedule),
	}, {
		pattern: "POST" + one + "/run-missed", id: "runMissedTicks", summary: "Run the missed ticks of a schedule in order",
		doc: "One call runs up to 100 ticks. A repeat runs no tick twice.",
		params: []param{
			{in: "query", name: "tick", doc: "The first tick to run. Default: the oldest missed tick.", check: checkTick},
			{in: "query", name: "until", doc: "The last tick to run. Default: the latest missed tick.", check: checkTick},
		},
		roles: operate, answers: answers{200: view.CatchUp{}}, serve: withSchedule(runMissedTicks),
	}, {
		pattern: "POST" + one + "/pause", id: "pauseSchedule", summary: "Pause a schedule", params: []param{allHostsParam},
		roles: operate, answers: answers{200: scheduleState{}}, serve: switchSchedule("paused", admin.Operator.PauseSchedule),
	}, {
		pattern: "POST" + one + "/resume", id: "resumeSchedule", summary: "Resume a schedule", params: []param{allHostsParam},
		roles: operate, answers: answers{200: scheduleState{}}, serve: switchSchedule("active", admin.Operator.ResumeSchedule),
	}, syncRoute(), reportRoute()}
}

func listSchedules(c *call) error {
	all, err := c.client.Schedules(c.ctx)
	listErr := err
	err = store.OnlyAway(err, c.caller.MayUse)
	away := store.AwayQueues(err)
	if err != nil && away == nil {
		return err
	}
	problems, err := new(scheduler.Checker).Check(c.ctx, c.client, all, listErr)
	if err != nil {
		return err
	}
	all = slices.DeleteFunc(all, func(s queue.ScheduleInfo) bool { return c.hidden(s.Job.Queue) })
	list := scheduleList{Error: store.AwayText(away)}
	list.Schedules = view.Map(all, func(s queue.ScheduleInfo) view.Schedule {
		if !c.caller.Has(access.Payload) {
			s.Job.Payload = nil
		}
		return view.ScheduleOf(s, scheduler.Of(problems, s).Text())
	})
	for _, p := range problems {
		if !p.Stored && !c.hidden(p.Queue) {
			list.NotInForce = append(list.NotInForce, p.Text())
		}
	}
	return c.reply(http.StatusOK, list)
}

// withSchedule wraps a handler that needs the schedule which the path names. A schedule in a queue that the caller
// may not use gets the same answer as a missing schedule.
func withSchedule(serve func(*call, queue.ScheduleInfo) error) func(*call) error {
	return func(c *call) error {
		name := c.r.PathValue("name")
		s, err := c.client.Schedule(c.ctx, name)
		if errors.Is(err, queue.ErrNoSchedule) || err == nil && c.hidden(s.Job.Queue) || slices.ContainsFunc(store.AwayQueues(err), c.hidden) {
			return notFound.errorf("no such schedule: %s; /v1/schedules lists them", name)
		} else if err != nil {
			return problemOf(err, false)
		}
		return serve(c, s)
	}
}

func showSchedule(c *call, s queue.ScheduleInfo) error {
	problem := ""
	if c.caller.Has(access.Read) {
		problem = scheduler.CheckOne(c.ctx, c.client, s).Text()
	} else {
		s.Runs = nil
	}
	if !c.caller.Has(access.Payload) {
		s.Job.Payload, s.Job.Meta = nil, queue.Meta{}
	}
	return c.reply(http.StatusOK, view.ScheduleDetailOf(s, problem))
}

// optionValue returns the value of an option in the body of a schedule, or nil. As in
// encoding/json, the case of a name does not matter, and its last value other than null counts.
// An empty string is the default.
func optionValue(body []byte, name string) (value []byte) {
	for key, raw := range input.Fields(body) {
		if strings.EqualFold(key, name) && string(raw) != "null" {
			value = raw
		}
	}
	if string(value) == `""` {
		return nil
	}
	return value
}

// schedule builds and checks the schedule that a request describes. in holds the decoded fields of the request. The
// options of the job are not among them, and are read from the raw body.
func (in newSchedule) schedule(name string, body []byte) (queue.Schedule, error) {
	var all faults
	s := queue.Schedule{Name: name, Cron: in.Cron, Zone: in.Zone, Missed: in.Missed, Overlap: in.Overlap}
	s.Expect = parseField(&all, "expect", in.Expect, input.Expect)
	s.Job.Kind, s.Job.Queue, s.Job.Payload = in.Kind, cmp.Or(in.Queue, queue.DefaultQueue), in.Payload
	for _, o := range in.options() {
		if raw := optionValue(body, o.Name); raw != nil {
			if err := o.SetJSON(&s.Job.JobOptions, raw); err != nil {
				all.add("body."+o.Name, "%s %s: %v", o.Name, jobdata.Shorten(string(raw), 120), err)
			}
		}
	}
	if in.PayloadBase64 != nil {
		if s.Job.Payload = in.PayloadBase64; in.Payload != nil && string(in.Payload) != "null" {
			all.add("body.payload_base64", "payload and payload_base64: give one of them")
		}
	}
	all.check("body", "kind", in.Kind, named("kind")(in.Kind))
	all.check("body", "queue", in.Queue, named("queue")(s.Job.Queue))
	if _, err := (queue.Schedule{Cron: "@daily", Zone: in.Zone}).Next(time.Now(), 1); err != nil {
		all.add("body.zone", "%v", err)
	} else if _, err := s.Next(time.Now(), 1); err != nil {
		all.add("body.cron", "%v", err)
	}
	if err := input.PrepareWebhook(&s.Job); err != nil { // it would fail at every tick
		all.add("body.payload", "%v", err)
	}
	return s, all.err()
}

func setSchedule(c *call) error {
	body, err := c.readJSON()
	if err != nil {
		return err
	}
	var in newSchedule
	if err := c.unmarshal(body, &in); err != nil {
		return err
	}
	s, err := in.schedule(c.r.PathValue("name"), body)
	if err := cmp.Or(err, c.mayUse(s.Job.Queue)); err != nil {
		return err
	}
	switch old, err := c.client.Schedule(c.ctx, s.Name); {
	case errors.Is(err, queue.ErrNoSchedule):
	case err != nil:
		return problemOf(err, false)
	case c.hidden(old.Job.Queue):
		return forbidden.errorf("a schedule with this name belongs to a queue that token %s may not use", c.caller.Name)
	}
	if err := c.operator().SetSchedule(c.ctx, s); err != nil {
		return err
	}
	return withSchedule(showSchedule)(c)
}

func removeSchedule(c *call, s queue.ScheduleInfo) error {
	if err := c.operator().RemoveSchedule(c.ctx, s.Schedule); err != nil {
		return err
	}
	return c.send(http.StatusNoContent, mediaJSON, nil)
}

func runSchedule(c *call, s queue.ScheduleInfo) error {
	what := "schedule " + s.Name
	tick, _ := time.Parse(time.RFC3339, c.query.Get("tick")) // it was checked
	if !tick.IsZero() {
		what += fmt.Sprint(" at ", tick.Unix())
	}
	if !c.caller.Has(access.Operate) && !admin.IsNowOrListed(s, tick) {
		return forbidden.errorf("%s lacks the role operate, which it needs for a tick that is not among the listed runs", c.caller.Label())
	}
	o := outcome{queue: s.Job.Queue, kind: s.Job.Kind, keyed: c.keyed(&s.Job, what)}
	id, err := c.operator().RunSchedule(c.ctx, s.Schedule, tick, o.keyed)
	switch o.set(queue.Result{ID: id, Err: err}); {
	case o.err == nil:
	case id != "" && o.keyed == nil && queue.IsUnknown(err):
		p := outcomeUnknown.errorf("%v. A repeat starts another job, so look for job %s in the runs of the schedule first.", err, id)
		p.ID = id
		return p
	default:
		return err
	}
	return c.replyStored(o, "")
}

func runMissedTicks(c *call, s queue.ScheduleInfo) error {
	var within scheduler.TickRange
	within.First, _ = time.Parse(time.RFC3339, c.query.Get("tick")) // both were checked
	within.Last, _ = time.Parse(time.RFC3339, c.query.Get("until"))
	done, err := c.operator().RunMissedTicks(c.ctx, s.Name, within)
	if err != nil {
		return err
	}
	return c.reply(http.StatusOK, view.CatchUp{Runs: view.Map(done.Runs, view.ScheduleRunOf), Left: done.Left})
}

func switchSchedule(state string, change func(admin.Operator, context.Context, queue.Schedule) error) func(*call) error {
	switchOne := withSchedule(func(c *call, s queue.ScheduleInfo) error {
		if err := change(c.operator(), c.ctx, s.Schedule); err != nil {
			return err
		}
		return c.reply(http.StatusOK, scheduleState{Name: s.Name, State: state})
	})
	return func(c *call) error {
		if c.query.Get("all_hosts") != "true" {
			return switchOne(c)
		}
		entry := c.r.PathValue("name")
		done, err := c.operator().SetEntryPaused(c.ctx, entry, state == "paused", c.caller.MayUse)
		if errors.Is(err, queue.ErrNoSchedule) {
			return notFound.errorf("no host has the crontab entry %s; /v1/schedules lists the entries as kind", entry)
		} else if err != nil {
			return err
		}
		return c.reply(http.StatusOK, scheduleState{entry, state, view.Map(done, func(s queue.Schedule) string { return s.Name })})
	}
}
