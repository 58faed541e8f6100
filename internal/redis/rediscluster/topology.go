package rediscluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"
)

// A client must know which master serves each hash slot, and must not let one dead master hold up the calls to the
// others. The topology keeps both facts.
//
// Suppose that a call to a master fails with a network error. The master is then suspected: further calls to it
// wait while one check runs, for about a second. If the check gets no answer, the master is "away", and its calls
// fail at once. Every 250 ms the check is repeated and the cluster is asked for its masters again, until the master
// answers or a replica has taken over its slots.

const (
	askNext  = 300 * time.Millisecond // without an answer by then, the next server is asked too
	askPause = 250 * time.Millisecond // the pause between two refreshes, or two checks of a master
)

// topology knows which master has each slot, and which masters do not answer. It asks the cluster only at the first
// call and after an error.
type topology struct {
	o       Options
	home    int
	loading chan struct{}   // a lock, which is held during the first refresh
	life    context.Context // ends with close
	end     func()
	running sync.WaitGroup

	askTimeout   time.Duration // the time to connect, log in and get the answer to CLUSTER SLOTS
	checkTimeout time.Duration

	mu         sync.RWMutex
	owners     []*master // by slot; nil before the first answer
	masters    map[string]*master
	servers    []string        // masters and replicas
	ids        map[string]bool // their node ids
	hooks      []redis.Hook
	refreshing bool
}

// master is a server that has slots, or had some.
type master struct {
	addr   string
	client *redis.Client

	// topology.mu guards these fields.
	checking chan struct{} // set after a failed call; closed when it is known whether the master answers
	away     error         // why the master does not answer, or nil
}

func newTopology(o Options, server *redis.Options) *topology {
	t := &topology{o: o, home: Slot(o.Home), loading: make(chan struct{}, 1), masters: map[string]*master{}}
	t.life, t.end = context.WithCancel(context.Background())
	t.checkTimeout = max(time.Second, server.DialTimeout/2, server.ReadTimeout/3)
	t.askTimeout = t.checkTimeout + server.DialTimeout + 2*server.ReadTimeout
	return t
}

func (t *topology) close() {
	t.mu.Lock()
	t.end()
	for _, m := range t.masters {
		_ = m.client.Close()
	}
	t.mu.Unlock()
	t.running.Wait()
}

// Closed returns a channel that is closed when the client is closed.
func (t *topology) Closed() <-chan struct{} { return t.life.Done() }

// CheckTimeout is how long to wait for a master if that wait holds up other work. It is 1 s, or more if the user
// has raised the timeouts.
func (t *topology) CheckTimeout() time.Duration { return t.checkTimeout }

// Suspect checks whether a master still answers, and refreshes the layout. Call it when a call through
// Master.Client has failed, because the router does not see such calls.
func (t *topology) Suspect(addr string) {
	t.mu.RLock()
	m := t.masters[addr]
	t.mu.RUnlock()
	t.suspect(m)
	t.refreshSoon()
}

// Master is a server with slots.
type Master struct {
	Addr   string
	Slots  int
	Client Commands // for this server alone; do not close it
	Away   error    // why it is known not to answer, or nil
}

// Masters returns the masters as this client knows them, by address. See also Refresh.
func (t *topology) Masters(ctx context.Context) (all []Master, err error) {
	if err := t.load(ctx); err != nil {
		return nil, err
	}
	t.mu.RLock()
	defer t.mu.RUnlock()
	slots := map[*master]int{}
	for _, m := range t.owners {
		slots[m]++
	}
	delete(slots, nil)
	for m, n := range slots {
		all = append(all, Master{m.addr, n, m.client, m.away})
	}
	if len(all) == 0 {
		return nil, errNoMaster
	}
	slices.SortFunc(all, func(a, b Master) int { return strings.Compare(a.Addr, b.Addr) })
	return all, nil
}

// MasterOf returns the address of the master that had a key at the last call, or "". It does no I/O.
func (t *topology) MasterOf(key string) string {
	t.mu.RLock()
	defer t.mu.RUnlock()
	if slot := Slot(key); t.owners != nil && t.owners[slot] != nil {
		return t.owners[slot].addr
	}
	return ""
}

var errNoMaster = &AgainError{"no master is known"}

type insistKey struct{}

// usable returns the master of a slot, or an error if that master is away. While the master is being checked, it
// waits for the result.
func (t *topology) usable(ctx context.Context, slot int) (*master, error) {
	for {
		t.mu.RLock()
		m := t.owners[slot]
		var state master
		if m != nil {
			state = *m
		}
		t.mu.RUnlock()
		switch {
		case m == nil:
			t.refreshSoon()
			return nil, errNoMaster
		case ctx.Value(insistKey{}) != nil:
			return m, nil
		case state.away != nil:
			return nil, state.away
		case state.checking == nil:
			return m, nil
		}
		select {
		case <-state.checking:
		case <-ctx.Done():
			return nil, notSent(fmt.Errorf("master %s does not answer: %w", m.addr, ctx.Err()))
		}
	}
}

// notSent wraps err as a dial error, which tells callers that nothing was sent to Redis.
func notSent(err error) error {
	if err == nil || isAnswer(err) || isDial(err) {
		return err
	}
	return &net.OpError{Op: "dial", Net: "tcp", Err: err}
}

// suspect starts to check a master after a failed call. The checks go on until the master answers or has no slots
// any more.
func (t *topology) suspect(m *master) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if m.checking != nil || m.away != nil || t.life.Err() != nil {
		return
	}
	m.checking = make(chan struct{})
	t.running.Go(func() {
		for t.isAway(m) && sleep(t.life, askPause) {
		}
	})
}

// isAway checks a master once, records the result, and reports whether the master must be checked again.
func (t *topology) isAway(m *master) bool {
	_, err := t.ask(t.life, m.addr, t.checkTimeout)
	if isAnswer(err) && !errors.Is(err, errNoMaster) {
		err = nil
	} else if err != nil {
		_ = t.Refresh(t.life) // the next check tries again
		err = notSent(fmt.Errorf("master %s does not answer: %w", m.addr, err))
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if m.checking != nil {
		close(m.checking)
	}
	if m.checking, m.away = nil, err; !slices.Contains(t.owners, m) {
		m.away = nil
	}
	return m.away != nil
}

// moved applies a MOVED redirect: the server at from has said that the slot is served at addr.
func (t *topology) moved(slot int, addr, from string) {
	t.mu.Lock()
	t.owners[slot] = t.master(resolve(addr, from))
	t.mu.Unlock()
	t.refreshSoon() // slots rarely move alone
}

// resolve completes an address that the server at from has announced. Redis leaves out a host that it does not
// know, and the host of from is then used. Redis also leaves out the brackets of IPv6.
func resolve(addr, from string) string {
	colon := strings.LastIndexByte(addr, ':')
	host := strings.Trim(addr[:max(colon, 0)], "[]?")
	same, _, _ := net.SplitHostPort(from)
	return net.JoinHostPort(cmp.Or(host, same), addr[colon+1:])
}

// master returns the master with an address. The caller holds mu.
func (t *topology) master(addr string) *master {
	if t.masters[addr] == nil {
		m := &master{addr: addr, client: t.o.Connect(addr, t.checkConnection)}
		for _, h := range t.hooks {
			m.client.AddHook(h)
		}
		if t.masters[addr] = m; t.life.Err() != nil {
			_ = m.client.Close()
		}
	}
	return t.masters[addr]
}

// load makes the first refresh, unless that has been done. Concurrent callers wait for one refresh.
func (t *topology) load(ctx context.Context) error {
	loaded := func() bool {
		t.mu.RLock()
		defer t.mu.RUnlock()
		return t.owners != nil
	}
	if t.life.Err() != nil {
		return redis.ErrClosed
	} else if loaded() {
		return nil
	}
	select {
	case t.loading <- struct{}{}:
		defer func() { <-t.loading }()
	case <-ctx.Done():
		return notSent(ctx.Err())
	}
	if loaded() {
		return nil
	}
	return t.Refresh(ctx)
}

// refreshSoon refreshes in the background, unless that has just happened.
func (t *topology) refreshSoon() {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.refreshing || t.life.Err() != nil {
		return
	}
	t.refreshing = true
	t.running.Go(func() {
		_ = t.Refresh(t.life) // the next refused command tries again
		sleep(t.life, askPause)
		t.mu.Lock()
		defer t.mu.Unlock()
		t.refreshing = false
	})
}
