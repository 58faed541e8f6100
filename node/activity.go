package node

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/kelpiehq/kelpie/internal/store"
)

const activityEvery = 10 * time.Second

// activities has what this node adds to the history: how long jobs waited, and which kinds
// complete. It is bounded like the labels of the metrics.
type activities struct {
	mu  sync.Mutex
	all map[kindOf]*store.Activity
}

func (a *activities) of(queue, kind string) *store.Activity {
	k := kindOf{queue, kind}
	if k == (kindOf{"other", "other"}) { // no real queue, so it is never sent
		return &store.Activity{}
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.all == nil {
		a.all = map[kindOf]*store.Activity{}
	}
	if a.all[k] == nil {
		a.all[k] = &store.Activity{Queue: queue, Kind: kind}
	}
	return a.all[k]
}

func (a *activities) list() []*store.Activity {
	a.mu.Lock()
	defer a.mu.Unlock()
	return slices.Collect(maps.Values(a.all))
}

// activityLoop sends the activities until ctx ends. An idle node makes no call.
func (s *session) activityLoop(ctx context.Context) {
	for sleep(ctx, activityEvery) {
		call, cancel := context.WithTimeout(ctx, callTimeout)
		if err := s.node.redis.data.Store().SendActivity(call, s.node.metrics.activities.list()); err != nil {
			s.log.Debug().Err(err).Msg("could not write the history") // other loops report the trouble of Redis
		}
		cancel()
	}
}
