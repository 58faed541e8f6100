package store

import (
	"cmp"
	"context"
	"slices"
	"time"
)

// A flow is a graph of steps whose jobs can be in several queues, so its own state belongs to no queue. All flows
// share one hash tag instead, which puts their keys on one master of a Redis Cluster. The functions below name
// these keys, run scripts on them, and prepare a client to start a flow. Package internal/features/flows contains
// the logic of flows.

// FlowsName is the hash tag of the keys of all flows. No queue can have this name.
const FlowsName = ":flows"

// keysOfOneFlow exist for each flow. The other keys under FlowsName are shared by all flows.
var keysOfOneFlow = []string{"record", "entries", "open", "errors", "failures", "retrying"}

// Flow returns the Redis key with the name what for the flow uid. If all flows share that key, uid is
// ignored. Every such key has the hash tag FlowsName.
func (k Keys) Flow(uid, what string) string {
	if slices.Contains(keysOfOneFlow, what) {
		what = uid + ":" + what
	}
	return k.Of(FlowsName, what)
}

// OfFlow is Flow for several names.
func (k Keys) OfFlow(uid string, names []string) []string {
	keys := make([]string, len(names))
	for i, name := range names {
		keys[i] = k.Flow(uid, name)
	}
	return keys
}

// RunOnFlow runs a script on the keys of a flow.
func (c *Store) RunOnFlow(ctx context.Context, s *Script, uid string, args ...any) (Reply, error) {
	r, err := s.Run(ctx, c.Redis, c.Keys.OfFlow(uid, s.Keys), args)
	c.ClockOf(FlowsName).Saw(r.Int(1))
	return r, err
}

// PrepareFlow must succeed before a client writes a new flow. It checks the format of the data, and returns the time of
// the Redis that stores the flows. It also makes sure that the shared key "meta" has the field "flows", because the
// sweeper does no work on flows until it sees that field. All this usually takes one round trip.
func (c *Store) PrepareFlow(ctx context.Context) (time.Time, error) {
	pipe, meta := c.Pipeline(), c.Keys.Shared("meta")
	format, known := pipe.Get(ctx, c.Keys.Shared("format")), pipe.HExists(ctx, meta, "flows")
	if c.Cluster != nil {
		pipe.HLen(ctx, c.Keys.Flow("", "meta")) // TIME has no key, so this command routes it to the master of the flows
	}
	now, sent := pipe.Time(ctx), time.Now()
	SendPipeline(ctx, pipe)
	err := cmp.Or(checkFormat(format.Result()), known.Err(), now.Err())
	if err != nil {
		return time.Time{}, err
	}
	c.ClockOf(FlowsName).Saw(now.Val().UnixMilli())
	if !known.Val() {
		err = c.Redis.HSet(ctx, meta, "flows", "1").Err()
	}
	if err == nil {
		c.prepared.Store(&flowPreparation{sent, time.Since(sent)})
	}
	return now.Val(), err
}

// flowPreparation records when the last successful call of PrepareFlow was sent, and how long it took.
type flowPreparation struct {
	sent time.Time
	took time.Duration
}

// GuessFlowTime lets a client that starts many flows skip the round trip of PrepareFlow. ok is true if PrepareFlow
// has succeeded within the last second. now is then an estimate of Redis's time, and tolerance says how far Redis's
// clock may be past that estimate when a call arrives there. flowstart.lua checks the estimate, so an accepted
// estimate is about as exact as the time from PrepareFlow.
func (c *Store) GuessFlowTime() (now time.Time, tolerance time.Duration, ok bool) {
	last := c.prepared.Load()
	if last == nil || time.Since(last.sent) > time.Second {
		return time.Time{}, 0, false
	}
	return c.ClockOf(FlowsName).Estimate(), last.took + 5*time.Millisecond, true
}
