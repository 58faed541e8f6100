package api

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/kelpiehq/kelpie/internal/access"
	"github.com/kelpiehq/kelpie/internal/overview"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/view"
	"github.com/kelpiehq/kelpie/queue"
)

const (
	mediaEvents  = "text/event-stream"
	maxStreams   = 200 // of one node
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

type endOrError struct {
	value queue.End
	err   error
}

type troubleEvent struct {
	Error string `json:"error"`
}

func eventRoutes() []route {
	return []route{{
		pattern: "GET /v1/events", id: "events", summary: "Watch server-sent events",
		doc: "The events counts and nodes come at the start, and within a second of a change (later if over 30 queues change at once). " +
			"ended comes for each job that ends, " +
			"and trouble when Redis fails. Events can be lost; use ?wait= if you must know.",
		params: []param{queuesParam, {
			in: "query", name: "what", doc: "Some of counts, nodes, ended, between commas. Default: counts,nodes.", check: oneOf("counts", "nodes", "ended"), list: true,
		}},
		roles: needs(access.Read), answers: answers{200: media{mediaEvents, either{countsEvent{}, nodeList{}, endedEvent{}, troubleEvent{}}}}, serve: serveEvents,
	}}
}

// eventStream is one request for events.
type eventStream struct {
	*call
	queues    []string // none: all
	what      []string
	ended     chan endOrError
	followed  map[string]func() // by queue; ends its follower
	followers sync.WaitGroup
	sent      map[string]string // the last data of each event
	id        int
}

func serveEvents(c *call) error {
	defer c.metrics.streams.Add(-1)
	if c.metrics.streams.Add(1) > maxStreams {
		return tooMany.errorf("this node has %d event streams; use another node", maxStreams)
	}
	if _, err := c.queueNames(); err != nil {
		return err
	}
	s := &eventStream{call: c, queues: c.list("queues"), followed: map[string]func(){}, sent: map[string]string{}}
	if s.what = c.list("what"); s.what == nil {
		s.what = []string{"counts", "nodes"}
	}
	if slices.Contains(s.what, "ended") {
		if err := c.client.Store().CheckStreams(c.ctx); err != nil {
			return err
		}
		s.ended = make(chan endOrError)
	}
	m, err := c.monitor()
	if err == nil {
		s.run(m)
	}
	return err
}

func (s *eventStream) run(m *overview.Monitor) {
	defer s.followers.Wait()
	ctx, cancel := s.untilStop()
	defer cancel()
	snapshots := m.Listen(ctx)
	alive, recheck := time.Tick(keepAlive), time.Tick(pollInterval)
	for ok := s.stream(mediaEvents, []byte("retry: 2000\n\n")) && s.r.Method != http.MethodHead; ok; {
		select {
		case snapshot := <-snapshots:
			ok = s.update(ctx, snapshot)
		case r := <-s.ended:
			if e := r.value; r.err != nil || s.wants(e.Queue) {
				ok = s.event("ended", endedEvent{e.ID, e.Queue, e.State, view.Time(e.At)}, r.err)
			}
		case <-alive:
			ok = s.stream(mediaEvents, []byte(": alive\n\n"))
		case <-recheck: // the token may have been revoked
			ok = s.identify() == nil && s.checkRole() == nil
		case <-ctx.Done():
			return
		}
	}
}

// update sends the events of a snapshot, and reports whether the client is still there.
func (s *eventStream) update(ctx context.Context, snapshot *overview.Snapshot) bool {
	if snapshot.Err != nil {
		delete(s.sent, "counts")
		delete(s.sent, "nodes")
		return s.event("", nil, snapshot.Err)
	}
	queues := slices.DeleteFunc(slices.Clone(snapshot.Queues), func(q *overview.Queue) bool { return q.Broken || !s.wants(q.Name) })
	slices.SortFunc(queues, func(a, b *overview.Queue) int { return strings.Compare(a.Name, b.Name) })
	if s.ended != nil {
		s.follow(ctx, view.Map(queues, func(q *overview.Queue) string { return q.Name }))
	}
	away := store.AwayText(slices.DeleteFunc(slices.Clone(snapshot.Away), func(name string) bool { return !s.wants(name) }))
	counted := !slices.ContainsFunc(queues, func(q *overview.Queue) bool { return q.Counting })
	if counted && slices.Contains(s.what, "counts") && !s.event("counts", countsEvent{view.Map(queues, (*overview.Queue).View), away}, nil) {
		return false
	}
	if !slices.Contains(s.what, "nodes") {
		return true
	}
	var l nodeList
	for _, n := range snapshot.Nodes {
		if n.State == overview.Dead {
			l.Lost = append(l.Lost, n.View())
		} else {
			l.Nodes = append(l.Nodes, n.View())
		}
	}
	return s.event("nodes", s.visibleNodes(l), nil)
}

func (s *eventStream) wants(name string) bool {
	return !s.hidden(name) && (s.queues == nil || slices.Contains(s.queues, name))
}

// event sends data, or err as trouble, unless that repeats the last event of its name. It
// reports whether the client is still there.
func (s *eventStream) event(name string, data any, err error) bool {
	if err != nil {
		text := err.Error()
		if !s.caller.AllQueues() { // the Monitor reads all queues, and an error may name one
			text = problemOf(err, false).Title
		}
		delete(s.sent, name)
		name, data = "trouble", troubleEvent{text}
	}
	b, _ := encode(data) // strings and numbers
	if s.sent[name] == string(b) {
		return true
	}
	delete(s.sent, "trouble")
	s.sent[name] = string(b)
	s.id++
	return s.stream(mediaEvents, fmt.Appendf(nil, "id: %d\nevent: %s\ndata: %s\n", s.id, name, b))
}

// follow makes the stream read the ends of those queues that it wants. names is sorted.
func (s *eventStream) follow(ctx context.Context, names []string) {
	for name, stop := range s.followed {
		if _, exists := slices.BinarySearch(names, name); !exists {
			stop()
			delete(s.followed, name)
		}
	}
	for _, name := range names {
		if s.followed[name] == nil && s.wants(name) {
			ctx, stop := context.WithCancel(ctx)
			s.followed[name] = stop
			s.followers.Go(func() { s.forwardEnds(ctx, name) })
		}
	}
}

func (s *eventStream) forwardEnds(ctx context.Context, name string) {
	for ctx.Err() == nil {
		for e, err := range s.client.Ends(ctx, name) {
			if ctx.Err() != nil {
				return
			}
			select {
			case s.ended <- endOrError{e, err}:
			case <-ctx.Done():
			}
		}
		select {
		case <-time.After(pollInterval):
		case <-ctx.Done():
		}
	}
}
