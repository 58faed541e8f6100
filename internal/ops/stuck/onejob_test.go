package stuck

import (
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/rules/blame"
	"github.com/kelpiehq/kelpie/internal/store/nodestore"
	"github.com/kelpiehq/kelpie/queue"
)

// The expected words are those that release 1.9 gives in the field waits_for.
func TestTheWordForWhatAJobWaitsFor(t *testing.T) {
	type info = queue.QueueInfo
	type group = queue.GroupInfo
	noon := time.Date(2027, 1, 1, 12, 0, 0, 0, time.UTC)
	serving := []nodestore.NodeInfo{{Queues: map[string]int{"mail": 1}, Kinds: []string{"send"}}}
	otherKind := []nodestore.NodeInfo{{Queues: map[string]int{"mail": 1}, Kinds: []string{"print"}}}
	failing := []nodestore.NodeInfo{{
		Queues: map[string]int{"mail": 1}, Kinds: []string{"send"}, Breakers: []nodestore.BreakerInfo{{Kind: "send", Queue: "mail", Open: true}},
	}}
	waiting, delayed := queue.Record{State: queue.Waiting}, queue.Record{State: queue.Delayed, DueAt: noon.Add(time.Hour)}
	forSignal := queue.Record{State: queue.Delayed, WaitsFor: "approved"}
	forTurn := queue.Record{State: queue.Delayed, SnoozedForTurn: true, Stalls: 2, DueAt: noon}
	crashed := func(times int, due time.Duration) queue.Record {
		return queue.Record{State: queue.Delayed, Stalls: times, DueAt: noon.Add(due)}
	}
	atLimit, rate := info{Limit: 2, Active: 2}, queue.Rate{Jobs: 1, Per: time.Second}
	ready, blocked := &group{State: queue.GroupReady}, &group{State: queue.GroupBlocked}

	for name, tt := range map[string]struct {
		job    queue.Record
		nodes  []nodestore.NodeInfo
		queue  info
		group  *group
		leftBy []blame.Taker
		want   string
	}{
		"an active job waits for nothing":            {job: queue.Record{State: queue.Active}, queue: info{Paused: true}},
		"a delayed job waits for its time":           {job: delayed, nodes: serving, want: "time"},
		"also in a paused queue that no node serves": {job: delayed, queue: info{Paused: true}, want: "time"},
		"a delayed job without a handler":            {job: delayed, nodes: otherKind, want: "handler"},
		"a signal comes before a missing handler":    {job: forSignal, nodes: otherKind, want: "signal"},
		"a missing handler comes before a turn":      {job: forTurn, nodes: otherKind, want: "handler"},
		"a turn comes before two crashes":            {job: forTurn, nodes: serving, want: "turn"},
		"after two crashes a job is a suspect":       {job: crashed(2, 5*time.Second), nodes: serving, want: "suspect"},
		"unless it has a due time of its own":        {job: crashed(2, 6*time.Second), nodes: serving, want: "time"},
		"one crash makes no suspect":                 {job: crashed(1, time.Second), nodes: serving, want: "time"},

		"a paused queue comes before all else":      {job: waiting, queue: info{Paused: true}, group: blocked, want: "resume"},
		"a missing node comes before the group":     {job: waiting, group: blocked, want: "node"},
		"a missing handler comes before the limit":  {job: waiting, nodes: otherKind, queue: atLimit, want: "handler"},
		"the limit comes before a breaker":          {job: waiting, nodes: failing, queue: atLimit, want: "limit"},
		"a limit that is not reached":               {job: waiting, nodes: serving, queue: info{Limit: 2, Active: 1}, want: "worker"},
		"an open breaker comes before the group":    {job: waiting, nodes: failing, group: blocked, want: "breaker"},
		"the group comes before a node that passes": {job: waiting, nodes: serving, group: blocked, leftBy: []blame.Taker{"n2"}, want: "group"},
		"a node leaves the job to others":           {job: waiting, nodes: serving, group: ready, leftBy: []blame.Taker{"n2"}, want: "breaker"},
		"a group without room":                      {job: waiting, nodes: serving, group: &group{State: queue.GroupIdle, NoRoom: true}, want: "group"},
		"behind the head of an ordered group":       {job: waiting, nodes: serving, group: &group{State: queue.GroupReady, Head: "a"}, want: "group"},
		"the head itself only needs a worker":       {job: waiting, nodes: serving, group: &group{State: queue.GroupReady, Head: "j"}, want: "worker"},
		"an idle group is no obstacle":              {job: waiting, nodes: serving, group: &group{State: queue.GroupIdle}, want: "worker"},
		"the rate of the queue counts as the group": {job: waiting, nodes: serving, queue: info{Rate: rate, Throttled: 1}, group: ready, want: "group"},
		"a rate that holds no job back":             {job: waiting, nodes: serving, queue: info{Rate: rate}, group: ready, want: "worker"},
	} {
		t.Run(name, func(t *testing.T) {
			r := tt.job
			r.ID, r.Queue, r.Kind = "j", "mail", "send"
			s := scene{QueueInfo: tt.queue, served: ServedBy(tt.nodes), now: noon, leftBy: map[string][]blame.Taker{"j": tt.leftBy}}
			if tt.group != nil {
				s.groups = map[string]group{queue.NoGroup: *tt.group}
			}
			if got := s.word(r); got != tt.want {
				t.Errorf("got %q, want %q", got, tt.want)
			}
		})
	}
}
