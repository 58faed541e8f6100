package cluster

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"strconv"
	"strings"
	"time"

	"github.com/hashicorp/memberlist"
)

// memberlist tells its user about events through callbacks: a member has joined, changed or died, or a message has
// arrived. This file receives them, and copies what they say into the table of members or the inbox.
//
// It also sends direct messages, which are single datagrams to one member. A node that shuts down uses them to say
// goodbye. memberlist reports a departure and a death through the same callback, so without the goodbye a clean
// shutdown would look like a crash.

// delegate implements the callbacks of memberlist. They can be called before Create has returned, and after
// Shutdown. memberlist holds its locks meanwhile, so a callback that calls into memberlist would deadlock.
// memberlist also reuses the memory that it passes, so a callback must copy what it keeps.
type delegate struct{ c *Cluster }

func (d delegate) NotifyJoin(n *memberlist.Node)   { d.record(n, Alive) }
func (d delegate) NotifyUpdate(n *memberlist.Node) { d.record(n, Alive) }

// NotifyLeave is called both for dead members and for members that have left. A member that has left has said
// goodbye before, and memberTable keeps it in the state Left.
func (d delegate) NotifyLeave(n *memberlist.Node) {
	d.c.probes.suspected(n.Name)
	d.record(n, Dead)
}

func (d delegate) record(n *memberlist.Node, s State) {
	m := Member{Name: n.Name, Addr: net.JoinHostPort(n.Addr.String(), strconv.Itoa(int(n.Port))), State: s, Since: time.Now(), Self: n.Name == d.c.Name()}
	var err error
	if m.Node, m.Meta, err = decodeMeta(n.Meta); err != nil {
		d.c.bridge.logLine("WARN", "the metadata of "+n.Name+" cannot be read")
	}
	if m.Node == "" {
		m.Node = nodeOf(n.Name)
	}
	if m.Self && s == Dead {
		m.State = Left // memberlist refutes any rumour of this node's death, so this node is leaving
	}
	d.c.members.put(m)
	if s == Alive && !m.Self && m.Meta.Session != "" {
		d.c.Meet(m.Meta.Session, m.Addr)
	}
}

// nodeOf removes the random suffix from a gossip name.
func nodeOf(name string) string {
	if i := strings.LastIndexByte(name, '-'); i > 0 {
		return name[:i]
	}
	return name
}

func (d delegate) NodeMeta(limit int) []byte {
	return encodeMeta(d.c.cfg.Name, *d.c.meta.Load(), limit)
}

func (d delegate) NotifyMsg(b []byte) {
	kind, from, msg, err := decodeMessage(b)
	switch {
	case err != nil:
		d.c.bridge.logLine("WARN", "ignored a direct message that is invalid or from another program")
	case kind == kindLeave:
		d.c.members.leave(from, time.Now())
	default:
		select {
		case d.c.inbox <- message{from, msg}:
		default: // the inbox is full; senders must expect lost messages anyway
		}
	}
}

func (d delegate) GetBroadcasts(int, int) [][]byte { return nil }
func (d delegate) LocalState(bool) []byte          { return nil }
func (d delegate) MergeRemoteState([]byte, bool)   {}

const (
	maxMessage = 1024 // bytes, so that it fits into one datagram with names and label
	maxInbox   = 1024 // messages that wait for OnMessage; others are dropped

	kindLeave  byte = 'L' // the sender leaves the cluster
	kindDirect byte = 'D' // for OnMessage
)

var errMessage = errors.New("invalid message")

// Send sends at most 1024 bytes to the member with that gossip name, as one
// datagram. The message may be lost, arrive twice, or overtake another. Send
// returns an error while Run does not run.
func (c *Cluster) Send(member string, msg []byte) error {
	if len(msg) > maxMessage {
		return fmt.Errorf("message to %s has %d bytes, at most %d are sent", member, len(msg), maxMessage)
	}
	m, ok := c.members.get(member)
	if !ok || m.State == Left {
		return fmt.Errorf("%s is not a member", member)
	}
	return c.send(m, encodeMessage(kindDirect, c.Name(), msg))
}

func (c *Cluster) send(m Member, b []byte) error {
	c.running.RLock()
	defer c.running.RUnlock()
	if c.list == nil {
		return errors.New("gossip is not running")
	}
	return c.list.SendToAddress(memberlist.Address{Addr: m.Addr, Name: m.Name}, b)
}

// sayGoodbye tells all members that this node leaves, so that they do not take
// it for dead.
func (c *Cluster) sayGoodbye() {
	b := encodeMessage(kindLeave, c.Name(), nil)
	for _, m := range c.members.list() {
		if m.State == Alive && !m.Self {
			_ = c.send(m, b) // if it is lost, this node shows as dead, which has no effect
		}
	}
}

// encodeMessage writes the kind, the length of the sender's name, the name and
// the message.
func encodeMessage(kind byte, from string, msg []byte) []byte {
	b := binary.BigEndian.AppendUint16([]byte{kind}, uint16(len(from)))
	return append(append(b, from...), msg...)
}

// decodeMessage copies b, since memberlist reuses it.
func decodeMessage(b []byte) (kind byte, from string, msg []byte, err error) {
	if len(b) < 3 || b[0] != kindLeave && b[0] != kindDirect {
		return 0, "", nil, errMessage
	}
	n := int(binary.BigEndian.Uint16(b[1:]))
	if len(b) < 3+n || len(b) > 3+n+maxMessage || !printable(string(b[3:3+n])) {
		return 0, "", nil, errMessage
	}
	return b[0], string(b[3 : 3+n]), append([]byte(nil), b[3+n:]...), nil
}

// message is a direct message that waits for OnMessage.
type message struct {
	from string
	body []byte
}

// deliver passes messages to OnMessage until ctx ends.
func (c *Cluster) deliver(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case m := <-c.inbox:
			if c.cfg.OnMessage != nil && ctx.Err() == nil {
				c.cfg.OnMessage(m.from, m.body)
			}
		}
	}
}
