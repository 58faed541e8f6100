package queue

import (
	"errors"
	"reflect"
	"slices"
	"testing"

	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/logstore"
)

func TestEverySettingIsStoredShownAndRemovedWithItsQueue(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		if n := reflect.TypeFor[Limits]().NumField(); n != len(store.Settings) {
			t.Fatalf("Limits has %d fields, and store.Settings %d rows", n, len(store.Settings))
		}
		if err := s.c.SetLimits(s.ctx, "new", Limits{Capacity: new(1)}); !errors.Is(err, ErrNoQueue) {
			t.Fatalf("a limit for an unknown queue: %v", err)
		}
		for _, setting := range store.Settings {
			var l Limits
			text := "7" + map[string]string{store.TypeRate: "/m", store.TypeDuration: "d"}[setting.Type()]
			s.ok(errors.Join(setting.Parse(&l, text), s.c.CreateQueue(s.ctx, "new"), s.c.SetLimits(s.ctx, "new", l)))
			for _, want := range []string{text, setting.Format("0")} {
				q, err := s.c.Queue(s.ctx, "new")
				if s.ok(err); setting.Of(q) != want || q.DeclaredLimits() != nil {
					t.Errorf("%s is %s, want %s; declared: %v", setting.Name, setting.Of(q), want, q.DeclaredLimits())
				}
				s.ok(errors.Join(s.c.RemoveQueue(s.ctx, "new"), s.c.CreateQueue(s.ctx, "new")))
			}
		}
	})
}

func TestCapacityAndDeadLimitAreCheckedAndACapacityIsLogged(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		s.ok(errors.Join(s.c.CreateQueue(s.ctx, "new"), logstore.Of(s.c.store).KeepLog(s.ctx, "new", true)))
		s.ok(errors.Join(s.c.SetLimits(s.ctx, "new", Limits{Capacity: new(MaxLimit)}), s.c.SetLimits(s.ctx, "new", Limits{DeadLimit: new(5)})))
		for _, err := range []error{s.c.SetLimits(s.ctx, "new", Limits{Capacity: new(MaxLimit + 1)}), s.c.SetLimits(s.ctx, "new", Limits{DeadLimit: new(-1)}), s.c.ResetLimits(s.ctx, "new", "size")} {
			if !errors.Is(err, ErrBadInput) {
				t.Errorf("got %v, want ErrBadInput", err)
			}
		}
		q, err := s.c.Queue(s.ctx, "new")
		if s.ok(err); q.Capacity != MaxLimit || q.DeadLimit != 5 {
			t.Errorf("capacity %d, dead limit %d", q.Capacity, q.DeadLimit)
		}
		s.ok(s.c.SetLimits(s.ctx, "new", Limits{Capacity: new(0)}))
		entries, err := logstore.Of(s.c.store).ReadLog(s.ctx, "new", 0, 10)
		s.ok(err)
		var moves []logstore.LogMove
		for _, e := range entries {
			moves = append(moves, e.Moves...)
		}
		if want := []logstore.LogMove{{What: "capacity", Max: MaxLimit}, {What: "capacity"}}; !slices.Equal(moves, want) {
			t.Errorf("the log has %+v, want %+v", moves, want)
		}
	})
}
