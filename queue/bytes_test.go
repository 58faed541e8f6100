package queue

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/internal/store/queuestore"
)

func TestBytesOfQueuesAndKinds(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		if kinds, err := queuestore.Of(s.c).Kinds(s.ctx, q); err != nil || len(kinds) != 0 {
			t.Errorf("an empty queue has kinds %v, %v", kinds, err)
		}
		for range 30 {
			_, err := s.c.Enqueue(s.ctx, Request{Kind: "small", Payload: []byte("1"), JobOptions: JobOptions{Queue: q}})
			s.ok(err)
		}
		for range 10 {
			_, err := s.c.Enqueue(s.ctx, Request{Kind: "large", Payload: make([]byte, 10_000), JobOptions: JobOptions{Queue: q}})
			s.ok(err)
		}
		kinds, err := queuestore.Of(s.c).Kinds(s.ctx, q)
		s.ok(err)
		if len(kinds) != 2 || kinds[0].Kind != "large" || kinds[0].Jobs != 10 || kinds[0].Share < 0.9 || kinds[1].Kind != "small" || kinds[1].Jobs != 30 {
			t.Errorf("kinds %+v, want 10 large ones with most of the bytes, and 30 small ones", kinds)
		}
		sizes, err := queuestore.Of(s.c).Bytes(s.ctx, "unused", q)
		s.ok(err)
		if sizes[0] != 0 || sizes[1] < 100_000 || sizes[1] > 300_000 {
			t.Errorf("bytes %v, want none and a little more than 100 kB", sizes)
		}
	})
}

func TestALargeQueueIsSampled(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		many := make([]Request, 4000)
		for i := range many {
			many[i] = Request{Kind: []string{"a", "a", "a", "b"}[i%4], Payload: []byte("1"), JobOptions: JobOptions{Queue: q}}
		}
		for some := range slices.Chunk(many, 100) { // on a busy machine miniredis needs too long for more
			for _, r := range s.c.EnqueueMany(s.ctx, some) {
				s.ok(r.Err)
			}
		}
		kinds, err := queuestore.Of(s.c).Kinds(s.ctx, q)
		s.ok(err)
		if len(kinds) != 2 || kinds[0].Kind != "a" || kinds[0].Jobs < 2500 || kinds[0].Jobs+kinds[1].Jobs != 4000 {
			t.Errorf("kinds %+v, want about 3000 and 1000 jobs", kinds)
		}
	})
}

func TestAnOptionalRightThatIsMissingIsNamed(t *testing.T) {
	t.Parallel()
	r := restrict(t, redistest.Dedicated(t))
	r.change("+memory|usage")
	if err := r.c.store.CheckOptional(t.Context()); err != nil {
		t.Error(err)
	}
	if _, err := queuestore.Of(r.c).Bytes(t.Context(), q); err != nil {
		t.Error(err)
	}
	r.change("-memory")
	want := "ACL SETUSER u" + r.prefix + " +memory|usage"
	if err := r.c.store.CheckOptional(t.Context()); !errors.Is(err, ErrRefused) || !strings.HasSuffix(err.Error(), want) {
		t.Errorf("%v, want %s", err, want)
	}
	if _, err := queuestore.Of(r.c).Bytes(t.Context(), q); !errors.Is(err, ErrRefused) || !strings.HasSuffix(err.Error(), want) {
		t.Errorf("%v, want %s", err, want)
	}
	if err := r.c.store.CheckRights(t.Context()); err != nil {
		t.Errorf("nodes need it: %v", err)
	}
}
