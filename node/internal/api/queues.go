package api

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/internal/basics/access"
	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/ops/input"
	"github.com/kelpiehq/kelpie/internal/ops/view"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/breakerstore"
	"github.com/kelpiehq/kelpie/internal/store/nodestore"
	"github.com/kelpiehq/kelpie/queue"
)

// These routes list queues with their counts, and let an operator create, pause, limit or remove a queue. A
// namespace can have thousands of queues, so the list comes in pages, and can put the queues in trouble first. A
// queue that cannot be read is named in the answer, and does not make the whole list fail.

const queuesPerPage = 100

type queueList struct {
	Queues []view.Queue `json:"queues"`
	Next   *string      `json:"next" doc:"The cursor of the next page; null at the end."`
	Error  string       `json:"error,omitempty" doc:"Names the queues that cannot be read."`
}

// queueChange is the body of a PATCH of a queue. The body also takes a field for each of store.Settings, which
// parseLimits reads.
type queueChange struct {
	Paused *bool `json:"paused,omitempty" doc:"Nodes start no jobs of a paused queue."`
	Create bool  `json:"create,omitempty" doc:"Create the queue if it does not exist yet."`
	Reset  bool  `json:"reset,omitempty" doc:"End the overrides of the limits that this request does not name, so that the declared values apply."`
}

func (queueChange) options() []input.Option {
	return view.Map(store.Settings, func(s store.Setting) input.Option {
		o := input.Option{Name: s.Name, Help: s.Help + " (" + s.Hint() + ")"}
		o.Schema = fmt.Sprintf(`{"type":"integer","format":"int64","minimum":0,"maximum":%d}`, jobdata.MaxActive)
		if s.Type() != store.TypeNumber {
			o.Schema = `{"type":"string"}`
		}
		return o
	})
}

type queueSettings struct {
	Queue  string `json:"queue"`
	Paused bool   `json:"paused"`
	Limit  int64  `json:"limit"`
	Active int64  `json:"active"`
	view.Rates
	view.Limits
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
		pattern: "PATCH /v1/queues/{queue}", id: "changeQueue", summary: "Create, pause, resume or limit a queue",
		doc:   "A field that you leave out stays as it is. A limit or rate of 0 means none. If one field is wrong, nothing is stored.",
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

// partly handles the error of a read of many queues. If the read has only skipped queues that are broken or whose
// master is away, it returns the error as a text for the answer. It returns any other error unchanged.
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
	infos, err := store.Of(c.client).Describe(c.ctx, view.Map(keys, func(key string) string { return key[2:] })...)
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

// readCounts describes queues without their memory, because Redis needs long to measure that. It skips broken
// queues.
func readCounts(ctx context.Context, c *queue.Client, names []string) ([]view.Queue, error) {
	infos, err := store.Of(c).Describe(ctx, names...)
	if _, err = partly(err); err != nil {
		return nil, err
	}
	nodes, err := nodestore.Of(c).Nodes(ctx)
	served := nodestore.ServedBy(nodes)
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
	workers, err := breakerstore.Of(c.client).Workers(c.ctx, q.Name)
	if err != nil {
		return err
	}
	out := view.QueueOf(facts[0])
	out.Workers = view.Map(workers, view.WorkerOf)
	return c.reply(http.StatusOK, out)
}

// parseRate parses an optional rate in the body, and adds a fault to f if it is invalid. It refuses an empty text,
// which would otherwise remove the limit.
func parseRate(f *faults, name string, text *string) *queue.Rate {
	if text == nil {
		return nil
	}
	r, err := input.Rate(*text)
	f.check("body", name, *text, err)
	return &r
}

// parseLimits reads the limits in a body that fits the schema of queueChange.
func parseLimits(body []byte) (l queue.Limits, err error) {
	var all faults
	for key, value := range input.Fields(body) {
		s, unknown := store.SettingNamed(strings.ToLower(key))
		if text := string(value); unknown == nil && text != "null" {
			if s.Type() != store.TypeNumber {
				text = input.Unquote(value)
			}
			all.check("body", s.Name, text, input.Rule(s.Parse(&l, text)))
		}
	}
	return l, all.err()
}

func changeQueue(c *call) error {
	var in queueChange
	var l queue.Limits
	body, err := c.readJSON()
	if err == nil {
		err = c.unmarshal(body, &in)
	}
	if err == nil {
		l, err = parseLimits(body)
	}
	if err == nil { // set the limits first, because a resume starts jobs
		err = c.operator().ChangeLimits(c.ctx, c.queue(), l, in.Create, in.Reset)
	}
	switch {
	case err != nil:
	case in == queueChange{} && l == queue.Limits{}:
		err = badField("body", "give paused, %s, create or reset", strings.Join(store.SettingNames(), ", "))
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
	return c.reply(http.StatusOK, queueSettings{q.Name, q.Paused, q.Limit, q.Active, view.RatesOf(q), view.LimitsOf(q)})
}

func removeQueue(c *call) error {
	if err := c.operator().RemoveQueue(c.ctx, c.queue()); err != nil {
		return err
	}
	return c.send(http.StatusNoContent, mediaJSON, nil)
}
