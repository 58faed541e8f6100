package pull

import (
	"strings"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/testkit"
)

func TestALeaseKeepsOnlyTheKindsOfItsWorker(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		var b Board
		q := b.NewQueue("q", func() {})
		wantAfter := func(d time.Duration, want string) {
			t.Helper()
			<-time.After(d)
			if got := strings.Join(q.Kinds(), " "); got != want {
				t.Errorf("kinds %q, want %q", got, want)
			}
		}
		if _, err := b.Poll(t.Context(), Request{Kinds: []string{"old"}, Wait: time.Second}, []*Queue{q}); err != nil {
			t.Fatal(err)
		}
		release := q.Hold([]string{"new"})
		wantAfter(0, "new old")
		wantAfter(2*remembered, "new")
		release()
		wantAfter(2*remembered, "")
	})
}
