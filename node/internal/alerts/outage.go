package alerts

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"time"

	"github.com/kelpiehq/kelpie/internal/basics/atomicfile"
	"github.com/kelpiehq/kelpie/internal/ops/notifier"
	"github.com/kelpiehq/kelpie/internal/rules/outage"
	"github.com/kelpiehq/kelpie/node/internal/conns"
	"github.com/kelpiehq/kelpie/node/internal/waits"
)

// Ordinary notifications are jobs, so they cannot report that Redis is down. For that case each node with the
// setting "notify" checks once a second whether Redis answers its own heartbeats or any peer's heartbeats. If Redis has
// answered none of them for a minute, one node posts an alert directly over HTTP, provided that the setting is a
// URL. When Redis is back, a node enqueues the all-clear as a job.
//
// The nodes agree by gossip on who sends a message, as package outage describes. They gossip whether they reach
// Redis even if they lack the setting "notify" or run release 1.9.
//
// A node that starts during an outage usually cannot gossip, because the key and the addresses of its peers are in
// Redis. A file in its state directory tells it whether the alert was sent before its restart.

const (
	lookEvery = time.Second
	noteFile  = "outage" // the name of that file
)

// WatchRedis reports outages of Redis until stop is called. It does nothing without the setting "notify".
func (s *Set) WatchRedis(ctx context.Context) (stop func()) {
	if s.env.Target == "" {
		return func() {}
	}
	// keep watching while the node drains, which may take long
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	done := make(chan struct{})
	go func() {
		defer close(done)
		saved := s.readNote()
		alarm := outage.NewAlarm(s.env.Target.IsURL(), saved)
		for waits.Sleep(ctx, lookEvery) {
			s.look(ctx, alarm)
			if lasting := alarm.Lasting(); lasting != saved {
				saved = lasting
				s.writeNote(saved)
			}
		}
	}()
	return func() { cancel(); <-done }
}

// look tells the alarm whether Redis is down and what the peers have announced. If the alarm then says that this
// node must send a message, look sends it.
func (s *Set) look(ctx context.Context, alarm *outage.Alarm) {
	e := s.env
	isDown := !e.HasJoined() || e.Redis.IsFailing("heartbeat")
	var self string
	var peers []outage.Peer
	if s.client.Load() != nil && e.Peers.Cluster != nil {
		self = e.Peers.Cluster.Name()
		for _, m := range e.Peers.Alive() {
			isDown = isDown && !m.Meta.RedisOK
			peers = append(peers, outage.Peer{Name: m.Name, Note: outage.ParseNote(m.Meta.Outage)})
		}
		defer func() { e.Peers.AnnounceOutage(alarm.Note().String()) }()
	}
	report, isDue := alarm.Look(time.Now(), isDown, self, peers)
	if !isDue {
		return
	}
	err := s.send(ctx, report, len(peers))
	if err != nil {
		e.Log.Warn().Err(err).Msg("notify: a message about an outage of Redis could not be sent, and will be tried again")
	}
	alarm.Sent(time.Now(), err)
}

// send posts an alert directly over HTTP. It enqueues an all-clear as a job like other notifications, because Redis
// is back by then.
func (s *Set) send(ctx context.Context, r outage.Report, peers int) error {
	e := s.env
	if r.Until.IsZero() {
		return e.Target.PostNoRedis(ctx, e.Prefix, e.Name, peers, r)
	}
	client := s.client.Load()
	if client == nil {
		return errors.New("the node has not started yet")
	}
	ctx, cancel := context.WithTimeout(ctx, conns.CallTimeout)
	defer cancel()
	return notifier.EnqueueRedisIsBack(ctx, client, e.Target.Kind(), r)
}

func (s *Set) readNote() string {
	if s.env.StateDir == "" {
		return ""
	}
	text, _ := os.ReadFile(filepath.Join(s.env.StateDir, noteFile)) // it is missing before the first outage
	return string(text)
}

func (s *Set) writeNote(text string) {
	if s.env.StateDir == "" {
		return
	}
	if err := atomicfile.Write(filepath.Join(s.env.StateDir, noteFile), []byte(text), 0o600); err != nil {
		s.env.Log.Warn().Err(err).Msg("notify: cannot record the outage of Redis, so a restart may repeat a message about it")
	}
}
