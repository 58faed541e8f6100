package breaker

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestMissingTakersAreAwaitedOnlyShortlyAfterAnOutage(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		isOutage        bool
		lasts, endedAgo time.Duration
		present         int // of two
		want            bool
	}{
		"one is missing after an outage": {true, time.Minute, time.Second, 1, true},
		"both are back":                  {true, time.Minute, time.Second, 2, false},
		"it has not come back":           {true, time.Minute, verdictKept, 1, false},
		"the outage was short":           {true, time.Second, time.Second, 1, false},
		"Redis has refused the calls":    {false, time.Minute, time.Second, 1, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			v := &verdict{isKnown: true, others: 2}
			v.succeed()
			v.fail(tt.isOutage)
			time.Sleep(tt.lasts)
			v.succeed()
			time.Sleep(tt.endedAgo)
			v.succeed()
			if got := v.awaitsOthers(tt.present); got != tt.want {
				t.Errorf("%s: awaited: %v, want %v", name, got, tt.want)
			}
		})
	}
}
