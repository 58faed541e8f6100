package queue

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/nodestore"
	"github.com/kelpiehq/kelpie/internal/store/sweepstore"
)

func (s *space) beat(b store.Heartbeat) store.HeartbeatReply {
	s.t.Helper()
	r, err := s.c.store.Heartbeat(s.ctx, b)
	s.ok(err)
	return r
}

func TestABeatSaysNowAndShowsTheSweeper(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		if b := s.beat(store.Heartbeat{Session: "web-1", Info: []byte(`{"name":"web","workers":7}`)}); b.Known || b.Holder != "" || b.All != nil || !b.At.Equal(noon) {
			t.Errorf("the first beat: %+v", b)
		}
		if b := s.beat(store.Heartbeat{Session: "web-1", Info: []byte(`{"name":"web","workers":7}`)}); !b.Known {
			t.Errorf("the second beat, with news: %+v", b)
		}
		s.pass(500 * time.Millisecond)
		if b := s.beat(store.Heartbeat{Session: "db-1"}); b.Known {
			t.Errorf("nobody described it: %+v", b)
		}
		epoch := s.epoch("web-1")
		b := s.beat(store.Heartbeat{Session: "db-1", All: true})
		if b.Holder != "web-1" || b.Pulse != noon.UnixMilli() || len(b.All) != 2 || b.All["db-1"] != s.now.UnixMilli() {
			t.Errorf("with a sweeper: %+v", b)
		}
		nodes, err := nodestore.Of(s.c).Nodes(s.ctx)
		s.ok(err)
		if len(nodes) != 2 || nodes[0].Name != "db" || nodes[1].Name != "web" || nodes[1].Workers != 7 || !nodes[1].Sweeper || nodes[1].Epoch != epoch ||
			nodes[1].HeartbeatAge != 500*time.Millisecond || nodes[0].Sweeper {
			t.Errorf("nodes %+v", nodes)
		}
		if beat, ok, err := s.c.store.LastBeat(s.ctx, "web-1"); beat != noon.UnixMilli() || !ok || err != nil {
			t.Errorf("last beat %v %v %v", beat, ok, err)
		}
		if _, ok, err := s.c.store.LastBeat(s.ctx, "nobody"); ok || err != nil {
			t.Errorf("a beat of nobody: %v %v", ok, err)
		}
	})
}

func TestACondemnedSessionNeverComesBack(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		s.beat(store.Heartbeat{Session: "web-1", Info: []byte(`{}`)})
		seen, _, _ := s.c.store.LastBeat(s.ctx, "web-1")
		s.pass(time.Millisecond)
		s.beat(store.Heartbeat{Session: "web-1"})
		want := func(session string, beat int64, v store.MarkDeadResult) {
			t.Helper()
			if got, err := s.c.store.MarkDead(s.ctx, session, beat); got != v || err != nil {
				t.Errorf("condemn %s with beat %d: %s, %v; want %s", session, beat, got, err, v)
			}
		}
		want("web-1", seen, store.Alive)
		want("nobody", seen, store.Absent)
		want("web-1", seen+1, store.Done)
		want("web-1", seen+1, store.Absent)
		if _, err := s.c.store.Heartbeat(s.ctx, store.Heartbeat{Session: "web-1", Info: []byte(`{}`)}); !errors.Is(err, jobdata.ErrGone) {
			t.Errorf("its next beat: %v", err)
		}
		if got, _, err := sweepstore.Of(s.c.store).Sessions(s.ctx); len(got) != 0 || err != nil || s.rdb.HLen(s.ctx, s.c.store.Keys.Shared("nodes")).Val() != 0 {
			t.Errorf("sessions %v, %v", got, err)
		}
		if _, got, err := sweepstore.Of(s.c.store).Sessions(s.ctx); got["web-1"] != s.now.UnixMilli() || err != nil {
			t.Errorf("condemned %v, %v", got, err)
		}
	})
}

func TestTheLockGoesWithItsHolderAndWithNobodyElse(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		for _, name := range []string{"n-1", "n-11", "x-n-1"} {
			s.beat(store.Heartbeat{Session: name})
		}
		s.epoch("n-11")
		beat := noon.UnixMilli()
		for _, name := range []string{"n-1", "x-n-1"} {
			if got, err := s.c.store.MarkDead(s.ctx, name, beat); got != store.Done || err != nil {
				t.Fatal(got, err)
			}
			if s.rdb.Exists(s.ctx, s.c.store.SweeperKey()).Val() != 1 {
				t.Fatalf("the lock of n-11 went with %s", name)
			}
		}
		_, _ = s.c.store.MarkDead(s.ctx, "n-11", beat)
		if s.rdb.Exists(s.ctx, s.c.store.SweeperKey()).Val() != 0 {
			t.Error("the lock is still there")
		}
	})
}

func TestByeCondemnsTheSessionItself(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		s.beat(store.Heartbeat{Session: "web-1", Info: []byte(`{}`)})
		s.beat(store.Heartbeat{Session: "web-1", Bye: true})
		if _, err := s.c.store.Heartbeat(s.ctx, store.Heartbeat{Session: "web-1"}); !errors.Is(err, jobdata.ErrGone) {
			t.Errorf("after bye: %v", err)
		}
		if _, got, _ := sweepstore.Of(s.c.store).Sessions(s.ctx); len(got) != 1 {
			t.Errorf("condemned %v: the sweeper looks there for what it might still hold", got)
		}
	})
}

func TestCondemnedOfADayAgoAreForgottenWithTheNextOne(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		condemn := map[string]func(session string){
			"bye": func(session string) { s.beat(store.Heartbeat{Session: session, Bye: true}) },
			"condemn": func(session string) {
				now := s.beat(store.Heartbeat{Session: session}).At.UnixMilli()
				if v, err := s.c.store.MarkDead(s.ctx, session, now); v != store.Done || err != nil {
					t.Fatal(v, err)
				}
			},
		}
		for by, do := range condemn {
			s.ok(s.rdb.Del(s.ctx, s.c.store.Keys.Shared("condemned")).Err())
			do(by + "-old-1")
			s.pass(24*time.Hour - time.Millisecond)
			do(by + "-young-1")
			if _, got, _ := sweepstore.Of(s.c.store).Sessions(s.ctx); len(got) != 2 {
				t.Errorf("%s: condemned %v a millisecond early", by, got)
			}
			s.pass(time.Millisecond)
			do(by + "-new-1")
			if _, got, _ := sweepstore.Of(s.c.store).Sessions(s.ctx); len(got) != 2 || got[by+"-old-1"] != 0 {
				t.Errorf("%s: condemned %v after a day", by, got)
			}
		}
	})
}

func TestRaiseRemovesDescriptionsWithoutASession(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		s.ok(s.rdb.HSet(s.ctx, s.c.store.Keys.Shared("nodes"), "ghost", "{}").Err())
		s.epoch("n-1")
		if got := s.rdb.HKeys(s.ctx, s.c.store.Keys.Shared("nodes")).Val(); len(got) != 0 {
			t.Errorf("descriptions without a session: %v", got)
		}
	})
}

func TestFormats(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		s.beat(store.Heartbeat{Session: "n-1"})
		key := s.c.store.Keys.Shared("format")
		if got := s.rdb.Get(s.ctx, key).Val(); got != "1" { // earlier programs compare it whole
			t.Errorf("a node writes format %q", got)
		}
		s.pass(time.Second)
		for found, known := range map[string]bool{"1": true, "1.0": true, "1.12": true, "2": false, "2.0": false, "0.9": false, "10": false, "x": false, "": false} {
			s.ok(s.rdb.Set(s.ctx, key, found, 0).Err())
			before := s.snapshot()
			_, beat := s.c.store.Heartbeat(s.ctx, store.Heartbeat{Session: "n-1", Info: []byte("{}")})
			for by, err := range map[string]error{"a beat": beat, "a look": s.c.store.CheckFormat(s.ctx)} {
				if known && err != nil {
					t.Errorf("format %q: %s fails: %v", found, by, err)
				}
				if says := fmt.Sprintf("Redis has version %q, this program knows version 1; use the kelpie that", found); !known &&
					(!errors.Is(err, ErrFormat) || !strings.Contains(err.Error(), says)) {
					t.Errorf("format %q: %s says %v", found, by, err)
				}
			}
			if !known {
				s.unchanged(before)
			}
			if got := s.rdb.Get(s.ctx, key).Val(); got != found {
				t.Errorf("format %q became %q", found, got)
			}
		}
	})
}

func TestAMarkToDrainLivesAsLongAsItsSession(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		marks := func() (names []string) {
			for _, f := range s.rdb.HKeys(s.ctx, s.c.store.Keys.Shared("meta")).Val() {
				if session, ok := strings.CutPrefix(f, "drain "); ok {
					names = append(names, session)
				}
			}
			slices.Sort(names)
			return names
		}
		for _, name := range []string{"a-1", "b-1", "c-1"} {
			if s.beat(store.Heartbeat{Session: name, Info: []byte("{}")}).Drain {
				t.Errorf("%s shall drain from the start", name)
			}
		}
		s.ok(nodestore.Of(s.c).DrainNodes(s.ctx, "a-1", "b-1", "c-1", "gone-1"))
		s.ok(nodestore.Of(s.c).ResumeNodes(s.ctx, "c-1", "nobody-1"))
		for name, want := range map[string]bool{"a-1": true, "b-1": true, "c-1": false} {
			if got := s.beat(store.Heartbeat{Session: name, Drained: true}).Drain; got != want {
				t.Errorf("%s shall drain: %v", name, got)
			}
		}
		s.beat(store.Heartbeat{Session: "a-1", Bye: true})
		if v, err := s.c.store.MarkDead(s.ctx, "b-1", noon.UnixMilli()); v != store.Done || err != nil {
			t.Fatal(v, err)
		}
		if got := marks(); !slices.Equal(got, []string{"gone-1"}) {
			t.Errorf("marks %v, after a farewell and a condemnation", got)
		}
		s.epoch("c-1")
		if got := marks(); len(got) != 0 {
			t.Errorf("marks %v, after the begin of a term", got)
		}
	})
}

func TestANodeStaysDrainedWhereRedisDoesNotKnowItsSession(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		if !s.beat(store.Heartbeat{Session: "a-2", Info: []byte("{}"), Drained: true}).Drain {
			t.Error("a new session of a drained node takes jobs")
		}
		if !s.beat(store.Heartbeat{Session: "a-2", Drained: true}).Drain {
			t.Error("it takes some from its second beat on")
		}
		s.ok(s.rdb.Del(s.ctx, s.c.store.Keys.Shared("meta"), s.c.store.Keys.Shared("nodes")).Err())
		if !s.beat(store.Heartbeat{Session: "a-2", Info: []byte("{}"), Drained: true}).Drain {
			t.Error("a drained node takes jobs once Redis has lost its data")
		}
		s.ok(nodestore.Of(s.c).ResumeNodes(s.ctx, "a-2"))
		if s.beat(store.Heartbeat{Session: "a-2", Drained: true}).Drain {
			t.Error("it stays drained when it is told to go on")
		}
	})
}

func TestAForeignValueInTheLockIsNobodysLock(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		s.ok(s.rdb.Set(s.ctx, s.c.store.SweeperKey(), "short", 0).Err())
		if b := s.beat(store.Heartbeat{Session: "n-1"}); b.Holder != "" {
			t.Errorf("holder %q", b.Holder)
		}
		s.ok(s.rdb.Del(s.ctx, s.c.store.SweeperKey()).Err())
		s.ok(s.rdb.LPush(s.ctx, s.c.store.SweeperKey(), "x").Err())
		if b := s.beat(store.Heartbeat{Session: "n-1"}); b.Lock != "" { // a beat must go on
			t.Errorf("lock %q", b.Lock)
		}
		if got, err := nodestore.Of(s.c).Nodes(s.ctx); len(got) != 1 || err != nil {
			t.Errorf("nodes %v, %v", got, err)
		}
	})
}

func TestTheGossipKeyIsOneForAll(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		first, err := s.c.store.GossipKey(s.ctx, []byte("\x00first"))
		s.ok(err)
		second, err := s.c.store.GossipKey(s.ctx, []byte("second"))
		s.ok(err)
		if string(first) != "\x00first" || string(second) != string(first) {
			t.Errorf("keys %q and %q", first, second)
		}
	})
}

func TestNodeNames(t *testing.T) {
	t.Parallel()
	for session, want := range map[string]string{"web-1-abcd": "web-1", "web": "web", "-x": "-x", "a-": "a", "": ""} {
		if got := jobdata.NodeName(session); got != want {
			t.Errorf("NodeName(%q) = %q, want %q", session, got, want)
		}
	}
	if got := fmt.Sprint(store.LockHolder(strings.Repeat("x", 22)), store.LockHolder(strings.Repeat("x", 22)+"n-1")); got != " n-1" && got != "n-1" {
		t.Errorf("holders %q", got)
	}
}
