package api

import (
	"bytes"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/internal/basics/access"
	"github.com/kelpiehq/kelpie/internal/ops/overview"
	"github.com/kelpiehq/kelpie/internal/ops/view"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/node/internal/web"
	"github.com/kelpiehq/kelpie/queue"
)

// A program that shows live figures, or reacts when jobs end, would have to poll the API. GET /v1/events sends it
// server-sent events instead. The counts and the nodes come from the snapshots of the overview.Monitor, which all
// streams share, and are sent only when they change. The ended jobs come from eventhub.go. A stream can stay open
// for days, so its token is checked again every second.

const (
	mediaEvents  = "text/event-stream"
	maxStreams   = 200 // the most open streams at one node
	pollInterval = time.Second
	keepAlive    = 15 * time.Second
)

type countsEvent struct {
	Queues []view.Queue `json:"queues" doc:"Their field bytes is null."`
	Error  string       `json:"error,omitempty" doc:"Names the queues whose Redis master is away."`
}

type endedEvent struct {
	ID         string      `json:"id"`
	Queue      string      `json:"queue"`
	State      queue.State `json:"state"`
	FinishedAt view.Time   `json:"finished_at"`
}

type troubleEvent struct {
	Error string `json:"error"`
}

func eventRoutes() []route {
	return []route{{
		pattern: "GET /v1/events", id: "events", summary: "Watch server-sent events",
		doc: "The events counts and nodes come at the start, and within a second of a change (later if over 30 queues change at once). " +
			"ended comes for each job that ends, " +
			"and trouble when Redis fails. Events can be lost; use ?wait= if you must know. " +
			"A reconnect replays nothing. A stream that falls 20,000 ends behind loses them and gets trouble. A stream ends when its token is removed or expires.",
		params: []param{queuesParam, {
			in: "query", name: "what", doc: "Some of counts, nodes, ended, between commas. Default: counts,nodes.", check: oneOf("counts", "nodes", "ended"), list: true,
		}},
		roles: needs(access.Read), answers: answers{200: media{mediaEvents, either{countsEvent{}, nodeList{}, endedEvent{}, troubleEvent{}}}}, serve: serveEvents,
	}}
}

// eventStream is one request for events.
type eventStream struct {
	*call
	queues []string // the queues that the caller has asked for; nil means all
	what   []string
	ended  inbox
	sent   map[string][]byte // the last data of each event
	id     int
}

func serveEvents(c *call) error {
	defer c.metrics.streams.Add(-1)
	if c.metrics.streams.Add(1) > maxStreams {
		return tooMany.errorf("this node has %d event streams; use another node", maxStreams)
	}
	if !web.CanFlush(c.w) {
		return internal.errorf("%v", web.ErrNoFlush)
	}
	if _, err := c.queueNames(); err != nil {
		return err
	}
	s := &eventStream{call: c, queues: c.list("queues"), sent: map[string][]byte{}}
	if s.what = c.list("what"); s.what == nil {
		s.what = []string{"counts", "nodes"}
	}
	if slices.Contains(s.what, "ended") {
		if err := store.Of(c.client).CheckStreams(c.ctx); err != nil {
			return err
		}
		s.ended.filled = make(chan struct{}, 1)
	}
	m, err := c.monitor()
	if err == nil {
		s.run(m)
	}
	return err
}

func (s *eventStream) run(m *overview.Monitor) {
	defer s.ends.follow(s.stopping, s.client, &s.ended, nil)
	ctx, cancel := s.untilStop()
	defer cancel()
	snapshots := m.Listen(ctx)
	alive, recheck := time.Tick(keepAlive), time.Tick(pollInterval)
	for ok := s.stream(mediaEvents, []byte("retry: 2000\n\n")) && s.r.Method != http.MethodHead; ok; {
		select {
		case snapshot := <-snapshots:
			ok = s.update(snapshot)
		case <-s.ended.filled:
			ok = s.sendEnds()
		case <-alive:
			ok = s.stream(mediaEvents, []byte(": alive\n\n"))
		case <-recheck:
			ok = s.checkToken() == nil
		case <-ctx.Done():
			return
		}
	}
}

// update sends the events of a snapshot, and reports whether the client is still there.
func (s *eventStream) update(snapshot *overview.Snapshot) bool {
	if snapshot.Err != nil {
		delete(s.sent, "counts")
		delete(s.sent, "nodes")
		return s.trouble(snapshot.Err)
	}
	e := s.excerpts.get(snapshot, fmt.Sprint(s.what, s.queues, s.caller.Queues, s.caller.Roles), s.excerptOf)
	if s.ended.filled != nil {
		s.ends.follow(s.stopping, s.client, &s.ended, e.queues)
	}
	return s.event("counts", e.counts) && s.event("nodes", e.nodes)
}

func (s *eventStream) excerptOf(snapshot *overview.Snapshot) (e excerpt) {
	queues := slices.DeleteFunc(slices.Clone(snapshot.Queues), func(q *overview.Queue) bool { return q.Broken || !s.wants(q.Name) })
	slices.SortFunc(queues, func(a, b *overview.Queue) int { return strings.Compare(a.Name, b.Name) })
	e.queues = view.Map(queues, func(q *overview.Queue) string { return q.Name })
	if slices.Contains(s.what, "counts") && !slices.ContainsFunc(queues, func(q *overview.Queue) bool { return q.Counting }) {
		away := store.AwayText(slices.DeleteFunc(slices.Clone(snapshot.Away), func(name string) bool { return !s.wants(name) }))
		e.counts = eventData(countsEvent{view.Map(queues, (*overview.Queue).View), away})
	}
	if slices.Contains(s.what, "nodes") {
		var l nodeList
		for _, n := range snapshot.Nodes {
			if n.State == overview.Dead {
				l.Lost = append(l.Lost, n.View())
			} else {
				l.Nodes = append(l.Nodes, n.View())
			}
		}
		e.nodes = eventData(s.visibleNodes(l))
	}
	return e
}

func (s *eventStream) wants(name string) bool {
	return !s.hidden(name) && (s.queues == nil || slices.Contains(s.queues, name))
}

// sendEnds sends the unread ends, and reports whether the client is still there.
func (s *eventStream) sendEnds() bool {
	for _, r := range s.ends.take(&s.ended) {
		switch e := r.value; {
		case r.err != nil && !s.trouble(r.err):
			return false
		case r.err == nil && s.wants(e.Queue) && !s.event("ended", eventData(endedEvent{e.ID, e.Queue, e.State, view.Time(e.At)})):
			return false
		}
	}
	return true
}

func (s *eventStream) trouble(err error) bool {
	text := err.Error()
	if !s.caller.AllQueues() { // the Monitor reads all queues, and an error may name one
		text = problemOf(err, false).Title
	}
	return s.event("trouble", eventData(troubleEvent{text}))
}

// eventData returns the JSON of an event, and the empty line that ends the event.
func eventData(v any) []byte {
	b, _ := encode(v) // strings and numbers
	return append(b, '\n')
}

// event sends an event, unless data is nil or equals the last event with this name. It reports whether the client
// is still there. It does not copy data, because data can be large and is shared among streams.
func (s *eventStream) event(name string, data []byte) bool {
	if data == nil {
		return true
	}
	repeats := bytes.Equal(s.sent[name], data)
	if s.sent[name] = data; repeats {
		return true
	}
	if name != "trouble" {
		delete(s.sent, "trouble")
	}
	s.id++
	renewDeadline(s.w)
	_, _ = fmt.Fprintf(s.w, "id: %d\nevent: %s\ndata: ", s.id, name) // the next write reports an error
	return s.stream(mediaEvents, data)
}
