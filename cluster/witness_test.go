package cluster

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"strconv"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/internal/testkit"
)

// listen accepts in the kernel only, as a stopped process does.
func listen(t *testing.T) net.Listener {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	return l
}

func TestWitnessAnswersQuickly(t *testing.T) {
	testkit.Timed(t)
	ended, cancel := context.WithCancel(context.Background())
	cancel()
	for name, tt := range map[string]struct {
		meet    bool
		close   bool // the listener, after the meeting
		swallow bool // packets, after the meeting
		other   bool // ask about another address
		ctx     context.Context
		want    Evidence
	}{
		"a closed port is refused":                              {meet: true, close: true, want: Refused},
		"a process that accepts and says nothing lives":         {meet: true, want: Accepted},
		"a black hole gives no answer":                          {meet: true, swallow: true, want: NoAnswer},
		"a node that never reached the session is unfit":        {close: true, want: Unfit},
		"a node that reached it at another address is unfit":    {meet: true, close: true, other: true, want: Unfit},
		"a caller that gives up has learnt nothing":             {meet: true, close: true, ctx: ended, want: Unfit},
		"a black hole with a caller that gives up, nothing too": {meet: true, swallow: true, ctx: ended, want: Unfit},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var hole atomic.Bool
			a := start(t, newNetwork(), Config{Name: "a", Dial: func(ctx context.Context, network, addr string) (net.Conn, error) {
				if hole.Load() {
					<-ctx.Done()
					return nil, ctx.Err()
				}
				return new(net.Dialer).DialContext(ctx, network, addr)
			}}, func(c *Cluster) {
				if !tt.swallow {
					connectsPatiently(c)
				}
			})
			l := listen(t)
			addr := l.Addr().String()
			if tt.meet {
				a.Meet("s1", addr)
				redistest.Eventually(t, "the meeting", func() bool { return a.probed.get("s1").reached })
			}
			if tt.close {
				l.Close()
			}
			hole.Store(tt.swallow)
			if tt.other {
				addr = listen(t).Addr().String()
			}
			ctx := tt.ctx
			if ctx == nil {
				ctx = t.Context()
			}
			begun := time.Now()
			if got := a.Witness(ctx, "s1", addr); got != tt.want {
				t.Errorf("got %q, want %q", got, tt.want)
			}
			if took := time.Since(begun); testkit.TooSlow(took, 2*time.Second) {
				t.Errorf("took %v", took)
			}
		})
	}
}

func TestMembersAreMetWithoutBeingAskedFor(t *testing.T) {
	t.Parallel()
	var heard journal
	n := newNetwork()
	a := start(t, n, Config{Name: "a", Log: heard.logger()}, connectsPatiently)
	b := start(t, n, Config{Name: "b", Seeds: []string{a.Addr()}, Meta: Meta{Session: "s-b"}}, connectsPatiently)
	a.sees(b.Name(), Alive)
	redistest.Eventually(t, "a meets b", func() bool { return a.probed.get("s-b").reached })
	if !b.Reaches(t.Context(), a.Addr()) { // the visits leave no trace in a log
		t.Error("b does not reach a")
	}
	if got := a.Witness(t.Context(), "s-b", b.Addr()); got != Accepted {
		t.Errorf("b alive: %q", got)
	}
	b.kill()
	if got := a.Witness(t.Context(), "s-b", b.Addr()); got != Refused {
		t.Errorf("b killed: %q", got)
	}
	if a.Reaches(t.Context(), b.Addr()) {
		t.Error("a reaches a dead member")
	}
	if heard.count(`"level":"error"`) > 0 {
		t.Errorf("visits are logged as errors: %s", heard.String())
	}
}

// nextTarget takes the next session to connect to, if there is one.
func nextTarget(a *probeTargets) (session, addr string, ok bool) {
	for len(a.queue) > 0 {
		session = <-a.queue
		if addr, ok = a.take(session); ok {
			return session, addr, true
		}
	}
	return "", "", false
}

func TestAFailedProbeIsRepeated(t *testing.T) {
	t.Parallel()
	a, now := newProbeTargets(), time.Now()
	asked := func(at time.Duration, addr string) bool {
		a.add("s", addr, now.Add(at))
		_, to, ok := nextTarget(a)
		return ok && to == addr
	}
	for i, step := range []struct {
		at   time.Duration
		addr string
		want bool
	}{
		{0, "x", true}, {time.Second, "x", false}, {probeRetry, "x", true}, {probeRetry, "y", true},
	} {
		if got := asked(step.at, step.addr); got != step.want {
			t.Errorf("step %d: asked %v, want %v", i, got, step.want)
		}
	}
	a.reached("s", "y")
	a.reached("s", "z") // a late answer from an older address
	if asked(time.Hour, "y") || !a.get("s").reached {
		t.Error("a reached session is probed again")
	}
}

// A node that joins a thousand others must soon be able to be a witness for each of them.
func TestAThousandNewMembersAreProbedInTurn(t *testing.T) {
	t.Parallel()
	a, now := newProbeTargets(), time.Now()
	for range 3 { // sights
		for i := range 1000 {
			a.add(strconv.Itoa(i), "x", now)
		}
		now = now.Add(time.Hour)
	}
	for i := range 1000 {
		if s, _, ok := nextTarget(a); !ok || s != strconv.Itoa(i) {
			t.Fatalf("number %d is %q, %v", i, s, ok)
		}
	}
	if s, _, ok := nextTarget(a); ok {
		t.Errorf("%q is probed twice", s)
	}
	if a.get("7").tries != 1 {
		t.Errorf("%d attempts are said, one was made", a.get("7").tries)
	}
}

func TestAForgottenSessionIsNotProbed(t *testing.T) {
	t.Parallel()
	a, now := newProbeTargets(), time.Now()
	for i := range maxProbeTargets + 10 {
		a.add(strconv.Itoa(i), "x", now.Add(time.Duration(i)))
	}
	if len(a.queue) != maxProbeTargets || len(a.bySession) != maxProbeTargets {
		t.Errorf("%d wait, %d are remembered, want %d of both", len(a.queue), len(a.bySession), maxProbeTargets)
	}
	a.mu.Lock()
	delete(a.bySession, "0")
	a.mu.Unlock()
	if s, _, _ := nextTarget(a); s != "1" {
		t.Errorf("the first is %q", s)
	}
}

func TestProbeTargetsAreBounded(t *testing.T) {
	t.Parallel()
	a, now := newProbeTargets(), time.Now()
	for i := range maxProbeTargets + 10 {
		a.mu.Lock()
		a.put(strconv.Itoa(i), probeTarget{tried: now.Add(time.Duration(i))})
		a.mu.Unlock()
	}
	if len(a.bySession) != maxProbeTargets || a.get("9") != (probeTarget{}) || a.get("10") == (probeTarget{}) {
		t.Errorf("%d kept; the oldest must go", len(a.bySession))
	}
}

func TestJudge(t *testing.T) {
	t.Parallel()
	op := func(err error) error {
		return &net.OpError{Op: "dial", Net: "tcp", Err: os.NewSyscallError("connect", err)}
	}
	for name, tt := range map[string]struct {
		err  error
		want Evidence
	}{
		"no error is a sign of life":           {nil, Accepted},
		"a refusal means that nothing listens": {op(syscall.ECONNREFUSED), Refused},
		"an unreachable host":                  {op(syscall.EHOSTUNREACH), NoAnswer},
		"a time-out of the dialer":             {op(syscall.ETIMEDOUT), NoAnswer},
		"a time-out of the context":            {fmt.Errorf("dial: %w", context.DeadlineExceeded), NoAnswer},
		"no route from here is our fault":      {op(syscall.ENETUNREACH), Unfit},
		"no free file is our fault":            {op(syscall.EMFILE), Unfit},
		"a local rule is our fault":            {op(syscall.EPERM), Unfit},
		"a name that does not resolve":         {&net.DNSError{Err: "no such host", IsNotFound: true}, Unfit},
		"anything else":                        {errors.New("?"), Unfit},
	} {
		t.Run(name, func(t *testing.T) {
			if got := classify(tt.err); got != tt.want {
				t.Errorf("got %q, want %q", got, tt.want)
			}
		})
	}
}

func TestEnough(t *testing.T) {
	t.Parallel()
	for e, want := range map[Evidence][2]bool{ // not dead in gossip, dead
		Refused: {true, true}, NoAnswer: {false, true}, Accepted: {false, false}, Unfit: {false, false}, "": {false, false},
	} {
		if got := [2]bool{e.Enough(false), e.Enough(true)}; got != want {
			t.Errorf("%q: %v, want %v", e, got, want)
		}
	}
}

func TestWhoIsNoMemberCanAskOne(t *testing.T) {
	t.Parallel()
	old, key := NewKey(), NewKey()
	var log journal
	member := start(t, newNetwork(), Config{Name: "n1", Label: "cluster", Keys: [][]byte{key, old}, Log: log.logger()})
	open := start(t, newNetwork(), Config{Name: "n2", Label: "cluster"})
	ask := func(addr, label string, keys ...[]byte) error {
		ctx, cancel := context.WithTimeout(t.Context(), patience)
		defer cancel()
		return PingUDP(ctx, addr, label, keys)
	}
	for name, err := range map[string]error{
		"with its key":                  ask(member.Addr(), "cluster", key),
		"with one that it still takes":  ask(member.Addr(), "cluster", old, key),
		"of a cluster without a key":    ask(open.Addr(), "cluster"),
		"by TCP":                        PingTCP(t.Context(), member.Addr(), "cluster"),
		"by TCP, of one without a key ": PingTCP(t.Context(), open.Addr(), "cluster"),
	} {
		if err != nil {
			t.Errorf("asked %s: %v", name, err)
		}
	}
	for _, p := range []*peer{member, open} {
		if all := p.Members(); len(all) != 1 {
			t.Errorf("%s has added the caller as a member: %v", p.Name(), all)
		}
		if h := p.Health(); len(h.Warnings) != 0 {
			t.Errorf("%s is troubled by a question: %v\n%s", p.Name(), h.Warnings, log.String())
		}
	}
}

func TestWhoDoesNotAnswerByUDP(t *testing.T) {
	t.Parallel()
	key := NewKey()
	member := start(t, newNetwork(), Config{Name: "n1", Label: "cluster", Keys: [][]byte{key}})
	silent, err := net.ListenPacket("udp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = silent.Close() })
	gone, err := net.ListenPacket("udp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	nobody := gone.LocalAddr().String()
	_ = gone.Close()
	for name, tt := range map[string]struct {
		addr, label string
		key         []byte
	}{
		"a member with another key":   {member.Addr(), "cluster", NewKey()},
		"a member of another cluster": {member.Addr(), "flock", key},
		"a program that says nothing": {silent.LocalAddr().String(), "cluster", key},
		"nobody":                      {nobody, "cluster", key},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			if err := PingUDP(ctx, tt.addr, tt.label, [][]byte{tt.key}); err == nil {
				t.Error("has answered")
			}
		})
	}
}

// connectsPatiently keeps a stall of this machine from looking like a peer that does not answer.
func connectsPatiently(c *Cluster) { c.cfg.tune.connect = patience }
