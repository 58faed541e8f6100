package node

import (
	"fmt"
	"strings"
	"sync"
	"testing"

	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/internal/testkit/virtual"
)

// quickCheck judges how long something took: without ok it was too slow.
type quickCheck func(ok bool, format string, a ...any)

// timed runs a test in virtual time, where its durations count in every run. Without virtual
// time it is inRealTime. The test function begins with testkit.Timed.
func timed(t *testing.T, test func(*testing.T, quickCheck)) {
	t.Helper()
	if !virtual.Enabled() {
		inRealTime(t, test)
		return
	}
	virtual.Test(t, func(t *testing.T) {
		test(t, func(ok bool, format string, a ...any) {
			t.Helper()
			if !ok {
				t.Errorf(format, a...)
			}
		})
	})
}

// inRealTime runs a test whose outcome must be right however busy the machine is. Its durations
// count only with KELPIE_TEST_TIMES=1. A slow test then runs once more, since another program
// may have had the processors.
func inRealTime(t *testing.T, test func(*testing.T, quickCheck)) {
	t.Helper()
	if !testkit.TimesCount() {
		test(t, func(bool, string, ...any) {})
		return
	}
	var slow []string
	for _, try := range []string{"first try", "second try"} {
		slow = nil
		var mu sync.Mutex
		right := t.Run(try, func(t *testing.T) {
			test(t, func(ok bool, format string, a ...any) {
				if !ok {
					mu.Lock()
					defer mu.Unlock()
					slow = append(slow, fmt.Sprintf(format, a...))
				}
			})
		})
		if !right || len(slow) == 0 {
			return
		}
		t.Logf("too slow at the %s: %s", try, strings.Join(slow, "; "))
	}
	t.Errorf("too slow, twice: %s", strings.Join(slow, "; "))
}
