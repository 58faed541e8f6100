package api

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"strconv"

	"github.com/kelpiehq/kelpie/internal/basics/access"
	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/ops/view"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/queuestore"
	"github.com/kelpiehq/kelpie/queue"
)

// Operators use these routes to find a group that floods a queue, such as a single tenant, and to pause or limit
// it. A queue can have very many groups. So they are listed in pages, or the caller asks only for the largest
// groups or for a name.

type groupList struct {
	Groups   []view.Group `json:"groups" doc:"Those with waiting or active jobs, or with settings."`
	Unsorted int64        `json:"unsorted" doc:"Waiting jobs that no node has sorted into a group. No group counts them as waiting."`
	More     bool         `json:"more,omitempty" doc:"With largest or name: further groups match."`
	Next     *string      `json:"next" doc:"The cursor of the next page; null at the end. A page before the end can be empty, and a group can be in two pages."`
}

type groupChange struct {
	Limit  *int    `json:"limit,omitempty" minimum:"0" maximum:"1000000000" doc:"Of active jobs over all nodes; 0 is none."`
	Rate   *string `json:"rate,omitempty" doc:"How many attempts may start, such as 50/s or 100/m,burst=20; 0 is none."`
	Weight *int    `json:"weight,omitempty" minimum:"1" maximum:"1000" doc:"Its share of the workers. Default 1."`
	Paused *bool   `json:"paused,omitempty" doc:"Nodes start no jobs of a paused group. false also ends a hold."`
	Reset  bool    `json:"reset,omitempty" doc:"Remove limit, rate and weight, so that the defaults of the queue apply. A pause stays."`
}

func groupRoutes() []route {
	const all = " /v1/queues/{queue}/groups"
	return []route{{
		pattern: "GET" + all, id: "listGroups", summary: "List the groups of a queue, about 100 at a time",
		roles: needs(access.Read), params: []param{
			cursorParam,
			{in: "query", name: "largest", doc: "List only this many groups, 1 to 1000: those with the most waiting jobs, the largest first. The answer has no next page.", check: checkLargest},
			{in: "query", name: "name", doc: "List only groups whose name contains this text, ignoring case. A whole name comes first. largest then has the default 100.", check: checkGroup},
		},
		answers: answers{200: groupList{}}, serve: listGroups,
	}, {
		pattern: "GET" + all + "/{group}", id: "getGroup", summary: "Read a group", doc: "A group without jobs and settings is idle.",
		roles: needs(access.Read), answers: answers{200: view.Group{}}, serve: getGroup,
	}, {
		pattern: "PATCH" + all + "/{group}", id: "changeGroup", summary: "Pause, resume or limit a group",
		doc:   "Its values replace the defaults of the queue. A group can get them before its first job.",
		roles: needs(access.Operate), body: groupChange{}, example: `{"limit":5,"rate":"50/s"}`, answers: answers{200: view.Group{}}, serve: changeGroup,
	}}
}

func listGroups(c *call) error {
	if _, err := c.client.Queue(c.ctx, c.queue()); err != nil {
		return err
	}
	read := pageOfGroups
	if c.query.Has("largest") || c.query.Has("name") {
		read = largestGroups
	}
	out, err := read(c)
	if err != nil {
		return err
	}
	if out.Unsorted, err = store.Of(c.client).Unsorted(c.ctx, c.queue()); err != nil {
		return err
	}
	return c.reply(http.StatusOK, out)
}

func pageOfGroups(c *call) (groupList, error) {
	cursor := c.query.Get("cursor")
	page, next, err := store.Of(c.client).GroupPage(c.ctx, c.queue(), cursor)
	if errors.Is(err, queue.ErrBadInput) {
		return groupList{}, badCursor(cursor)
	}
	out := groupList{Groups: view.Map(page, view.NewGroup)}
	if next != "" {
		out.Next = &next
	}
	return out, err
}

func checkLargest(text string) error {
	if n, err := strconv.Atoi(text); err != nil || n < 1 || n > queuestore.MaxGroupMatches {
		return fmt.Errorf("must be 1 to %d", queuestore.MaxGroupMatches)
	}
	return nil
}

func largestGroups(c *call) (groupList, error) {
	if c.query.Get("cursor") != "" {
		return groupList{}, badField("query.cursor", "cursor: give it without largest and name, whose answer has only one page")
	}
	most := cmp.Or(int(jobdata.ParseInt(c.query.Get("largest"))), queuestore.DefaultLargestGroups)
	groups, more, err := queuestore.Of(c.client).LargestGroups(c.ctx, c.queue(), c.query.Get("name"), most)
	return groupList{Groups: view.Map(groups, view.NewRankedGroup), More: more}, err
}

func getGroup(c *call) error {
	g, err := c.client.Groups(c.queue()).Get(c.ctx, c.r.PathValue("group"))
	if err != nil {
		return err
	}
	return c.reply(http.StatusOK, view.NewGroup(g))
}

// parse checks the whole change, and returns its new values.
func (in groupChange) parse() (queue.GroupLimit, error) {
	var all faults
	l := queue.GroupLimit{Active: in.Limit, Rate: parseRate(&all, "rate", in.Rate), Weight: in.Weight}
	switch {
	case in == groupChange{}:
		all.add("body", "give limit, rate, weight, paused or reset")
	case in.Reset && l != queue.GroupLimit{}: // otherwise the group would be unlimited between reset and limit
		all.add("body.reset", "reset: give it without limit, rate and weight")
	}
	return l, all.err()
}

func changeGroup(c *call) error {
	var in groupChange
	if err := c.decode(&in); err != nil {
		return err
	}
	l, err := in.parse()
	o, name := c.operator(), c.r.PathValue("group")
	if err == nil && in.Paused != nil && *in.Paused { // pause first, because a higher limit would start jobs
		err = o.PauseGroup(c.ctx, c.queue(), name)
	}
	if err == nil && in.Reset {
		err = o.ResetGroup(c.ctx, c.queue(), name)
	}
	if err == nil && l != (queue.GroupLimit{}) {
		err = o.LimitGroup(c.ctx, c.queue(), name, l)
	}
	if err == nil && in.Paused != nil && !*in.Paused {
		err = o.ResumeGroup(c.ctx, c.queue(), name)
	}
	if err != nil {
		return err
	}
	return getGroup(c)
}
