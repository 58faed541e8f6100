package rediscluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"
)

// A client learns which master serves which hash slots by asking any server for CLUSTER SLOTS. It does so at its
// first call, and again after a failover or a move of slots. At those times some servers are often down, so a
// refresh asks a further server every 300 ms until one answers.
//
// An answer may also come from the wrong cluster, because a server of another cluster can get the address of a
// former server. Jobs sent there would be lost to this cluster. So after the first answer, an answer counts only if
// it lists a node id that the client already knows, and each new connection is checked in the same way. The
// exception is a cluster that was replaced as a whole, which Refresh describes.

// layout is an answer to CLUSTER SLOTS. The first node of a range is its master.
type layout []redis.ClusterSlot

var errOtherCluster = errors.New("the server at this address belongs to another cluster")

// Refresh asks the cluster for its masters. It asks the known servers in random order, because a server that is cut
// off gives an outdated answer, and then it asks the seeds. It accepts another cluster only from a seed, and only
// if no server of the known cluster answers. The known cluster must then have been replaced.
func (t *topology) Refresh(ctx context.Context) (err error) {
	t.mu.RLock()
	servers := slices.Clone(t.servers)
	t.mu.RUnlock()
	rand.Shuffle(len(servers), func(i, j int) { servers[i], servers[j] = servers[j], servers[i] })
	servers = append(servers, t.o.Seeds...)
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	type answer struct {
		from  string
		slots layout
		err   error
	}
	var other answer
	answers := make(chan answer, len(servers))
	for open := 0; open+len(servers) > 0; {
		if len(servers) > 0 {
			go func(addr string) {
				slots, err := t.ask(ctx, addr, t.askTimeout)
				answers <- answer{addr, slots, err}
			}(servers[0])
			open, servers = open+1, servers[1:]
		}
		select {
		case <-time.After(askNext):
		case last := <-answers:
			switch open--; {
			case last.err == nil:
				t.apply(last.slots, last.from)
				return nil
			case errors.Is(last.err, errOtherCluster) && slices.Contains(t.o.Seeds, last.from):
				other = last
			case !isAnswer(err): // keep a refusal, which says more than a server that is down
				err = last.err
			}
		}
	}
	if other.slots != nil && ctx.Err() == nil {
		t.apply(other.slots, other.from)
		return nil
	}
	return notSent(cmp.Or(err, other.err))
}

// apply replaces the topology by the layout that the server at the address from has sent.
func (t *topology) apply(slots layout, from string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.owners, t.servers, t.ids = make([]*master, Slots), nil, map[string]bool{}
	for _, r := range slots {
		for i, server := range r.Nodes {
			t.servers, t.ids[server.ID] = append(t.servers, resolve(server.Addr, from)), true
			if i > 0 { // a replica
				continue
			}
			for slot, m := max(r.Start, 0), t.master(resolve(server.Addr, from)); slot <= min(r.End, Slots-1); slot++ {
				t.owners[slot] = m
			}
		}
	}
	slices.Sort(t.servers)
	t.servers = slices.Compact(t.servers)
}

// ask asks one server for the layout. It opens its own connection, because all connections of the pool may be
// blocked.
func (t *topology) ask(ctx context.Context, addr string, timeout time.Duration) (layout, error) {
	c := t.o.Connect(addr, nil)
	defer c.Close()
	defer context.AfterFunc(ctx, func() { _ = c.Close() })()
	call, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	slots, err := t.readLayout(call, c.Process)
	switch {
	case err == nil:
	case errors.Is(err, redis.ErrClosed):
		err = cmp.Or(ctx.Err(), err)
	case lacksRight(err):
		err = fmt.Errorf("%w; on a cluster its user needs a further right: ACL SETUSER %s +cluster|slots", err, cmp.Or(c.Options().Username, "default"))
	case strings.Contains(err.Error(), "cluster support disabled"):
		err = fmt.Errorf("%w: leave +cluster out of the address", err)
	}
	return slots, err
}

func lacksRight(err error) bool { return strings.Contains(err.Error(), "NOPERM") }

// checkConnection refuses a new connection to a server of another cluster. It would not be enough to check
// redirects, because that server may serve the slot itself, and then sends no redirect.
func (t *topology) checkConnection(ctx context.Context, c *redis.Conn) error {
	_, err := t.readLayout(ctx, c.Process)
	if err == nil || lacksRight(err) { // a client also works if its user has this right on only one server
		return nil
	}
	if errors.Is(err, errNoMaster) { // a new, empty server
		err = errOtherCluster
	}
	return fmt.Errorf("%w", notSent(err)) // go-redis unwraps it once
}

// readLayout asks a server for the layout. It sends CLUSTER SLOTS, because Redis 6.2 has no CLUSTER SHARDS. If the
// layout lists no known node, it is returned together with errOtherCluster.
func (t *topology) readLayout(ctx context.Context, send func(context.Context, redis.Cmder) error) (layout, error) {
	cmd := redis.NewCmd(ctx, "cluster", "slots")
	if err := send(ctx, cmd); err != nil {
		return nil, err
	}
	slots := parseLayout(cmd.Val())
	if len(slots) == 0 {
		return nil, errNoMaster
	}
	t.mu.RLock()
	defer t.mu.RUnlock()
	for _, r := range slots {
		if t.ids == nil || slices.ContainsFunc(r.Nodes, func(n redis.ClusterNode) bool { return t.ids[n.ID] }) {
			return slots, nil
		}
	}
	return slots, errOtherCluster
}

// parseLayout parses [[start, end, [host, port, id], ...], ...]. The parser of go-redis cannot be used, because it
// fails on a null host, which stands for the host that was asked.
func parseLayout(reply any) (slots layout) {
	ranges, _ := reply.([]any)
	for i := range ranges {
		fields := item[[]any](ranges, i)
		r := redis.ClusterSlot{Start: int(item[int64](fields, 0)), End: int(item[int64](fields, 1))}
		for j := 2; j < len(fields); j++ {
			node := item[[]any](fields, j)
			r.Nodes = append(r.Nodes, redis.ClusterNode{Addr: fmt.Sprintf("%s:%d", item[string](node, 0), item[int64](node, 1)), ID: item[string](node, 2)})
		}
		slots = append(slots, r)
	}
	return slots
}

// item returns list[i], or the zero value if that is missing or has another type.
func item[T any](list []any, i int) (v T) {
	if i < len(list) {
		v, _ = list[i].(T)
	}
	return v
}
