package flows

import (
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/rules/flowrules"
	"github.com/kelpiehq/kelpie/internal/testkit"
)

func TestALargeFlowCollectsHintsAndDelaysNoOther(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		wake := make(chan struct{}, 1)
		e := newEndReader(nil, wake)
		expect := func(when string, want map[string]int, due ...string) {
			t.Helper()
			got := map[string]int{}
			if uid, ok := e.next(nil); ok {
				due = append(due, uid)
			}
			for _, uid := range due {
				got[uid] = len(e.take(uid))
			}
			if !maps.Equal(got, want) {
				t.Errorf("%s: hints by flow %v, want %v", when, got, want)
			}
		}
		e.collect("large")
		if e.add("large", "a"); len(wake) > 0 {
			t.Error("one hint of a large flow wakes the runner")
		}
		e.add("small", "b")
		<-wake
		expect("beside a small flow", map[string]int{"small": 1})
		expect("alone", nil)
		expect("when it is due", map[string]int{"large": 1}, "large")

		e.add("large", slices.Repeat([]string{"c"}, flowrules.PageJobs+1)...)
		<-wake
		expect("with a page", map[string]int{"large": flowrules.PageJobs})
		expect("with the rest", nil)

		began := time.Now()
		if <-wake; time.Since(began) != collectFor {
			t.Errorf("the runner woke after %v", time.Since(began))
		}
		expect("after the wait", map[string]int{"large": 1})
	})
}
