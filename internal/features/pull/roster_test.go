package pull

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/testkit"
)

func described(r *Roster, held ...Held) string {
	return string(testkit.Must(json.Marshal(r.Describe(held))))
}

func TestARosterListsAWorkerWhileItPollsOrHoldsAJob(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		var r Roster
		want := func(when, workers string, held ...Held) {
			t.Helper()
			want := `[{"queues":["mail"],"kinds":["a","b"],"workers":[{"name":"web:7","slots":3` + workers + `}]}]`
			if got := described(&r, held...); got != want {
				t.Errorf("%s: got %s, want %s", when, got, want)
			}
		}
		end := r.Poll(Request{Worker: "web:7", Queues: []string{"mail"}, Kinds: []string{"b", "a"}, Slots: 3, Address: "10.0.0.1"})
		time.Sleep(time.Minute)
		want("during a poll", "")
		end(false)
		time.Sleep(time.Second)
		want("between two polls", "")
		time.Sleep(time.Hour)
		r.Heard("web:7", 5*time.Second)
		want("with a long job", `,"jobs":1,"silent_ms":5000`, Held{"web:7", "mail"})
		time.Sleep(afterLease)
		want("after the job", `,"silent_ms":8000`)
		time.Sleep(time.Second)
		if got := described(&r); got != "null" {
			t.Errorf("after its stop: %s", got)
		}
	})
}

func TestARosterForgetsAWorkerThatHasStopped(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		var r Roster
		r.Poll(Request{Worker: "hung-up", Queues: []string{"mail"}})(true)
		r.Poll(Request{Worker: "quiet", Queues: []string{"mail"}, Address: "10.0.0.1"})(false)
		if got := described(&r); got != `[{"queues":["mail"],"kinds":["*"],"workers":[{"name":"quiet","address":"10.0.0.1"}]}]` {
			t.Errorf("at once: %s", got)
		}
		time.Sleep(afterPoll + time.Second)
		if got := described(&r); got != "null" {
			t.Errorf("later: %s", got)
		}
	})
}

func TestTheDescriptionOfManyWorkersIsBounded(t *testing.T) {
	names := func(prefix string, n int) (all []string) {
		for i := range n {
			all = append(all, fmt.Sprintf("%s.task.number%d", prefix, i))
		}
		return all
	}
	for name, tt := range map[string]struct {
		app   func(i int) string
		bytes int
	}{
		"all are alike": {func(int) string { return "shop" }, 45_000},
		"all differ":    {func(i int) string { return fmt.Sprint("app", i) }, 200_000},
	} {
		var r Roster
		for i := range maxListed + 200 {
			r.Poll(Request{Worker: fmt.Sprint("worker-host:", i), Slots: 8, Queues: names(tt.app(i), 20), Kinds: names(tt.app(i), 200)})
		}
		got := described(&r)
		if workers := strings.Count(got, `"name"`); workers != maxListed || len(got) > tt.bytes {
			t.Errorf("%s: %d workers in %d bytes, want at most %d bytes", name, workers, len(got), tt.bytes)
		}
		t.Log(name, len(got))
	}
}
