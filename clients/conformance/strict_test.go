package conformance

import (
	"slices"
	"strings"
	"testing"

	"github.com/kelpiehq/kelpie/queue"
)

func TestRow04AStrictGroupStopsAtAJobThatIsNotStored(t *testing.T) {
	job := func(group string, more ...any) object {
		o := object{"kind": "echo", "group": group, "order": "strict"}
		for pair := range slices.Chunk(more, 2) {
			o[pair[0].(string)] = pair[1]
		}
		return o
	}
	each(t, func(s *site) {
		s.enqueue("echo", nil, queue.JobOptions{ID: "taken"})
		half := job("other", "payload", strings.Repeat("x", 600<<10)) // two of them need two requests
		jobs := []object{
			job("bad", "id", "no id"), job("bad"), job("large", "payload", strings.Repeat("x", 2<<20)), job("large"),
			half, half, job("bad"), job("large"), job("known", "id", "taken"), half, half, job("known"),
		}
		a := s.client(nil).wantError("", "enqueue_many", object{"jobs": jobs})
		var failed []int
		for i, outcome := range a.Outcomes {
			if outcome.Error != "" && jobs[i]["id"] != "taken" { // after a repeat a known id is no error
				failed = append(failed, i)
			}
		}
		if !slices.Equal(failed, []int{0, 1, 2, 3, 6, 7}) {
			s.Fatalf("the jobs %v have failed", failed)
		}
		s.wantEnqueued(len(jobs) - len(failed))
	})
}
