package nodestore

import (
	"cmp"
	"context"
	"encoding/json"
	"slices"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/store"
)

// Commands such as "kelpie nodes" learn from Redis which nodes are running, and which have crashed and not come
// back. Redis knows a node by its session, which is one run of the node. The sorted set "sessions" contains each
// live session with the time of its last heartbeat, and the hash "nodes" contains the description that each session
// has stored. A request to drain goes through Redis too, so the operator needs no connection to the node.

// Nodes returns the live nodes, sorted by name, with one entry for each session (see NodeInfo.Session). If a
// node has not described itself yet, its entry contains only Name, Session and the fields that come from Redis.
func (c Store) Nodes(ctx context.Context) ([]NodeInfo, error) {
	pipe := c.Pipeline() // no MULTI: a full Redis refuses even reads in it
	beats := pipe.ZRangeWithScores(ctx, c.Keys.Shared("sessions"), 0, -1)
	infos := pipe.HGetAll(ctx, c.Keys.Shared("nodes"))
	epoch, now := pipe.Get(ctx, c.Keys.Shared("epoch")), pipe.Time(ctx)
	lock := pipe.Get(ctx, c.Keys.Shared("sweeper"))
	cmds, err := pipe.Exec(ctx)
	if store.IsWrongType(lock.Err()) { // list the nodes without a sweeper; "kelpie sweeper" reports the damaged lock
		cmds, err = cmds[:len(cmds)-1], nil
	}
	if err := store.PipelineError(cmds, err); err != nil {
		return nil, store.Wrap("list nodes", "", "", err)
	}
	out := make([]NodeInfo, 0, len(beats.Val()))
	for _, z := range beats.Val() {
		out = append(out, nodeInfo(z, infos.Val(), lock.Val(), epoch.Val(), now.Val()))
	}
	slices.SortFunc(out, func(a, b NodeInfo) int { return cmp.Compare(a.Name+a.Session, b.Name+b.Session) })
	return out, nil
}

// nodeInfo builds the NodeInfo of one session. z contains the session and the time of its last heartbeat, and
// infos contains the JSON with which each session has described itself.
func nodeInfo(z redis.Z, infos map[string]string, lock, epoch string, now time.Time) NodeInfo {
	session := z.Member.(string)
	n := NodeInfo{}
	_ = json.Unmarshal([]byte(infos[session]), &n) // unreadable fields stay empty
	n.Session, n.Name = session, cmp.Or(n.Name, jobdata.NodeName(session))
	n.Heartbeat = time.UnixMilli(int64(z.Score)).UTC()
	n.HeartbeatAge = now.Sub(n.Heartbeat).Abs()
	n.Sweeper = store.LockHolder(lock) == session
	if n.Sweeper {
		n.Epoch = jobdata.ParseInt(epoch)
	}
	return n
}

// LostNode is a node that was declared dead, for example after a crash, and has not come back.
type LostNode struct {
	// Name is the name of the node, and Session identifies its run that was declared dead.
	Name, Session string

	// Heartbeat is the time of the node's last heartbeat, by Redis's clock.
	Heartbeat time.Time

	// HeartbeatAge is the time since Heartbeat, by Redis's clock.
	HeartbeatAge time.Duration
}

// LostNodes returns the nodes that were declared dead and whose last heartbeat is at most 24 hours old, sorted
// by name. It leaves out a node if a node of the same name is running again, or has shut down cleanly since.
func (c Store) LostNodes(ctx context.Context) ([]LostNode, error) {
	pipe := c.Pipeline()
	lost := pipe.ZRangeWithScores(ctx, c.Keys.Shared("lost"), 0, -1)
	ended := pipe.ZRangeWithScores(ctx, c.Keys.Shared("condemned"), 0, -1)
	live := pipe.ZRange(ctx, c.Keys.Shared("sessions"), 0, -1)
	now := pipe.Time(ctx)
	if err := store.PipelineError(pipe.Exec(ctx)); err != nil {
		return nil, store.Wrap("list lost nodes", "", "", err)
	}
	last := map[string]string{} // the latest session of each node name
	endedAt := map[string]float64{}
	for _, z := range ended.Val() { // in the order of their end
		endedAt[z.Member.(string)] = z.Score
		last[jobdata.NodeName(z.Member.(string))] = z.Member.(string)
	}
	for _, session := range live.Val() {
		last[jobdata.NodeName(session)] = session
	}
	var out []LostNode
	for _, z := range lost.Val() {
		if at, ok := endedAt[z.Member.(string)]; ok {
			z.Score = min(z.Score, at) // the clock may have been set back after its last heartbeat
		}
		n := LostNode{Session: z.Member.(string), Heartbeat: time.UnixMilli(int64(z.Score)).UTC()}
		n.Name, n.HeartbeatAge = jobdata.NodeName(n.Session), max(now.Val().Sub(n.Heartbeat), 0)
		if last[n.Name] == n.Session && n.HeartbeatAge <= 24*time.Hour {
			out = append(out, n)
		}
	}
	slices.SortFunc(out, func(a, b LostNode) int { return cmp.Compare(a.Name, b.Name) })
	return out, nil
}

// DrainNodes marks sessions in Redis, so that their nodes take no new jobs. A node learns of its mark from the reply
// to its next heartbeat. queue.Client.DrainNodes describes the effect.
func (c Store) DrainNodes(ctx context.Context, sessions ...string) error {
	fields := make([]any, 0, 2*len(sessions))
	for _, s := range sessions {
		fields = append(fields, drainMark+s, "1")
	}
	if len(fields) == 0 {
		return nil
	}
	return store.Wrap("drain", "", "", c.Force(ctx, func(pipe store.Pipe) {
		for some := range slices.Chunk(fields, 2000) {
			pipe.HSet(ctx, c.Keys.Shared("meta"), some...)
		}
	}))
}

// ResumeNodes undoes DrainNodes: the nodes take jobs again after their next heartbeat.
// Repeated calls are harmless.
func (c Store) ResumeNodes(ctx context.Context, sessions ...string) error {
	fields := make([]string, len(sessions))
	for i, s := range sessions {
		fields[i] = drainMark + s
	}
	if len(fields) == 0 {
		return nil
	}
	return store.Wrap("resume", "", "", c.Redis.HDel(ctx, c.Keys.Shared("meta"), fields...).Err())
}

// drainMark, followed by a session, is the name of a field in the shared hash meta. The field tells that session to
// drain. A heartbeat reads meta anyway, so the mark costs no extra command. If the session ends just as it is
// marked, the next sweeper removes the field.
const drainMark = "drain "
