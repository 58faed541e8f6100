package api

import (
	"context"
	"errors"
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"time"

	"github.com/kelpiehq/kelpie/internal/access"
	"github.com/kelpiehq/kelpie/internal/admin"
	"github.com/kelpiehq/kelpie/internal/input"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/view"
	"github.com/kelpiehq/kelpie/queue"
)

const queuesPerPage = 100

type queueList struct {
	Queues []view.Queue `json:"queues"`
	Next   *string      `json:"next" doc:"The cursor of the next page; null at the end."`
	Error  string       `json:"error,omitempty" doc:"Names the queues that cannot be read."`
}

type queueChange struct {
	Paused *bool `json:"paused,omitempty" doc:"Nodes start no jobs of a paused queue."`
	Limit  *int  `json:"limit,omitempty" minimum:"0" maximum:"1000000000" doc:"Of active jobs over all nodes; 0 is none."`

	Rate        *string `json:"rate,omitempty" doc:"How many attempts may start over all nodes, such as 50/s or 100/m,burst=20; 0 is none."`
	GroupActive *int    `json:"group_active,omitempty" minimum:"0" maximum:"1000000000" doc:"The default limit of active jobs of each group; 0 is none."`
	GroupRate   *string `json:"group_rate,omitempty" doc:"The default rate of each group; 0 is none."`
}

type queueSettings struct {
	Queue  string `json:"queue"`
	Paused bool   `json:"paused"`
	Limit  int64  `json:"limit"`
	Active int64  `json:"active"`
	view.Rates
}

func queueRoutes() []route {
	return []route{{
		pattern: "GET /v1/queues", id: "listQueues", summary: "List queues, 100 at a time",
		params: []param{cursorParam, {
			in: "query", name: "sort", values: []string{"name", "trouble"},
			doc: "name (default), or trouble: first queues with jobs that no node serves, then paused ones, late ones, and those with dead jobs.",
		}},
		roles: needs(access.Read), answers: answers{200: queueList{}}, serve: listQueues,
	}, {
		pattern: "GET /v1/queues/{queue}", id: "getQueue", summary: "Read a queue",
		roles: needs(access.Read), answers: answers{200: view.Queue{}}, serve: getQueue,
	}, {
		pattern: "PATCH /v1/queues/{queue}", id: "changeQueue", summary: "Pause, resume or limit a queue",
		roles: needs(access.Operate), body: queueChange{}, example: `{"paused":true}`, answers: answers{200: queueSettings{}}, serve: changeQueue,
	}, {
		pattern: "DELETE /v1/queues/{queue}", id: "removeQueue", summary: "Remove an empty queue that no node serves",
		roles: needs(access.Operate), answers: answers{204: nil}, serve: removeQueue,
	}}
}

// queueNames returns the queues of the parameter queues, or all queues of the caller.
func (c *call) queueNames() ([]string, error) {
	names := slices.Compact(slices.Sorted(slices.Values(c.list("queues"))))
	if i := slices.IndexFunc(names, c.hidden); i >= 0 {
		return nil, c.mayUse(names[i])
	} else if len(names) > 0 {
		return names, nil
	}
	names, err := c.client.QueueNames(c.ctx)
	return slices.DeleteFunc(names, c.hidden), err
}

// partly turns the error of a read that skipped broken or away queues into a text.
func partly(err error) (string, error) {
	if errors.Is(err, queue.ErrWrongType) || store.AwayQueues(err) != nil {
		return err.Error(), nil
	}
	return "", err
}

var queueCursor = regexp.MustCompile(`^(\d-.+)?$`)

func badCursor(cursor string) error {
	return badField("query.cursor", "cursor %.40q: must be the field next of the previous page", cursor)
}

// listQueues sorts by keys of the form RANK-NAME. The cursor is the last key of a page.
func listQueues(c *call) error {
	cursor := c.query.Get("cursor")
	if !queueCursor.MatchString(cursor) {
		return badCursor(cursor)
	}
	names, err := c.queueNames()
	var ranks map[string]int
	if err == nil && c.query.Get("sort") == "trouble" {
		ranks, err = c.rankByTrouble(names)
	}
	if err != nil {
		return err
	}
	keys := view.Map(names, func(name string) string { return strconv.Itoa(ranks[name]) + "-" + name })
	keys = slices.DeleteFunc(keys, func(key string) bool { return key <= cursor })
	var out queueList
	if slices.Sort(keys); len(keys) > queuesPerPage {
		keys, out.Next = keys[:queuesPerPage], &keys[queuesPerPage-1]
	}
	infos, err := c.client.Store().Describe(c.ctx, view.Map(keys, func(key string) string { return key[2:] })...)
	if out.Error, err = partly(err); err != nil {
		return err
	}
	facts, _, err := view.ReadQueueFacts(c.ctx, c.client, infos, false)
	if err != nil {
		return err
	}
	out.Queues = view.Map(facts, view.QueueOf)
	return c.reply(http.StatusOK, out)
}

// rankByTrouble gives the lowest rank to the queues that need an operator most.
func (c *call) rankByTrouble(names []string) (map[string]int, error) {
	all, err := readCounts(c.ctx, c.client, names)
	ranks := map[string]int{}
	for _, q := range all {
		unserved := q.Waiting > 0 && q.Nodes == 0 || len(q.UnservedKinds) > 0
		ranks[q.Queue] = slices.Index([]bool{unserved, q.Paused, q.OldestWaitingMS > time.Minute.Milliseconds(), q.Dead > 0, true}, true)
	}
	return ranks, err
}

// readCounts describes queues without their memory, which takes Redis long. It skips broken ones.
func readCounts(ctx context.Context, c *queue.Client, names []string) ([]view.Queue, error) {
	infos, err := c.Store().Describe(ctx, names...)
	if _, err = partly(err); err != nil {
		return nil, err
	}
	nodes, err := c.Nodes(ctx)
	served := queue.ServedBy(nodes)
	return view.Map(infos, func(q queue.QueueInfo) view.Queue {
		return view.QueueOf(view.QueueFacts{QueueInfo: q, Nodes: served.NodesOf(q.Name), Unserved: served.UnservedKinds(q.Name)})
	}), err
}

func getQueue(c *call) error {
	q, err := c.client.Queue(c.ctx, c.queue())
	if err != nil {
		return err
	}
	facts, _, err := view.ReadQueueFacts(c.ctx, c.client, []queue.QueueInfo{q}, false)
	if err != nil {
		return err
	}
	workers, err := c.client.Store().Workers(c.ctx, q.Name)
	if err != nil {
		return err
	}
	out := view.QueueOf(facts[0])
	out.Workers = view.Map(workers, view.WorkerOf)
	return c.reply(http.StatusOK, out)
}

// parseRate reads an optional rate of the body, and adds its fault. It refuses an empty text, which
// would remove the limit.
func parseRate(f *faults, name string, text *string) *queue.Rate {
	if text == nil {
		return nil
	}
	r, err := input.Rate(*text)
	f.check("body", name, *text, err)
	return &r
}

// limitQueue checks all limits of a change, and then stores them.
func (c *call) limitQueue(in queueChange) error {
	var all faults
	rate := parseRate(&all, "rate", in.Rate)
	defaults := queue.GroupLimit{Active: in.GroupActive, Rate: parseRate(&all, "group_rate", in.GroupRate)}
	err := all.err()
	for _, l := range []admin.QueueLimits{{Active: in.Limit}, {Rate: rate}, {Groups: defaults}} { // each has its own entry in the audit log
		if err == nil {
			err = c.operator().LimitQueue(c.ctx, c.queue(), l)
		}
	}
	return err
}

func changeQueue(c *call) error {
	var in queueChange
	err := c.decode(&in)
	if err == nil { // before a resume, which starts jobs
		err = c.limitQueue(in)
	}
	switch {
	case err != nil:
	case in == queueChange{}:
		err = badField("body", "give paused, limit, rate, group_active or group_rate")
	case in.Paused == nil:
	case *in.Paused:
		err = c.operator().PauseQueue(c.ctx, c.queue())
	default:
		err = c.operator().ResumeQueue(c.ctx, c.queue())
	}
	if err != nil {
		return err
	}
	q, err := c.client.Queue(c.ctx, c.queue())
	if err != nil {
		return err
	}
	return c.reply(http.StatusOK, queueSettings{q.Name, q.Paused, q.Limit, q.Active, view.RatesOf(q)})
}

func removeQueue(c *call) error {
	if err := c.operator().RemoveQueue(c.ctx, c.queue()); err != nil {
		return err
	}
	return c.send(http.StatusNoContent, mediaJSON, nil)
}
