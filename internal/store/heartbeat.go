package store

import (
	"cmp"
	"context"
	"os"
	"regexp"
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobdata"
)

// A node that crashes cannot say so, and its jobs would stay active forever. So each node regularly stores Redis's
// time under its session, which is the identity under which it owns jobs. If this heartbeat stops for too long,
// another node declares the session dead (MarkDead), and the sweeper recovers its jobs.
//
// Every node makes this call all the time, so the call also carries the other things that a node must send or learn
// regularly: its description, who the sweeper is, whether the node should drain, and whether Redis has lost data.

// Heartbeat is the request with which a node shows that it is alive.
type Heartbeat struct {
	Session string
	All     bool   // return the heartbeats of all sessions
	Info    []byte // the node's description as JSON, for the hash nodes; nil if unchanged
	Bye     bool   // this is the last heartbeat, and the session ends
	Drained bool   // the node drains at an operator's request
	Silent  SilentQuery
	Marker  Marker
}

// SilentQuery makes a Heartbeat list only the sessions whose last heartbeat is old. Unlike a list of all sessions,
// its cost does not grow with the number of live nodes. The reply also lists the eight newest heartbeats, and the
// heartbeat of the sweeper. If Redis has lost writes, or its clock was set back, the reply lists all sessions.
type SilentQuery struct {
	For      time.Duration // list heartbeats at least this old, by Redis's clock; 0: no query
	AllUpTo  int           // list all sessions if there are no more than these
	Previous int64         // the caller's last heartbeat (Redis ms), or 0
	Earliest int64         // if Redis's clock is before this time (ms), it counts as set back
	Also     []string      // sessions to list in any case
}

// HeartbeatReply is the reply to a Heartbeat.
type HeartbeatReply struct {
	Known  bool             // the nodes hash had this session, before this heartbeat
	Lock   string           // the value of the sweeper's lock; "" if nobody holds the lock
	Holder string           // the session that holds the lock
	Pulse  int64            // the last heartbeat of Holder (Redis ms); 0 if it has none
	All    map[string]int64 // session -> heartbeat, if requested
	Drain  bool             // the node must drain; see queue.Client.DrainNodes
	At     time.Time        // by Redis's clock
	Marker MarkerReply

	Sessions int  // the number of sessions before this heartbeat
	Partial  bool // All has only what SilentQuery asks for
	Forgot   bool // the caller's last heartbeat in Redis was not SilentQuery.Previous
}

// Heartbeat records a heartbeat for a session. It returns jobdata.ErrGone if the session was declared dead, which
// cannot be undone. It returns jobdata.ErrFormat, and changes nothing, if the data in Redis belongs to another
// major version.
func (c *Store) Heartbeat(ctx context.Context, b Heartbeat) (HeartbeatReply, error) {
	args := []any{b.Session, Flag(b.All), b.Info, Flag(b.Bye), jobdata.FormatVersion, Flag(b.Drained)}
	q, silent := b.Silent, int64(0)
	if q.For > 0 {
		silent = max(q.For.Milliseconds(), 1)
	}
	args = append(args, silent, q.AllUpTo, q.Previous, q.Earliest, b.Marker.Owner, b.Marker.Confirmed)
	for _, session := range q.Also {
		args = append(args, session)
	}
	r, err := c.Run(c.Cluster.Insist(ctx), BeatScript, jobdata.SharedName, args...)
	if err != nil {
		return HeartbeatReply{}, Wrap("beat", "", "", err)
	}
	c.ClockOf(jobdata.SharedName).Saw(r.Int(1))
	switch r.Status() {
	case "LOST":
		return HeartbeatReply{}, Wrap("beat", "", "", jobdata.ErrGone)
	case "FORMAT":
		return HeartbeatReply{}, Wrap("beat", "", "", foreign(r.Str(2)))
	}
	out := HeartbeatReply{
		Known: r.Str(2) == "1", Lock: r.Str(3), Holder: LockHolder(r.Str(3)), Pulse: r.Int(4), Drain: r.Str(6) == "1",
		At: time.UnixMilli(r.Int(1)).UTC(), Sessions: int(r.Int(7)), Partial: r.Int(8) == 1, Forgot: r.Int(9) == 1,
		Marker: MarkerReply{r.Int(10), r.Int(11) == 1},
	}
	if b.All || b.Silent.For > 0 {
		list := r.List(5)
		out.All = make(map[string]int64, len(list)/2)
		for i := 0; i+1 < len(list); i += 2 {
			out.All[list.Str(i)] = list.Int(i + 1)
		}
		if out.Pulse > 0 {
			out.All[out.Holder] = out.Pulse
		}
	}
	return out, nil
}

// LockTokenLength is the length of the random token with which redislock begins the value of the sweeper
// lock. The id of the session that holds the lock follows it.
const LockTokenLength = 22

// LockHolder returns the session id in a value of the sweeper lock, or "" if there is none.
func LockHolder(value string) string {
	if len(value) <= LockTokenLength {
		return ""
	}
	return value[LockTokenLength:]
}

// MarkDeadResult is the result of MarkDead.
type MarkDeadResult string

// Done means that the session is now dead. Alive means that it has sent a newer heartbeat, and Absent that it does
// not exist.
const (
	Done   MarkDeadResult = "DONE"
	Alive  MarkDeadResult = "ALIVE"
	Absent MarkDeadResult = "ABSENT"
)

// MarkDead declares a session dead if its last heartbeat is still beat. So a node stays alive if its heartbeat
// arrives while the caller is deciding.
func (c *Store) MarkDead(ctx context.Context, session string, beat int64) (MarkDeadResult, error) {
	r, err := c.Run(ctx, CondemnScript, jobdata.SharedName, session, beat)
	if err != nil {
		return "", Wrap("condemn", "", "", err)
	}
	return MarkDeadResult(r.Status()), nil
}

// LastBeat returns the heartbeat of a session (Redis ms), and false if it has none.
func (c *Store) LastBeat(ctx context.Context, session string) (int64, bool, error) {
	v, err := c.Redis.ZScore(ctx, c.Keys.Shared("sessions"), session).Result()
	if IsNil(err) {
		return 0, false, nil
	}
	return int64(v), err == nil, Wrap("read", "", "", err)
}

// MaxNodeName is the maximum length of a node's name. It leaves room for the suffix that a session id adds to the
// name: see jobdata.NodeName.
const MaxNodeName = 80

var notInName = regexp.MustCompile(`[^A-Za-z0-9._-]+`)

// DefaultNodeName returns HOST or HOST-INSTANCE.
func DefaultNodeName(instance string) string {
	host, _ := os.Hostname()
	host = strings.Trim(notInName.ReplaceAllString(host, "-"), "-.")
	host = cmp.Or(host[:min(len(host), MaxNodeName)], "node")
	if instance == "" {
		return host
	}
	return host + "-" + instance
}

func IsWrongType(err error) bool { return err != nil && strings.Contains(err.Error(), "WRONGTYPE") }

// GossipKey returns the gossip encryption key that all nodes of a namespace share. If there is
// none yet, it stores offered. With a nil offer it only reads, and may return nil.
func (c *Store) GossipKey(ctx context.Context, offered []byte) ([]byte, error) {
	key := c.Keys.Shared("gossip")
	if offered != nil {
		if err := c.Force(ctx, func(pipe Pipe) { pipe.SetNX(ctx, key, offered, 0) }); err != nil {
			return nil, Wrap("gossip key", "", "", err)
		}
	}
	v, err := c.Redis.Get(ctx, key).Bytes()
	if IsNil(err) && offered == nil {
		return nil, nil
	}
	return v, Wrap("gossip key", "", "", err)
}
