package queue

import (
	"github.com/kelpiehq/kelpie/internal/store"

	"errors"
	"strings"
	"testing"

	"github.com/kelpiehq/kelpie/chaos/redistest"
)

// Redis says WRONGTYPE, but not of which key.
func TestAKeyOfTheWrongTypeIsNamed(t *testing.T) {
	t.Parallel()
	rdb, err := Open(redistest.URL(t))
	if err != nil {
		t.Fatal(err)
	}
	defer rdb.Close()
	s := newSpace(t, rdb, "redis-server", nil)
	s.adds("j")
	if wrong, err := s.c.store.CheckKeys(s.ctx); err != nil || len(wrong) != 0 {
		t.Errorf("all is well: %v, %v", wrong, err)
	}
	key := s.key("delayed")
	s.ok(s.rdb.Set(s.ctx, key, "junk", 0).Err())
	wrong, err := s.c.store.CheckKeys(s.ctx)
	if err != nil || len(wrong) != 1 || *wrong[0] != (store.KeyError{Key: key, Found: "string", Want: "zset"}) {
		t.Errorf("CheckKeys: %v, %v", wrong, err)
	}
	for name, call := range map[string]func() error{
		"in a pipeline": func() error { _, err := s.c.Queue(s.ctx, q); return err },
		"in a script": func() error {
			_, err := s.c.Enqueue(s.ctx, Request{Kind: "k", JobOptions: JobOptions{Queue: q}})
			return err
		},
		"by itself": func() error { _, err := s.c.Count(s.ctx, q, Delayed, Filter{}); return err },
	} {
		if err := call(); !errors.Is(err, ErrWrongType) || IsUnknown(err) || !strings.HasSuffix(err.Error(), "WRONGTYPE "+key+" holds a string, not a zset") {
			t.Errorf("%s: %v", name, err)
		}
	}
}
