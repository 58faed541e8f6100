package node

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/rs/zerolog"

	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/node/internal/conns"
	"github.com/kelpiehq/kelpie/node/internal/waits"
)

// slotsEvery is how often a node asks a cluster for masters that no call has led it to.
const slotsEvery = time.Minute

// lossDetector notices that Redis has lost data, with a store.Marker on each master. It belongs
// to the node, since a loss may also end the session. It is safe for concurrent use.
type lossDetector struct {
	failovers failoverJudge

	mu         sync.Mutex
	owner      string                     // of the markers, if they come from the state directory
	confirmed  map[string]confirmedMarker // by hash tag
	unrecorded []noticedLoss
}

type confirmedMarker struct {
	value int64
	sent  time.Time // zero if an earlier process sent it
}

type noticedLoss struct {
	store.Loss
	last confirmedMarker
}

// marker returns what to send to the master of a hash tag.
func (n *Node) marker(tag string) store.Marker {
	n.losses.mu.Lock()
	defer n.losses.mu.Unlock()
	return store.Marker{Owner: cmp.Or(n.losses.owner, n.first), Confirmed: n.losses.confirmed[tag].value}
}

// checkMarker applies the reply to a marker. It logs a loss, and keeps it for recordLosses.
func (s *session) checkMarker(st *store.Store, tag string, sent time.Time, reply store.MarkerReply) {
	d := &s.node.losses
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.confirmed == nil {
		d.confirmed = map[string]confirmedMarker{}
	}
	d.failovers.seeMaster(st.Sentinel.Master())
	if !reply.Lost {
		d.confirmed[tag] = confirmedMarker{reply.Value, sent}
		return
	}
	loss := noticedLoss{store.Loss{Master: st.MasterOf(tag)}, d.confirmed[tag]}
	if reply.Value > 0 {
		loss.Back = time.Duration(loss.last.value-reply.Value) * time.Millisecond
	}
	delete(d.confirmed, tag)
	waits.Notify(s.redisLostData)
	if d.failovers.takes(loss) {
		s.log.Warn().Dur("back_ms", loss.Back).Msg("the new master lacks the last heartbeats; checking whether jobs change")
		return
	}
	d.announceLocked(&s.log, loss)
}

func (d *lossDetector) announceLocked(log *zerolog.Logger, loss noticedLoss) {
	line := log.Error()
	if loss.Back > 0 {
		line = line.Dur("back_ms", loss.Back)
	}
	if loss.Master != "" {
		line = line.Str("master", loss.Master)
	}
	line.Msg("Redis has lost data: jobs may be missing, and finished jobs may run again")
	d.unrecorded = append(d.unrecorded, loss)
}

// watchLosses restores the markers, and starts the loops of the detector that outlast a session.
func (n *Node) watchLosses() (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var loops sync.WaitGroup
	if file, ok := newMarkerFile(n.state, n.cfg); ok && n.dev == nil {
		n.losses.restore(file.read())
		loops.Go(func() { n.saveMarkers(ctx, file) })
	}
	if mayStepBack(n.redis.ControlClient) {
		n.losses.failovers.doubts = make(chan noticedLoss, maxDoubts)
		loops.Go(func() { n.losses.judgeFailovers(ctx, n.redis.Data, &n.log) })
	}
	return func() {
		cancel()
		loops.Wait()
	}
}

// record stores the loss, unless another node has. now is the time of Redis.
func (l noticedLoss) record(ctx context.Context, st *store.Store, now time.Time) error {
	if !l.last.sent.IsZero() {
		return st.RecordLoss(ctx, l.Loss, now.Add(-time.Since(l.last.sent)))
	}
	// Masters may have changed while this node was away, so a record about any of them counts.
	since := time.UnixMilli(l.last.value)
	known, err := st.Losses(ctx)
	if err != nil || len(known) > 0 && known[0].At.After(since) {
		return err
	}
	return st.RecordLoss(ctx, l.Loss, since)
}

// recordLosses stores the noticed losses, which makes them problems. It follows a heartbeat whose
// marker was confirmed: if Redis loses the record too, the node notices that. now is the time
// in the reply to that heartbeat.
func (s *session) recordLosses(ctx context.Context, now time.Time) {
	d := &s.node.losses
	d.mu.Lock()
	losses := d.unrecorded
	d.mu.Unlock()
	for _, l := range losses {
		if err := l.record(ctx, s.node.redis.Control.Store(), now); err != nil {
			s.node.redis.Warn("record a loss of data", err)
			return
		}
		d.mu.Lock()
		d.unrecorded = d.unrecorded[1:]
		d.mu.Unlock()
	}
}

// markerLoop keeps markers on the masters of a cluster that get no heartbeats, until ctx ends.
// With many nodes only those that watch all sessions do so.
func (s *session) markerLoop(ctx context.Context) {
	st := s.node.redis.Data.Store()
	if st.Cluster == nil {
		return
	}
	var calls sync.WaitGroup
	defer calls.Wait()
	var busy sync.Map // tags with a call in flight: a master that hangs must not delay the others
	for refreshed, more := time.Now(), true; more; more = waits.Sleep(ctx, s.node.cfg.Heartbeat) {
		var wanted []string
		if s.watchesAllSessions() {
			if time.Since(refreshed) > slotsEvery {
				refreshed = time.Now()
				calls.Go(func() { _ = st.Cluster.Refresh(ctx) }) // else the known masters get markers
			}
			wanted, _ = st.MarkerTags(ctx) // other loops report the trouble of Redis
		}
		for _, tag := range slices.Compact(slices.Sorted(slices.Values(append(s.node.losses.tags(), wanted...)))) {
			if _, inFlight := busy.LoadOrStore(tag, true); !inFlight {
				calls.Go(func() {
					defer busy.Delete(tag)
					s.mark(ctx, st, tag, slices.Contains(wanted, tag))
				})
			}
		}
	}
}

// mark sends one marker. One that is not wanted any more is checked a last time: its slot may
// have another master because the old one is gone with its data.
func (s *session) mark(ctx context.Context, st *store.Store, tag string, wanted bool) {
	ctx, cancel := context.WithTimeout(ctx, conns.BeatTimeout)
	defer cancel()
	sent := time.Now()
	reply, err := st.Mark(ctx, tag, s.node.marker(tag))
	if err != nil {
		s.log.Debug().Err(err).Msg("could not write a marker")
		return
	}
	if s.checkMarker(st, tag, sent, reply); !wanted {
		s.node.losses.forget(tag)
	}
}

// tags returns the hash tags of the confirmed markers, without that of the heartbeats.
func (d *lossDetector) tags() []string {
	d.mu.Lock()
	defer d.mu.Unlock()
	return slices.DeleteFunc(slices.Collect(maps.Keys(d.confirmed)), func(tag string) bool { return tag == store.SharedName })
}

func (d *lossDetector) forget(tag string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	delete(d.confirmed, tag)
}

var dataLosses = desc("redis_data_losses", "Losses of data in Redis that nodes have noticed and nobody has silenced.")

func (s sample) losses(ctx context.Context, st *store.Store) {
	if all, err := st.Losses(ctx); err == nil {
		s.gauge(dataLosses, float64(len(slices.DeleteFunc(all, func(l store.Loss) bool { return l.Silenced }))))
	}
}
