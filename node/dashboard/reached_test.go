package dashboard

import (
	"testing"

	"github.com/kelpiehq/kelpie/queue"
)

func TestAnUnfinishedSearchSaysHowFarItHasCome(t *testing.T) {
	next := jobCursor{state: 2, queue: "mail", after: "x"}.String()
	for _, tt := range []struct {
		jobs       int
		next, want string
	}{{3, next, "The search has reached the delayed jobs of queue mail."}, {jobsPerPage, next, ""}, {3, "", ""}} {
		if got := (jobList{jobs: make([]queue.Record, tt.jobs), next: tt.next}).reached(); got != tt.want {
			t.Errorf("%d jobs before %q: %q, want %q", tt.jobs, tt.next, got, tt.want)
		}
	}
}
