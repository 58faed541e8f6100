package queue

import (
	"slices"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/nodestore"
)

func TestLostNodes(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		beat := func(b store.Heartbeat) { t.Helper(); _, err := s.c.store.Heartbeat(s.ctx, b); s.ok(err) }
		lose := func(session string) {
			t.Helper()
			last, _, err := s.c.store.LastBeat(s.ctx, session)
			s.ok(err)
			if got, err := s.c.store.MarkDead(s.ctx, session, last); err != nil || got != store.Done {
				t.Fatalf("%s: %v, %v", session, got, err)
			}
		}
		is := func(what string, want ...string) {
			t.Helper()
			lost, err := nodestore.Of(s.c).LostNodes(s.ctx)
			s.ok(err)
			var names []string
			for _, n := range lost {
				names = append(names, n.Name)
			}
			if !slices.Equal(names, want) {
				t.Errorf("%s: %v, want %v", what, names, want)
			}
		}
		is("without a node")
		for _, session := range []string{"stopped-1", "lost-1", "back-1", "also-lost-1"} {
			beat(store.Heartbeat{Session: session})
		}
		beat(store.Heartbeat{Session: "stopped-1", Bye: true})
		s.pass(time.Minute)
		for _, session := range []string{"lost-1", "back-1", "also-lost-1"} {
			lose(session)
		}
		beat(store.Heartbeat{Session: "back-2"})
		is("a day has not passed", "also-lost", "lost")
		lost, err := nodestore.Of(s.c).LostNodes(s.ctx)
		s.ok(err)
		if n := lost[1]; n.Session != "lost-1" || !n.Heartbeat.Equal(noon) {
			t.Errorf("%+v, want its last heartbeat at noon", n)
		}
		s.pass(time.Minute)
		beat(store.Heartbeat{Session: "back-2", Bye: true})
		is("who came back and stopped in order is not lost", "also-lost", "lost")
		s.pass(24 * time.Hour)
		beat(store.Heartbeat{Session: "new-1"})
		lose("new-1")
		is("a day later", "new")
		if n := s.rdb.ZCard(s.ctx, s.c.store.Keys.Shared("lost")).Val(); n != 1 {
			t.Errorf("%d are kept, want only the new one", n)
		}
	})
}
