package cluster

import (
	"context"
	"maps"
	"math/rand/v2"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/memberlist"
)

// memberlist joins only the addresses that it is given, and does not look for a member again once it has given that
// member up. After a network partition of a few minutes, the two halves of a cluster would therefore stay apart for
// ever.
//
// So every 15 s, a node runs a round of joining. It collects the addresses at which nodes should be (the seeds,
// Config.Peers, and lost members), and joins those that are not members. One join usually brings all other members
// along. The rounds also reveal lasting problems, such as a blocked port. Most of these are reported as warnings
// once they have lasted three rounds.

const (
	lookupTimeout    = 2 * time.Second // the time that a round has for calling Peers and resolving names
	joinWorkers      = 3               // joins at the same time
	connectWorkers   = 64              // addresses tried at the same time, if there are many
	roundLimit       = 6 * time.Second // a round starts no more connections after this time
	firstPause       = 250 * time.Millisecond
	persistentRounds = 3  // a problem must last for so many rounds before it is reported
	sharedRounds     = 50 // a larger cluster makes only as many rounds in total as a cluster of this size
)

// rejoin runs joinRound again and again until ctx ends.
func (c *Cluster) rejoin(ctx context.Context, list *memberlist.Memberlist) {
	joined, alone := false, 0 // alone counts rounds in a row without other members
	s := newJoiner()
	for {
		unreached := c.joinRound(ctx, list, s)
		if ctx.Err() != nil {
			return
		}
		others, _, _ := c.members.counts()
		if others > 0 {
			if !joined {
				c.log.Info().Int("members", others+1).Msg("joined")
			}
			joined, alone = true, 0
		} else {
			joined = false
			alone++
		}
		c.reportReach(alone, unreached)
		select {
		case <-ctx.Done():
			return
		case <-c.members.alone:
		case <-time.After(pause(c.cfg.tune.rejoin, others, alone, rand.Float64())):
		}
	}
}

// reportReach reports that this node is isolated, or does not reach some known
// addresses.
func (c *Cluster) reportReach(alone int, unreached map[string]int) {
	c.isolated.Store(alone >= persistentRounds && len(unreached) > 0)
	var long []string
	for addr, rounds := range unreached {
		if rounds >= persistentRounds || alone >= persistentRounds {
			long = append(long, addr)
		}
	}
	switch {
	case len(long) == 0:
	case alone >= persistentRounds:
		c.warnings.report(Isolated, long...)
	case alone == 0:
		c.warnings.report(Unreached, long...)
	}
}

// pause returns the time until the next round. That is normally every, with a jitter of 15 %. A node that is alone
// tries sooner at first: after 250 ms, 500 ms, 1 s and so on.
//
// In a cluster of more than 50 members the pause is longer and more random. With 200 members, for example, it is 60
// s on average. One member that joins the other side is enough to heal a partition, and each round reads all of
// Config.Peers.
func pause(every time.Duration, others, alone int, random float64) time.Duration {
	d := every
	if alone > 0 && alone < 10 {
		d = min(every, firstPause<<(alone-1))
	}
	if others >= sharedRounds {
		mean := every * time.Duration(others+1) / sharedRounds
		return every + time.Duration(random*2*float64(mean-every))
	}
	return d + time.Duration((random*2-1)*0.15*float64(d))
}

// joinRound joins nodes that should be members but are not. It returns the
// addresses that did not answer, each with the number of rounds in a row.
func (c *Cluster) joinRound(ctx context.Context, list *memberlist.Memberlist, s *joiner) map[string]int {
	c.members.prune(time.Now())
	c.checkMembers(c.members.list(), time.Now())
	targets := c.targets(ctx, s)
	s.keep(targets)
	round, cancel := context.WithTimeout(ctx, roundLimit)
	defer cancel()
	addrs := slices.Collect(maps.Keys(targets)) // in random order
	few := len(addrs) <= 2*joinWorkers
	for some := range slices.Chunk(addrs, connectWorkers) {
		some = slices.DeleteFunc(some, c.members.hasAddr) // earlier joins usually bring all others
		if round.Err() != nil {
			break
		}
		if !few {
			some = c.reachable(ctx, s, some)
		}
		each(some, joinWorkers, func(addr string) {
			if round.Err() != nil || c.members.hasAddr(addr) {
				return // another join may have added it
			}
			s.result(addr, c.join(list, addr))
		})
	}
	if ctx.Err() == nil {
		c.reportForeignNodes(s)
	}
	return s.unreached(targets)
}

// reachable returns the addresses that accept a connection. It tries them all at the same time, whereas only three
// joins run at a time. If only one of a thousand addresses is good, finding it then takes seconds instead of hours.
func (c *Cluster) reachable(ctx context.Context, s *joiner, addrs []string) (good []string) {
	var mu sync.Mutex
	each(addrs, connectWorkers, func(addr string) {
		if err := c.connect(ctx, addr); err != nil {
			s.result(addr, err)
			return
		}
		mu.Lock()
		defer mu.Unlock()
		good = append(good, addr)
	})
	return good
}

// join exchanges states with the node at addr, twice if necessary. After a partition in which both sides have
// declared each other dead, the first exchange only tells each side so, and the second takes effect.
func (c *Cluster) join(list *memberlist.Memberlist, addr string) error {
	for range 2 {
		if _, err := list.Join([]string{addr}); err != nil {
			c.log.Debug().Str("addr", addr).Err(err).Msg("join failed")
			return err
		}
		if c.members.hasAddr(addr) {
			break
		}
	}
	return nil
}

// targets returns the addresses to join. They belong to the seeds, the peers and the lost members that are not members
// now. The value says whether a node should be there, so that its silence deserves a warning. It is true for seeds
// and peers. For a lost member it is true only if the peers are unknown.
func (c *Cluster) targets(ctx context.Context, s *joiner) map[string]bool {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	peers, peersUnknown := []string(nil), c.cfg.Peers == nil
	if c.cfg.Peers != nil {
		var err error
		if peers, err = c.cfg.Peers(ctx); err != nil {
			peersUnknown = true
			c.log.Debug().Err(err).Msg("peers unknown in this round")
		}
	}
	s.updateSelf(slices.Contains(peers, c.self.Load().addr), time.Now())
	out := map[string]bool{}
	for _, m := range c.members.list() {
		if m.State == Dead && !c.members.hasAddr(m.Addr) {
			out[m.Addr] = peersUnknown
		}
	}
	places := append(slices.Clone(c.cfg.Seeds), peers...)
	places = slices.DeleteFunc(places, c.members.hasAddr) // most are members already
	rand.Shuffle(len(places), func(i, j int) { places[i], places[j] = places[j], places[i] })
	var mu sync.Mutex
	each(places, joinWorkers, func(place string) {
		for _, addr := range c.resolve(ctx, place) {
			if !c.members.hasAddr(addr) {
				mu.Lock()
				out[addr] = true
				mu.Unlock()
			}
		}
	})
	return out
}

// resolve returns "IP:port" for each address of the host in "host:port". A name
// that cannot be resolved is tried again in the next round.
func (c *Cluster) resolve(ctx context.Context, place string) []string {
	host, port, ok := splitSeed(place)
	if !ok {
		return nil
	}
	ips := []netip.Addr{}
	if ip, err := netip.ParseAddr(host); err == nil {
		ips = append(ips, ip)
	} else if ips, err = c.lookup(ctx, "ip", host); err != nil {
		c.log.Debug().Str("host", host).Err(err).Msg("name not resolved in this round")
	}
	var out []string
	for _, ip := range ips {
		if ip.IsValid() && !ip.IsUnspecified() && !c.isSelf(host, ip) {
			out = append(out, netip.AddrPortFrom(ip.Unmap(), port).String())
		}
	}
	return out
}

// isSelf reports whether a host name stands for this machine. Debian's /etc/hosts gives the machine's own name a
// loopback address, to which other machines cannot connect.
func (c *Cluster) isSelf(host string, ip netip.Addr) bool {
	own, err := netip.ParseAddrPort(c.self.Load().addr)
	return ip.Unmap().IsLoopback() && host != ip.String() && err == nil && !own.Addr().IsLoopback()
}

// each calls f for all items, at most limit at a time, and waits for all calls.
func each(items []string, limit int, f func(string)) {
	slots := make(chan struct{}, limit)
	var all sync.WaitGroup
	for _, item := range items {
		slots <- struct{}{}
		all.Go(func() {
			defer func() { <-slots }()
			f(item)
		})
	}
	all.Wait()
}

// joiner remembers failed joins from round to round. It belongs to the goroutine of rejoin.
type joiner struct {
	mu        sync.Mutex // for result, which the joins of a round call concurrently while rejoin waits
	failed    map[string]joinFailures
	selfSince time.Time // since when Peers lists this node's address for another node
}

// joinFailures counts how often in a row the joins of one address have failed in the same way.
type joinFailures struct {
	kind   joinFailure
	rounds int // in a row
}

type joinFailure int

const (
	unreachable joinFailure = iota // no answer
	foreign                        // another cluster or program answers
	otherKey                       // a node with another key answers
)

func newJoiner() *joiner { return &joiner{failed: map[string]joinFailures{}} }

// keep forgets addresses that are not targets any more.
func (s *joiner) keep(targets map[string]bool) {
	maps.DeleteFunc(s.failed, func(addr string, _ joinFailures) bool { _, ok := targets[addr]; return !ok })
}

// updateSelf records whether Config.Peers lists this node's own address, which means that another node advertises
// it too.
func (s *joiner) updateSelf(there bool, now time.Time) {
	if !there {
		s.selfSince = time.Time{}
	} else if s.selfSince.IsZero() {
		s.selfSince = now
	}
}

// result records the result of a join, nil for success.
func (s *joiner) result(addr string, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err == nil {
		delete(s.failed, addr)
		return
	}
	as, old := failureKind(err.Error()), s.failed[addr]
	if old.kind != as {
		old.rounds = 0
	}
	s.failed[addr] = joinFailures{as, old.rounds + 1}
}

// failureKind classifies a failed join by the text of its error, because memberlist gives no other information.
func failureKind(text string) joinFailure {
	switch {
	case strings.Contains(text, "crypt"):
		return otherKey
	case strings.Contains(text, "EOF"), strings.Contains(text, "connection reset"), strings.Contains(text, "closed pipe"),
		strings.Contains(text, "broken pipe"), strings.Contains(text, "not expected"):
		return foreign
	}
	return unreachable
}

// unreached returns the targets that do not answer although somebody should be
// there.
func (s *joiner) unreached(targets map[string]bool) map[string]int {
	out := map[string]int{}
	for addr, f := range s.failed {
		if f.kind == unreachable && targets[addr] {
			out[addr] = f.rounds
		}
	}
	return out
}

// reportForeignNodes warns of nodes that answer but do not belong to this cluster, and of another node at this
// node's address. A member that is stopping also closes its connections, so a program counts as foreign only after
// three rounds.
func (c *Cluster) reportForeignNodes(s *joiner) {
	if !s.selfSince.IsZero() && time.Since(s.selfSince) >= clashAfter {
		c.warnings.report(AddressClash, c.self.Load().addr)
	}
	for addr, f := range s.failed {
		switch {
		case f.kind == otherKey:
			c.warnings.report(WrongKey, addr)
		case f.kind == foreign && f.rounds >= persistentRounds:
			c.warnings.report(ForeignCluster, "the program at "+addr)
		}
	}
}

const (
	clashAfter          = 15 * time.Second // after a restart, two members have the same name for some seconds
	probesBeforeWarning = 3                // failed connections to a member
)

// checkMembers is called in each round. It has Meet connect again to the members that were not reached by TCP, and
// reports lasting problems.
func (c *Cluster) checkMembers(members []Member, now time.Time) {
	for _, m := range members {
		if m.State != Alive || m.Self || m.Meta.Session == "" {
			continue
		}
		if met := c.probed.get(m.Meta.Session); met.addr == m.Addr && !met.reached && met.tries >= probesBeforeWarning {
			c.warnings.report(TCPBlocked, m.Node+" at "+m.Addr)
		}
		c.Meet(m.Meta.Session, m.Addr)
	}
	if names := duplicates(members, now, clashAfter, c.cfg.Beats, func(m Member) string { return m.Node }); len(names) > 0 {
		c.warnings.report(NameClash, names...)
	}
	if addrs := duplicates(members, now, clashAfter, c.cfg.Beats, func(m Member) string { return m.Addr }); len(addrs) > 0 {
		c.warnings.report(AddressClash, addrs...)
	}
	c.checkScore()
}

// checkScore warns if memberlist rates the health of this node badly for three rounds in a row.
//
// The score also rises when the only other member has died, and it falls only while another member
// answers. So the score of a node that is alone is excused, until it has fallen again.
func (c *Cluster) checkScore() {
	score, most := c.score(), c.cfg.tune.maxAwareness-1
	c.excusedScore = min(c.excusedScore, score)
	if others, _, _ := c.members.counts(); others == 0 {
		c.excusedScore = score
	}
	if score-c.excusedScore < max(2, most/2) {
		c.badScores = 0
		return
	}
	if c.badScores++; c.badScores >= persistentRounds {
		c.warnings.report(Starved, strconv.Itoa(score)+" of "+strconv.Itoa(most))
	}
}
