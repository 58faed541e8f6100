package dashboard

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/queue"
)

func TestAFloodThatHasStoppedIsNotCountedAsPresent(t *testing.T) {
	t.Parallel()
	c := testkit.Must(queue.New(redistest.Client(t), queue.Options{Prefix: redistest.Prefix(t)}))
	defer c.Close()
	s, now := store.Of(c), time.Date(2020, 3, 4, 15, 4, 8, 0, time.UTC)
	field := func(back int64, name string) string { return fmt.Sprint(now.Unix()/60-back, " ", name) }
	testkit.Check(t, s.Redis.HSet(t.Context(), s.Keys.Of("q", "minutes"),
		field(2, "enqueued"), 7, field(1, "enqueued"), 1900, field(1, "completed"), 30, field(1, "dead"), 4, field(0, "enqueued"), 20, field(0, "expired"), 1).Err())
	for later, want := range map[time.Duration]string{
		0:           "15:04:00, 20 jobs were enqueued and 1 ended. In the minute before that, 1,900 were enqueued and 34 ended.",
		time.Minute: "15:05:00, 0 jobs were enqueued and 0 ended. In the minute before that, 20 were enqueued and 1 ended.",
	} {
		if got := testkit.Must(readMinutes(t.Context(), s, "q", now.Add(later))).text(zone{time.UTC}); !strings.HasSuffix(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
