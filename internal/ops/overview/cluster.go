package overview

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/ops/stuck"
	"github.com/kelpiehq/kelpie/internal/ops/view"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/nodestore"
	"github.com/kelpiehq/kelpie/internal/store/sweepstore"
	"github.com/kelpiehq/kelpie/queue"
)

// Each poll begins with what concerns the whole namespace: the nodes, the sweeper, the audit log and the silences.
// ("Cluster" here means the nodes, and not a Redis Cluster.) One pipeline reads the nodes, and a cheap indicator of
// change for everything else, such as the newest entry of the audit log. The larger reads are repeated only when
// their indicator changes.

// cluster is what the reader knows of the shared keys, which belong to no single queue.
type cluster struct {
	parts          map[string]part
	descriptions   map[string]nodestore.NodeInfo // a cache by JSON text, because parsing is slow for nodes with many queues
	live           []nodestore.NodeInfo
	lost           []nodestore.LostNode
	silences       map[string]store.Silence
	noSweeperSince time.Time // by Redis's clock
}

// part records the last read of something that is read again only when its version changes, or after 30 s.
type part struct {
	version string
	readAt  time.Time
}

func (r *reader) readPart(name string, version any, read func() error) error {
	now := part{fmt.Sprint(version), time.Now()}
	if old := r.parts[name]; old.version == now.version && time.Since(old.readAt) < 30*time.Second {
		return nil
	}
	if err := read(); errors.Is(err, queue.ErrWrongType) {
		r.noteUnread("the cluster", err)
	} else if err != nil {
		return err
	}
	r.parts[name] = now
	return nil
}

func (r *reader) readCluster(ctx context.Context) error {
	pipe, key := r.store.Pipeline(), r.store.Keys.Shared
	beats, now := pipe.ZRangeWithScores(ctx, key("sessions"), 0, -1), pipe.Time(ctx)
	lock, lockTTL, epoch := pipe.Get(ctx, key("sweeper")), pipe.PTTL(ctx, key("sweeper")), pipe.Get(ctx, key("epoch"))
	queues, meta := pipe.SCard(ctx, key("queues")), pipe.HMGet(ctx, key("meta"), "schedules", "flows")
	act, death := pipe.LRange(ctx, key("acts"), 0, 0), pipe.LRange(ctx, key("deaths"), 0, 0)
	routine := pipe.LRange(ctx, key("routine"), 0, 0)
	ended, silenced := pipe.ZRange(ctx, key("condemned"), -1, -1), pipe.HGetAll(ctx, key("silenced"))
	descriptions, losses := pipe.HGetAll(ctx, key("nodes")), pipe.ZRangeWithScores(ctx, key("losses"), 0, -1)
	store.SendPipeline(ctx, pipe)
	if err := cmp.Or(beats.Err(), now.Err(), queues.Err(), descriptions.Err()); err != nil {
		return store.WrapError("list nodes", err)
	}
	s := &r.known
	s.At, s.Losses = now.Val().UTC(), store.ParseLosses(losses.Val())
	versions := store.Reply(meta.Val())
	if versions.Str(1) != "" && !s.Flows.Used {
		s.Flows = Flows{Used: true, Unread: true}
	}
	live := WithoutReplaced(r.parseNodes(beats.Val(), descriptions.Val(), store.LockHolder(lock.Val()), jobdata.ParseInt(epoch.Val())))
	err := cmp.Or(
		r.readPart("queues", []any{queues.Val(), act.Val()}, func() error { return r.readNames(ctx) }),
		r.readPart("schedules", []any{versions.Str(0), act.Val()}, func() error { r.schedulesDue = time.Time{}; return nil }),
		r.readPart("acts", []any{act.Val(), routine.Val()}, func() (err error) { s.AuditLog, err = r.store.AuditLog(ctx, store.MaxAuditEntries); return err }),
		r.readPart("deaths", death.Val(), func() (err error) { s.Deaths, err = sweepstore.Of(r.store).Deaths(ctx); return err }),
		r.readPart("lost", []any{ended.Val(), len(live)}, func() (err error) { r.lost, err = nodestore.Of(r.client).LostNodes(ctx); return err }),
		r.readPart("silences", silenced.Val(), func() (err error) { r.silences, err = r.store.Silences(ctx, s.At); return err }),
		r.readSweeper(ctx, live, lock.Val(), lockTTL.Val()),
	)
	r.live, s.Workers = live, view.PullWorkers(live)
	s.Served, s.Nodes = stuck.ServedBy(live), view.Map(live, func(n nodestore.NodeInfo) Node { return Node{n, stateOf(n)} })
	for _, n := range r.lost {
		s.Nodes = slices.DeleteFunc(s.Nodes, func(o Node) bool { return o.Session == n.Session }) // it died between the two reads
		s.Nodes = append(s.Nodes, Node{nodestore.NodeInfo{Name: n.Name, Session: n.Session, Heartbeat: n.Heartbeat, HeartbeatAge: s.At.Sub(n.Heartbeat)}, Dead})
	}
	slices.SortFunc(s.Nodes, func(a, b Node) int { return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.Session, b.Session)) })
	return err
}

func (r *reader) parseNodes(beats []redis.Z, texts map[string]string, sweeper string, epoch int64) []nodestore.NodeInfo {
	parsed := r.descriptions
	r.descriptions = map[string]nodestore.NodeInfo{}
	return view.Map(beats, func(z redis.Z) nodestore.NodeInfo {
		session := z.Member.(string)
		n, ok := parsed[texts[session]]
		if !ok {
			_ = json.Unmarshal([]byte(texts[session]), &n) // unreadable fields stay empty
		}
		r.descriptions[texts[session]] = n
		n.Session, n.Name = session, cmp.Or(n.Name, jobdata.NodeName(session))
		n.Heartbeat = time.UnixMilli(int64(z.Score)).UTC()
		n.HeartbeatAge = r.known.At.Sub(n.Heartbeat).Abs()
		if session == sweeper {
			n.Sweeper, n.Epoch = true, epoch
		}
		return n
	})
}

// stateOf returns the state of a node that is not dead. A node is suspected once it has missed two heartbeats.
func stateOf(n nodestore.NodeInfo) NodeState {
	switch {
	case n.HeartbeatAge > max(2*time.Duration(n.HeartbeatMS)*time.Millisecond, time.Second):
		return Suspected
	case n.Draining:
		return Draining
	}
	return Running
}

// WithoutReplaced leaves out each silent session of a node that is running under another session. Such an old
// session stays in the list after a crash or a restore, until the sweeper marks it dead.
func WithoutReplaced(nodes []nodestore.NodeInfo) []nodestore.NodeInfo {
	runs := map[string]bool{}
	for _, n := range nodes {
		runs[n.Name] = runs[n.Name] || stateOf(n) != Suspected
	}
	return filter(nodes, func(n nodestore.NodeInfo) bool { return stateOf(n) != Suspected || !runs[n.Name] })
}

// readSweeper finds out who the sweeper is, or since when there has been none. value and ttl are the replies of GET
// and PTTL for the sweeper's lock. If a live node holds the lock and the lock expires as usual, no further read is
// needed. Otherwise the lock is inspected. If it only blocks the election, its holder is not the sweeper, and loses
// that mark in live.
func (r *reader) readSweeper(ctx context.Context, live []nodestore.NodeInfo, value string, ttl time.Duration) error {
	holder := slices.IndexFunc(live, func(n nodestore.NodeInfo) bool { return n.Sweeper })
	if holder >= 0 && ttl >= 0 && ttl <= view.LockTTL {
		leader := view.Leader{Epoch: live[holder].Epoch, Holder: live[holder], Alive: true}
		leader.Found.Kind = "string"
		r.known.Sweeper, r.noSweeperSince = view.SweeperOf(leader), time.Time{}
		delete(r.parts, "sweeper")
		return nil
	}
	if r.noSweeperSince.IsZero() || r.noSweeperSince.After(r.known.At) {
		r.noSweeperSince = r.known.At
	}
	if !slices.ContainsFunc(live, func(n nodestore.NodeInfo) bool { return stateOf(n) != Suspected || n.HeartbeatAge < noSweeperFor }) {
		r.noSweeperSince = r.known.At.Add(-noSweeperFor) // no node is left to take the lock
	}
	err := r.readPart("sweeper", []any{value, len(live), ttl / time.Second}, func() error {
		leader, err := view.ReadLeader(ctx, r.client)
		if r.known.Sweeper = view.SweeperOf(leader); leader.Found.Blocks(view.LockTTL) != "" { // waiting cannot help
			r.noSweeperSince = r.known.At.Add(-noSweeperFor)
		}
		return err
	})
	if holder >= 0 && r.known.Sweeper.Trouble == "" {
		r.noSweeperSince = time.Time{}
	} else if holder >= 0 {
		live[holder].Sweeper = false
	}
	return err
}
