package store

import (
	"context"
	"strings"
	"time"
)

// Heartbeat is a node's sign of life.
type Heartbeat struct {
	Session string
	All     bool   // return everybody's heartbeats
	Info    []byte // JSON for the nodes hash; nil if unchanged
	Bye     bool   // the last one: the session ends
	Drained bool   // it drains, since it was told to
}

// HeartbeatReply is the answer to a Beat.
type HeartbeatReply struct {
	Known  bool             // the nodes hash had this session, before this heartbeat
	Lock   string           // value of the sweeper lock, "" if nobody holds it
	Holder string           // session that holds it
	Pulse  int64            // heartbeat of the holder (Redis ms), 0 if it has none
	All    map[string]int64 // session -> heartbeat, where wanted
	Drain  bool             // the session shall drain, see Client.Drain
	At     time.Time        // by Redis's clock
}

// Heartbeat says "now" for a session. ErrGone: the session was declared dead and never
// comes back. ErrFormat: the data belong to another major version; nothing was done.
func (c *Store) Heartbeat(ctx context.Context, b Heartbeat) (HeartbeatReply, error) {
	r, err := c.Run(ctx, BeatScript, SharedName, b.Session, Flag(b.All), b.Info, Flag(b.Bye), FormatVersion, Flag(b.Drained))
	if err != nil {
		return HeartbeatReply{}, Wrap("beat", "", "", err)
	}
	c.Clock.Saw(r.Int(1))
	switch r.Status() {
	case "LOST":
		return HeartbeatReply{}, Wrap("beat", "", "", ErrGone)
	case "FORMAT":
		return HeartbeatReply{}, Wrap("beat", "", "", foreign(r.Str(2)))
	}
	out := HeartbeatReply{
		Known: r.Str(2) == "1", Lock: r.Str(3), Holder: LockHolder(r.Str(3)), Pulse: r.Int(4), Drain: r.Str(6) == "1",
		At: time.UnixMilli(r.Int(1)).UTC(),
	}
	if b.All {
		list := r.List(5)
		out.All = make(map[string]int64, len(list)/2)
		for i := 0; i+1 < len(list); i += 2 {
			out.All[list.Str(i)] = list.Int(i + 1)
		}
	}
	return out, nil
}

// LockTokenLength is the length of redislock's random token; the session follows.
const LockTokenLength = 22

func LockHolder(value string) string {
	if len(value) <= LockTokenLength {
		return ""
	}
	return value[LockTokenLength:]
}

// MarkDeadResult is the answer to Condemn.
type MarkDeadResult string

// Done: the session is dead for ever. Alive: it has beaten since. Absent: there
// is no such session.
const (
	Done   MarkDeadResult = "DONE"
	Alive  MarkDeadResult = "ALIVE"
	Absent MarkDeadResult = "ABSENT"
)

// MarkDead declares a session dead, if its heartbeat is still the one given.
func (c *Store) MarkDead(ctx context.Context, session string, beat int64) (MarkDeadResult, error) {
	r, err := c.Run(ctx, CondemnScript, SharedName, session, beat)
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

// NodeName returns the node's name in a session id, "<name>-<boot suffix>".
func NodeName(session string) string {
	if i := strings.LastIndexByte(session, '-'); i > 0 {
		return session[:i]
	}
	return session
}

func IsWrongType(err error) bool { return err != nil && strings.Contains(err.Error(), "WRONGTYPE") }

// GossipKey returns the key that encrypts gossip, and stores the one offered if
// there is none yet: all nodes of a job space get the same. Who offers nil only asks,
// and gets nil if there is none.
func (c *Store) GossipKey(ctx context.Context, offered []byte) ([]byte, error) {
	key := c.Keys.Shared("gossip")
	if offered != nil {
		if err := c.Redis.SetNX(ctx, key, offered, 0).Err(); err != nil {
			return nil, Wrap("gossip key", "", "", err)
		}
	}
	v, err := c.Redis.Get(ctx, key).Bytes()
	if IsNil(err) && offered == nil {
		return nil, nil
	}
	return v, Wrap("gossip key", "", "", err)
}
