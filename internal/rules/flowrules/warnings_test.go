package flowrules

import (
	"strings"
	"testing"
)

func TestWarningsNameTheStepsThatAreAlwaysSkipped(t *testing.T) {
	start, on := first(unstarted), func(when State, steps ...int) step { return after(unstarted, when, steps...) }
	for name, tt := range map[string]struct {
		steps []step
		want  string
	}{
		"a step after both branches":           {[]step{start, on(Failed, 0), on(Completed, 0, 1)}, "c"},
		"also through other steps":             {[]step{start, on(Completed, 0), on(Failed, 0), on(Completed, 2), on(Completed, 1, 3)}, "e"},
		"its successors are not named":         {[]step{start, on(Failed, 0), on(Completed, 0, 1), on(Completed, 2)}, "c"},
		"ended joins the branches":             {[]step{start, on(Failed, 0), on(Ended, 0, 1), on(Completed, 2)}, ""},
		"a step may follow the fallback alone": {[]step{start, on(Failed, 0), on(Completed, 1)}, ""},
		"another step can cause the failure":   {[]step{start, start, on(Failed, 0, 1), on(Completed, 0, 2)}, ""},
		"so can one before an ended step":      {[]step{start, on(Ended, 0), on(Failed, 1), on(Completed, 1, 2)}, ""},
	} {
		got := ""
		for _, text := range flowOf(tt.steps...).Warnings() {
			got += strings.Fields(text)[1]
		}
		if got != tt.want {
			t.Errorf("%s: got %q, want %q", name, got, tt.want)
		}
	}
}
