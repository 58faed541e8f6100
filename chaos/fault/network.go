package fault

import (
	"cmp"
	"context"
	"errors"
	"math"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/kelpiehq/kelpie/chaos/fault/cluster"
	"github.com/kelpiehq/kelpie/chaos/fault/proxy"
	"github.com/kelpiehq/kelpie/chaos/history"
)

// Networks fail in more ways than by going down. A reply can be lost after Redis has executed the command, and a
// command can arrive twice, or after its sender has died. In a chaos run on a single Redis server, each node
// reaches Redis through its own proxy, so that faults can create these cases on purpose.
//
// There are three families of kinds here. linkKinds break a whole connection to Redis for a time. commandKinds hit
// single commands, by giving the proxy a "shot": an order to wait for certain commands and to harm them.
// gossipKinds damage the messages with which nodes watch each other.

// linkAims are the roles ("aims") by which a fault of a connection can choose its target. nodeAims are the same
// without the producers.
var (
	linkAims = []string{holder, sweeper, random, others, all, producer}
	nodeAims = linkAims[:5]
)

var (
	lost = proxy.Way{Blocked: true, Lost: true}
	held = proxy.Way{Blocked: true}
)

// linkKinds break the connection between Redis and a node, or the producers.
var linkKinds = []Kind{
	linkKind("cut-redis", "the proxy to Redis resets and refuses connections", func(ctx context.Context, i *injection) { i.cutLinks(ctx) }),
	linkKind("half-open", "the proxy to Redis drops everything, but connections stay until For is over", setLinks(lost, lost)),
	linkKind("no-replies", "commands reach Redis, and its replies are lost", setLinks(proxy.Way{}, lost)),
	linkKind("no-commands", "commands are lost, and what Redis sends arrives", setLinks(lost, proxy.Way{})),
	linkKind("frozen", "nothing arrives until For is over, then all of it does", setLinks(held, held)),
	linkKind("slow", "commands and replies take Delay longer each (default 100 ms)", func(ctx context.Context, i *injection) {
		slow := proxy.Way{Delay: i.delay(100 * time.Millisecond)}
		setLinks(slow, slow)(ctx, i)
	}),
	{
		Name: "cut", Says: "a node reaches neither Redis nor other nodes",
		Aims: nodeAims, Needs: []string{ownLinks, ownGossip}, holds: []resource{link, gossip},
		inject: func(ctx context.Context, i *injection) error {
			i.cutLinks(ctx)
			return i.breakGossip(ctx, cutGossip)
		},
	},
	{
		Name: "unplug", Says: "the machine of a node is cut off from everything, without any error on its connections",
		Aims: nodeAims, Needs: []string{netns}, holds: []resource{link}, inject: unplug,
	},
}

func linkKind(name, says string, set func(ctx context.Context, i *injection)) Kind {
	return Kind{
		Name: name, Says: says, Aims: linkAims, Needs: []string{ownLinks}, holds: []resource{link},
		inject: func(ctx context.Context, i *injection) error {
			set(ctx, i)
			i.wait(ctx)
			return nil
		},
	}
}

func (i *injection) cutLinks(ctx context.Context) {
	for _, t := range i.targets {
		i.onHeal(func(context.Context) error { return t.link.Mend() })
		i.hit(ctx, t, history.FaultEvent{}, t.link.Cut)
	}
}

// setLinks sets both directions of the targets' connections.
func setLinks(up, down proxy.Way) func(context.Context, *injection) {
	return func(ctx context.Context, i *injection) {
		for _, t := range i.targets {
			i.onHeal(func(context.Context) error {
				t.link.SetUp(proxy.Way{})
				t.link.SetDown(proxy.Way{})
				return nil
			})
			i.hit(ctx, t, history.FaultEvent{}, func() {
				t.link.SetUp(up)
				t.link.SetDown(down)
			})
		}
	}
}

func unplug(ctx context.Context, i *injection) error {
	var all error
	for _, t := range i.targets {
		cable := i.w.Cables[t.name]
		i.onHeal(func(context.Context) error { return cable.Plug() })
		i.hit(ctx, t, history.FaultEvent{}, func() { all = errors.Join(all, cable.Unplug()) })
	}
	if all == nil {
		i.wait(ctx)
	}
	return all
}

// commandKinds hit single commands on their way to Redis.
var commandKinds = []Kind{
	commandKind("drop-reply", "Redis executes the command, and the connection breaks before the reply", proxy.DropReply),
	commandKind("late-copy", "Redis executes the command, and Delay later (default 1 s) a copy of it", proxy.LateCopy),
	commandKind("hold", "the command arrives Delay later (default 1 s), and so does what follows on its connection", proxy.Hold),
	commandKind("late", "the connection breaks, and the command arrives Delay later (default 1 s)", proxy.Late),
	commandKind("lose", "the connection breaks, and the command never arrives", proxy.Lose),
}

// commandKind returns a kind that applies an action to Fault.Times calls (default 1) of Fault.Script, starting with
// the Nth call. The fault ends when it has hit them all. If too few calls come, it gives up after For or
// targetTimeout, whichever is longer, plus the action's delay.
func commandKind(name, says string, do proxy.Action) Kind {
	inject := func(ctx context.Context, i *injection) error {
		shot := proxy.Shot{Script: i.fault.Script, Nth: i.fault.Nth, Times: i.fault.Times, Do: do}
		if do == proxy.LateCopy || do == proxy.Hold || do == proxy.Late {
			shot.Delay = i.delay(time.Second)
		}
		var shots []*proxy.Aimed
		for _, t := range i.targets {
			shots = append(shots, i.aimAt(ctx, t, shot, cmp.Or(shot.Script, "any script")))
		}
		limit, cancel := context.WithTimeout(ctx, max(i.fault.For, targetTimeout)+shot.Delay)
		defer cancel()
		for _, s := range shots {
			select {
			case <-s.Done():
			case <-limit.Done():
			}
		}
		return nil
	}
	return Kind{Name: name, Says: says, Aims: linkAims, Needs: []string{ownLinks}, holds: []resource{link}, inject: inject}
}

// aimAt makes the target's proxy wait for the commands that the shot describes. The repair cancels the shot, and
// counts the commands that it has hit.
func (i *injection) aimAt(ctx context.Context, t target, shot proxy.Shot, what string) (s *proxy.Aimed) {
	i.hit(ctx, t, history.FaultEvent{Note: "waiting for " + what}, func() { s = t.link.Aim(shot) })
	i.onHeal(func(context.Context) error {
		s.Cancel()
		i.count += s.Hits()
		if replies := s.Replies(); len(replies) > 0 {
			i.note("Redis answered %s", strings.Join(replies, ", "))
		}
		return nil
	})
	return s
}

// lastWordsKind kills a node while its last command (its "last words") is on the way to Redis. The command arrives
// after other nodes have taken over the node's jobs.
var lastWordsKind = Kind{
	Name: "last-words", Says: "kill -9 in the moment when a command of Script has been sent, which arrives Delay later (default 5 s); a new process after For",
	Aims: []string{holder, sweeper, random}, Needs: []string{ownLinks}, holds: []resource{process, link}, inject: lastWords,
}

func lastWords(ctx context.Context, i *injection) error {
	t := i.targets[0]
	// The node lives for a moment after its last words, and may repeat the command. The repeats are dropped,
	// because Redis would ignore the delayed command if a repeat had arrived first.
	var matches atomic.Int64
	hasSpoken := func([]string) bool { return matches.Load() >= int64(max(i.fault.Nth, 1)) }
	repeats := t.link.Aim(proxy.Shot{Script: i.fault.Script, If: hasSpoken, Times: math.MaxInt, Do: proxy.Lose})
	defer repeats.Cancel()
	isMatch := func(args []string) bool {
		if !wantsJobs(args) {
			return false
		}
		matches.Add(1)
		return true
	}
	shot := proxy.Shot{Script: i.fault.Script, If: isMatch, Nth: i.fault.Nth, Do: proxy.Late, Delay: i.delay(5 * time.Second)}
	s := i.aimAt(ctx, t, shot, "its last words")
	limit, cancel := context.WithTimeout(ctx, targetTimeout)
	defer cancel()
	for s.Hits() == 0 {
		if history.Sleep(limit, time.Millisecond) != nil {
			i.note("%s sent no such command, and was not killed", t.name)
			return nil
		}
	}
	i.signal(ctx, sigkill)
	select {
	case <-s.Done():
	case <-ctx.Done():
	case <-time.After(shot.Delay + targetTimeout):
	}
	i.wait(ctx)
	return nil
}

// wantsJobs reports whether a command may claim jobs. The script "exchange", which is recognized by its key
// "holders", claims jobs unless its third argument, the number of wanted jobs, is 0. For calls of other scripts it
// returns true.
func wantsJobs(args []string) bool {
	if len(args) < 3 {
		return false
	}
	keys, err := strconv.Atoi(args[2])
	isExchange := func(key string) bool { return len(key) > len(":holders") && strings.HasSuffix(key, ":holders") }
	if err != nil || !slices.ContainsFunc(args[3:min(len(args), 3+keys)], isExchange) || len(args) < 6+keys {
		return true
	}
	return args[5+keys] != "0"
}

// gossipKinds break the links between the targets and all other nodes, or all links if all
// nodes are targets.
var gossipKinds = []Kind{
	gossipKind("cut-gossip", "no gossip between the target and the others", cutGossip),
	gossipKind("gossip-one-way", "gossip of the target reaches nobody, or none reaches it", func(i *injection) (there, back cluster.Link) {
		if i.rand.IntN(2) == 0 {
			return cluster.Link{Drop: 1}, cluster.Link{}
		}
		return cluster.Link{}, cluster.Link{Drop: 1}
	}),
	gossipKind("gossip-loss", "gossip loses a drawn part of its packets, from a tenth to six tenths", func(i *injection) (_, _ cluster.Link) {
		return both(cluster.Link{Drop: 0.1 + 0.5*i.rand.Float64()})
	}),
	gossipKind("gossip-duplicate", "a drawn part of the packets of gossip arrives twice, from a tenth to six tenths", func(i *injection) (_, _ cluster.Link) {
		return both(cluster.Link{Duplicate: 0.1 + 0.5*i.rand.Float64()})
	}),
	gossipKind("gossip-delay", "packets of gossip take up to Delay longer (default 200 ms) and overtake each other", func(i *injection) (_, _ cluster.Link) {
		return both(cluster.Link{Jitter: i.delay(200 * time.Millisecond)})
	}),
}

// gossipKind returns a kind that damages gossip. The function "draw" returns the faults of the link from a target
// to another node, and of the link back.
func gossipKind(name, says string, draw func(i *injection) (there, back cluster.Link)) Kind {
	return Kind{
		Name: name, Says: says, Aims: []string{random, holder, sweeper, others, all}, Needs: []string{ownGossip}, holds: []resource{gossip},
		inject: func(ctx context.Context, i *injection) error { return i.breakGossip(ctx, draw) },
	}
}

func both(l cluster.Link) (there, back cluster.Link) { return l, l }

func cutGossip(*injection) (there, back cluster.Link) { return both(cluster.Link{Drop: 1}) }

// breakGossip sets all links of the targets, and waits until the fault is over.
func (i *injection) breakGossip(ctx context.Context, draw func(*injection) (there, back cluster.Link)) error {
	there, back := draw(i)
	for _, pair := range i.gossipPairs() {
		from, to := pair[0], pair[1]
		set := func(there, back cluster.Link) error {
			if err := i.w.Gossip.Set(from, to, there); err != nil {
				return err
			}
			return i.w.Gossip.Set(to, from, back)
		}
		i.onHeal(func(context.Context) error { return set(cluster.Link{}, cluster.Link{}) })
		e := history.FaultEvent{T: history.Now(), Phase: history.Hit, Target: from + "|" + to}
		if there != back {
			e.Note = from + " does not reach " + to
			if there.Drop == 0 {
				e.Note = to + " does not reach " + from
			}
		}
		if err := set(there, back); err != nil {
			return err
		}
		i.record(e)
	}
	i.wait(ctx)
	return nil
}

// gossipPairs returns the pairs of nodes whose links break, the target first.
func (i *injection) gossipPairs() (pairs [][2]string) {
	hit := map[string]bool{}
	for _, t := range i.targets {
		hit[t.name] = true
	}
	for n, t := range i.targets {
		for _, other := range i.targets[n+1:] {
			if len(hit) == len(i.w.Nodes) {
				pairs = append(pairs, [2]string{t.name, other.name})
			}
		}
		for _, p := range i.w.Nodes {
			if !hit[p.Name()] {
				pairs = append(pairs, [2]string{t.name, p.Name()})
			}
		}
	}
	return pairs
}
