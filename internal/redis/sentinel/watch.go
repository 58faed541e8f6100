package sentinel

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"
)

// A client must notice a failover quickly, even while its connections to the old master still work. So a watch asks
// each Sentinel every 500 ms, each in its own goroutine, and keeps their last answers. When most Sentinels name
// another server, it cancels the context of the old master, which closes all connections to that server.
//
// The clients of a process that have the same address share one watch, unless they have their own Dialer or
// OnConnect. The method judge also lets a call ask the Sentinels at once, to confirm a reply that only one replica
// has acknowledged.

const (
	askEvery   = 500 * time.Millisecond
	retryEvery = 200 * time.Millisecond // the pause after a Sentinel has not answered

	// lingerFor outlasts the pause of 1 s that both go-redis and the store make between their tries in an outage.
	lingerFor = 3 * time.Second
)

// watch is what a process knows about one set of Sentinels. Its goroutines run only while a connection or a call
// holds it (see hold), so they end when the last client is closed. Only a failed dial keeps them longer: see linger.
type watch struct {
	address Address
	second  secondReplica

	mu      sync.Mutex
	holders int
	handle  *Handle // the handle of the newest holder, which says how to connect
	stop    context.CancelFunc
	askNow  []chan struct{} // by Sentinel: wakes its goroutine to ask at once
	answers []answer        // by Sentinel
	changed chan struct{}   // closed at the next answer
	master  *master         // nil until a Sentinel has named one
	peers   []string        // further Sentinels, from the last answer
}

// master stands for one server during its time as the master. Its context ends when another server takes over.
type master struct {
	addr string
	ctx  context.Context
	end  context.CancelFunc
}

// hold keeps the watch running until the caller calls release. The first holder starts the goroutines.
func (w *watch) hold(h *Handle) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.handle = h
	w.holders++
	if w.holders > 1 {
		return
	}
	ctx, stop := context.WithCancel(context.Background())
	w.stop, w.askNow, w.changed = stop, nil, make(chan struct{})
	w.answers = make([]answer, len(w.address.Sentinels))
	for i := range w.answers {
		w.askNow = append(w.askNow, make(chan struct{}, 1))
		go w.poll(ctx, i, w.askNow[i])
	}
}

func (w *watch) release() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.holders--
	if w.holders == 0 {
		w.stop()
		w.master, w.handle = nil, nil
	}
}

// linger keeps the watch running for a while after the master could not be reached.
//
// While the master is down, no connection holds the watch. So each try of each call would start the watch anew, and
// cost each Sentinel a connection and a TLS handshake, just when the Sentinels must elect a master. A Sentinel that
// such handshakes keep busy for 2 s enters its TILT mode and starts no failover, so the outage might never end.
func (w *watch) linger(h *Handle) {
	w.hold(h)
	time.AfterFunc(lingerFor, w.release)
}

// poll asks one Sentinel until ctx ends.
func (w *watch) poll(ctx context.Context, i int, askNow <-chan struct{}) {
	var l *link
	defer func() { l.close() }()
	for ctx.Err() == nil {
		var a answer
		if l != nil {
			a = l.ask(ctx, w.address.Master)
		} else {
			l, a = w.connect(ctx, i)
		}
		w.record(ctx, i, a)
		pause, wake := askEvery, askNow
		if a.err != nil {
			l.close()
			l, pause, wake = nil, retryEvery, nil
		}
		select {
		case <-ctx.Done():
		case <-wake:
		case <-time.After(pause):
		}
	}
}

// connect opens a link to the Sentinel with the index i, and asks it. If replies are not confirmed, the address may
// list only some of the Sentinels. So if none of the listed Sentinels answers, connect also tries one of the peers
// that they have named earlier.
func (w *watch) connect(ctx context.Context, i int) (l *link, a answer) {
	w.mu.Lock()
	h, addrs := w.handle, []string{w.address.Sentinels[i]}
	if !Confirms(w.address.Master) && len(w.peers) > 0 && chooseMaster(w.answers, "") == "" {
		addrs = append(addrs, w.peers[rand.N(len(w.peers))])
	}
	w.mu.Unlock()
	if ctx.Err() != nil {
		return nil, answer{err: ctx.Err()}
	}
	for _, addr := range addrs {
		l.close()
		a = answer{asked: time.Now()}
		if l, a.err = h.openSentinel(ctx, addr); a.err == nil {
			a = l.ask(ctx, w.address.Master)
		}
		if a.err == nil {
			break
		}
	}
	return l, a
}

// record stores an answer, and changes the master if most Sentinels now name another one.
func (w *watch) record(ctx context.Context, i int, a answer) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if ctx.Err() != nil {
		return
	}
	w.answers[i] = a
	if a.err == nil {
		w.peers = slices.DeleteFunc(slices.Clone(a.peers), func(p string) bool { return slices.Contains(a.down, p) })
	}
	old := w.master
	if addr := chooseMaster(w.answers, old.address()); addr != old.address() {
		w.master = &master{addr: addr}
		w.master.ctx, w.master.end = context.WithCancel(ctx)
		if old != nil {
			old.end()
		}
	}
	close(w.changed)
	w.changed = make(chan struct{})
}

// address returns the master's address, or "" if m is nil.
func (m *master) address() string {
	if m == nil {
		return ""
	}
	return m.addr
}

// await calls done under the lock, now and after each answer, until it returns true or ctx ends.
func (w *watch) await(ctx context.Context, done func() bool) {
	for {
		w.mu.Lock()
		isDone, changed := done(), w.changed
		w.mu.Unlock()
		if isDone {
			return
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
}

// findMaster waits until a Sentinel has named the master, or until all Sentinels have failed. The caller must have
// called hold.
func (w *watch) findMaster(ctx context.Context) (m *master, err error) {
	w.await(ctx, func() bool {
		if w.master != nil {
			m, err = w.master, nil
			return true
		}
		err = w.whyNoMaster()
		return !slices.ContainsFunc(w.answers, func(a answer) bool { return a.err == nil })
	})
	return m, err
}

// whyNoMaster returns the error for a call that has found no master. It prefers an error that a Sentinel has
// replied, such as a refused login, to the silence of other Sentinels. The caller holds w.mu.
func (w *watch) whyNoMaster() error {
	var reasons []string
	for i, a := range w.answers {
		switch {
		case isReply(a.err):
			return dialError(refusalError(fmt.Sprintf("Sentinel %s: %v", w.address.Sentinels[i], a.err)))
		case IsUnknownMaster(a.err):
			return dialError(a.err)
		case isWrongAuthority(a.err):
			return dialError(fmt.Errorf("Sentinel %s: %w", w.address.Sentinels[i], a.err))
		case a.err == nil:
			reasons = append(reasons, w.address.Sentinels[i]+": no answer in time")
		default:
			reasons = append(reasons, a.err.Error())
		}
	}
	if w.address.TLS == "" && slices.ContainsFunc(w.answers, answer.hungUp) {
		reasons = append(reasons, "if the Sentinels expect TLS, the address must begin with rediss+sentinel://")
	}
	return dialError(errors.New("no Sentinel answers: " + strings.Join(reasons, "; ")))
}

// judge asks all Sentinels whether a reply of m that has just arrived is safe: see verdictOf. Concurrent calls
// share any question that was sent after their replies. The caller must have called hold.
func (w *watch) judge(ctx context.Context, m *master) verdict {
	replied, v := time.Now(), undecided
	for _, askNow := range w.askNow {
		select {
		case askNow <- struct{}{}:
		default:
		}
	}
	w.await(ctx, func() bool {
		v = verdictOf(w.answers, m.addr, replied)
		if w.master != m { // the reply may have come from another server
			v = doubtful
		}
		return v != undecided
	})
	return v
}

// wouldConfirm reports whether the Sentinels' answers of the last second would confirm a reply of m.
func (w *watch) wouldConfirm(m *master) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return verdictOf(w.answers, m.addr, time.Now().Add(-2*askEvery)) == stands
}

// answerTime returns how long the slowest Sentinel took for its last answer.
func (w *watch) answerTime() (slowest time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, a := range w.answers {
		slowest = max(slowest, a.took)
	}
	return slowest
}
