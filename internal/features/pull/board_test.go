package pull

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/jobrun"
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

func TestAPollWaitsBeyondItsTimeOnlyForAnAnswerThatIsOwed(t *testing.T) {
	for name, tt := range map[string]struct {
		answerAfter time.Duration
		err         error
		want        time.Duration
	}{
		"Redis has answered in time": {time.Millisecond, nil, time.Second},
		"Redis has failed in time":   {time.Millisecond, jobdata.ErrUnreachable, time.Second},
		"the answer is late":         {1500 * time.Millisecond, nil, 1500 * time.Millisecond},
		"the failure is late":        {1500 * time.Millisecond, jobdata.ErrUnreachable, 1500 * time.Millisecond},
		"Redis hangs":                {time.Minute, nil, time.Second + lastLookTimeout},
	} {
		testkit.Bubble(t, func(t *testing.T) {
			var b Board
			q, began, took := b.NewQueue("q", func() {}), time.Now(), make(chan time.Duration, 1)
			go func() {
				if _, err := b.Poll(t.Context(), Request{Max: 1, Wait: time.Second}, []*Queue{q}); err != nil {
					t.Errorf("%s: %v", name, err)
				}
				took <- time.Since(began)
			}()
			synctest.Wait()
			o := q.Offer(time.Now(), 1)
			<-time.After(tt.answerAfter)
			if tt.err != nil {
				o.Fail(tt.err)
			} else {
				o.Deliver(&jobrun.FetchReply{}, nil, nil)
			}
			if got := <-took; got != tt.want {
				t.Errorf("%s: the poll takes %v, want %v", name, got, tt.want)
			}
		})
	}
}
