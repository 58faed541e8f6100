package api

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strings"

	"github.com/kelpiehq/kelpie/internal/basics/access"
	"github.com/kelpiehq/kelpie/internal/features/queuecontrol"
	"github.com/kelpiehq/kelpie/internal/features/scheduler"
	"github.com/kelpiehq/kelpie/internal/ops/view"
	"github.com/kelpiehq/kelpie/internal/rules/cron"
	"github.com/kelpiehq/kelpie/internal/store/schedulestore"
)

// An app that defines its schedules in code sends all of them with each deploy. This route makes the stored
// schedules of the app match that list in one step, and removes those that the code no longer contains. During a
// rollout, old and new processes both send their lists. So each list carries a revision, and a lower revision
// changes nothing.

type appSchedules struct {
	Revision  string          `json:"revision" doc:"Rises with each deploy, such as 42 or v1.10.0. Numbers in it compare by value."`
	Schedules []namedSchedule `json:"schedules" maxItems:"1000" doc:"All schedules of the app."`
	DryRun    bool            `json:"dry_run,omitempty" doc:"Only say what would change."`
	Force     bool            `json:"force,omitempty" doc:"Apply it whatever revision is in force."`

	RemoveOnly []string `json:"remove_only,omitempty" maxItems:"10000" doc:"Of the app's other schedules, remove only these. Default: all."`
}

type namedSchedule struct {
	Name string `json:"name"`
	newSchedule
}

type scheduleSync struct {
	App       string   `json:"app"`
	Revision  string   `json:"revision" doc:"The one in force after the sync."`
	Outdated  bool     `json:"outdated" doc:"A higher revision is in force, so nothing was changed."`
	Added     []string `json:"added"`
	Changed   []string `json:"changed"`
	Removed   []string `json:"removed"`
	Unchanged []string `json:"unchanged"`
	Paused    []string `json:"paused" doc:"The schedules of the request that an operator has paused."`
	Warnings  []string `json:"warnings" doc:"Sentences for people."`

	InForce []timesInForce `json:"in_force,omitempty" doc:"Only in a dry run: the present times and options of the schedules in changed."`
}

// timesInForce describes the stored version of a schedule in the answer to a dry run. With it, a caller without the
// role read can still show how its own version differs.
type timesInForce struct {
	Name      string `json:"name"`
	Cron      string `json:"cron"`
	Zone      string `json:"zone"`
	Overlap   string `json:"overlap"`
	Expect    string `json:"expect,omitempty"`
	ExpiresMS int64  `json:"expires_ms"`
	TimeoutMS int64  `json:"timeout_ms"`
}

func timesOf(d schedulestore.ScheduleDefinition) timesInForce {
	h := d.JobHeader()
	return timesInForce{d.Name, d.Cron, d.Zone, d.Overlap, view.FormatExpect(h.Expect), h.Expires.Milliseconds(), h.Timeout.Milliseconds()}
}

func syncRoute() route {
	return route{
		pattern: "PUT /v1/apps/{app}/schedules", id: "syncSchedules", summary: "Set all schedules of an app",
		doc: "Removes its other schedules in the same step. An unchanged schedule keeps its ticks, and a paused one stays paused. " +
			"A lower revision changes nothing. 409: a name has another owner, or this revision is in force with other schedules.",
		body: appSchedules{}, example: `{"revision":"42","schedules":[{"name":"digest","cron":"30 2 * * *","queue":"mail","kind":"digest"}]}`,
		roles: needs(access.Operate), answers: answers{200: scheduleSync{}}, serve: syncSchedules,
	}
}

func syncSchedules(c *call) error {
	s, err := c.readSync()
	if err != nil {
		return err
	}
	for _, d := range s.Schedules {
		if err := c.mayUse(d.Queue); err != nil {
			return err
		}
	}
	s.Check = func(r schedulestore.ScheduleRecord) error {
		if c.hidden(r.Queue) {
			return forbidden.errorf("a schedule of this app, or with one of these names, belongs to a queue that token %s may not use", c.caller.Name)
		}
		return nil
	}
	done, err := c.operator().SyncSchedules(c.ctx, s)
	if err != nil {
		return err
	}
	names := func(all []schedulestore.ScheduleDefinition) []string {
		return view.Map(all, func(d schedulestore.ScheduleDefinition) string { return d.Name })
	}
	var inForce []timesInForce
	if s.DryRun {
		inForce = view.Map(done.Previous, timesOf)
	}
	return c.reply(http.StatusOK, scheduleSync{
		App: s.App, Revision: done.Revision, Outdated: done.Outdated, Added: names(done.Added), Changed: names(done.Changed),
		Removed: names(done.Removed), Unchanged: names(done.Unchanged), Paused: names(done.Paused), Warnings: syncWarnings(s, done), InForce: inForce,
	})
}

func syncWarnings(s scheduler.Sync, done scheduler.Synced) []string {
	if done.Outdated {
		return []string{fmt.Sprintf("the schedules of app %s are not changed: revision %s is in force, which is higher than %s; to roll back, use a higher revision or force",
			s.App, done.Revision, s.Revision)}
	}
	all := []string{}
	for _, d := range s.Schedules {
		if warning := cron.Warning(d.Cron); warning != "" {
			all = append(all, "schedule "+d.Name+": "+warning)
		}
	}
	return all
}

// readSync reads and checks the body. Each fault names the schedule that it belongs to.
func (c *call) readSync() (s scheduler.Sync, err error) {
	body, err := c.readJSON()
	if err != nil {
		return s, err
	}
	var in appSchedules
	if err := c.unmarshal(body, &in); err != nil {
		return s, withScheduleNames(body, err)
	}
	var raw struct{ Schedules []json.RawMessage }
	_ = json.Unmarshal(body, &raw) // it has just been read
	s = scheduler.Sync{App: c.r.PathValue("app"), Revision: in.Revision, DryRun: in.DryRun, Force: in.Force, RemoveOnly: in.RemoveOnly}
	var all faults
	all.check("body", "revision", in.Revision, scheduler.CheckRevision(in.Revision))
	seen := map[string]bool{}
	for i, one := range in.Schedules {
		at := fmt.Sprintf("body.schedules[%d]", i)
		var d schedulestore.ScheduleDefinition
		schedule, err := one.schedule(one.Name, raw.Schedules[i])
		if p, ok := errors.AsType[*problem](err); ok {
			for _, f := range p.Errors {
				all.add(at+strings.TrimPrefix(f.Location, "body"), "schedule %.100s: %s", one.Name, f.Message)
			}
		} else if d, err = queuecontrol.Private.Definition(schedule); err != nil {
			all.add(at, "%v", err)
		} else if seen[d.Name] {
			all.add(at+".name", "schedule %s: is named twice", d.Name)
		}
		s.Schedules, seen[d.Name] = append(s.Schedules, d), true
	}
	return s, all.err()
}

// withScheduleNames adds the names of schedules to the faults that have only their index.
func withScheduleNames(body []byte, err error) error {
	p, ok := errors.AsType[*problem](err)
	if !ok || p.Errors == nil {
		return err
	}
	var in struct{ Schedules []struct{ Name string } }
	_ = json.Unmarshal(body, &in) // it reads what it can
	for n, f := range p.Errors {
		var i int
		if _, err := fmt.Sscanf(f.Location, "body.schedules[%d]", &i); err == nil && i >= 0 && i < len(in.Schedules) && in.Schedules[i].Name != "" {
			p.Errors[n].Message = fmt.Sprintf("schedule %.100s: %s", in.Schedules[i].Name, f.Message)
		}
	}
	return p.Errors.err()
}
