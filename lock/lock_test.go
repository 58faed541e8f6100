package lock

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/internal/testkit/virtual"
)

func TestMain(m *testing.M) {
	redistest.SideBySide(4)
	redistest.Main(m)
}

func TestOptions(t *testing.T) {
	t.Parallel()
	good := Options{Key: "k", Session: "s"}
	for name, tt := range map[string]struct {
		change func(*Options)
		faults []string // parts of the error, all of them
	}{
		"the zero value of all but key and session fits together": {func(*Options) {}, nil},
		"a shorter TTL scales the rest":                           {func(o *Options) { o.TTL = 300 * time.Millisecond }, nil},
		"all faults are named at once": {
			func(o *Options) { o.Key, o.Session, o.TTL = "", "", time.Millisecond },
			[]string{`key ""`, `session ""`, "ttl 1ms: must be at least 50ms"},
		},
		"a TTL that Redis would cut is refused": {
			func(o *Options) { o.TTL = time.Second + time.Microsecond },
			[]string{"must be whole milliseconds"},
		},
		"a refresh must end before the term expires": {
			func(o *Options) { o.Refresh, o.Attempt = 1500*time.Millisecond, 500*time.Millisecond },
			[]string{"refresh 1.5s and attempt 500ms: must together be below 2s, two thirds of the ttl 3s"},
		},
		"negative durations are refused": {
			func(o *Options) { o.Refresh, o.Attempt, o.Retry = -1, -1, -1 },
			[]string{"refresh -1ns: must be above 0", "attempt -1ns: must be above 0", "retry -1ns: must be above 0"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			o := good
			tt.change(&o)
			_, err := New(nil, o)
			if (err != nil) != (tt.faults != nil) {
				t.Fatalf("New: %v, want faults %q", err, tt.faults)
			}
			for _, fault := range tt.faults {
				if !strings.Contains(err.Error(), fault) {
					t.Errorf("error %q does not name %q", err, fault)
				}
			}
		})
	}
}

func TestPauseAfter(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		bad, most int
		want      time.Duration
	}{
		"all is well":                {0, 4, time.Second},
		"the first bad one doubles":  {1, 4, 2 * time.Second},
		"the second doubles again":   {2, 4, 4 * time.Second},
		"it is capped":               {3, 4, 4 * time.Second},
		"a million overflow nothing": {1e6, 4, 4 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			if got := pauseAfter(time.Second, tt.bad, tt.most); got != tt.want {
				t.Errorf("pauseAfter(1s, %d, %d) = %v, want %v", tt.bad, tt.most, got, tt.want)
			}
		})
	}
}

func TestJitterAddsUpToAQuarter(t *testing.T) {
	t.Parallel()
	for range 1000 {
		if d := jitter(time.Second); d < time.Second || d > 1250*time.Millisecond {
			t.Fatalf("jitter(1s) = %v", d)
		}
	}
	if d := jitter(1); d != 1 {
		t.Errorf("jitter(1ns) = %v", d)
	}
}

func TestSessionOf(t *testing.T) {
	t.Parallel()
	token := strings.Repeat("x", tokenLen)
	for name, tt := range map[string]struct {
		value, want string
		ok          bool
	}{
		"the session follows the token": {token + "s1", "s1", true},
		"a token alone has no session":  {token, "", false},
		"an empty key has none":         {"", "", false},
	} {
		t.Run(name, func(t *testing.T) {
			if got, ok := SessionOf(tt.value); got != tt.want || ok != tt.ok {
				t.Errorf("SessionOf(%q) = %q, %v", tt.value, got, ok)
			}
		})
	}
}

// The tests below run in real time, on a real Redis and on miniredis, to show that
// redislock and look.lua do the same on both.

// longTTL lets a term and each call outlast a stall of the machine.
const longTTL = time.Minute

// onBoth runs f on both kinds of Redis, each time with another key.
func onBoth(t *testing.T, f func(t *testing.T, rdb *redis.Client, key string)) {
	t.Parallel()
	redistest.Both(t, func(t *testing.T, rdb *redis.Client, _ string) {
		t.Parallel()
		f(t, rdb, redistest.Prefix(t)+":{cluster}:sweeper")
	})
}

// live runs a Lock whose duty sends each term to the channel and waits for the
// end of its context. stop ends Run and waits for it.
func live(t *testing.T, rdb *redis.Client, o Options) (l *Lock, tenures <-chan *Tenure, stop func()) {
	t.Helper()
	l, err := New(rdb, o)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	began, done := make(chan *Tenure, 100), make(chan struct{})
	go func() {
		defer close(done)
		err := l.Run(ctx, func(ctx context.Context, t *Tenure) error {
			began <- t
			<-ctx.Done()
			return nil
		})
		if err != nil {
			t.Errorf("Run: %v", err)
		}
	}()
	stop = func() { cancel(); <-done }
	t.Cleanup(stop)
	return l, began, stop
}

func await[T any](t *testing.T, c <-chan T, what string) T {
	t.Helper()
	select {
	case v := <-c:
		return v
	case <-time.After(20 * time.Second):
		t.Fatalf("%s: not within 20 s", what)
		panic("unreachable")
	}
}

func TestTheLifeOfALock(t *testing.T) {
	onBoth(t, func(t *testing.T, rdb *redis.Client, key string) {
		a, began, stop := live(t, rdb, Options{Key: key, Session: "a", TTL: longTTL})
		one := await(t, began, "the first term")
		stored, err := rdb.Get(t.Context(), key).Result()
		if err != nil || stored != one.Value() {
			t.Fatalf("GET = %q, %v; Value() = %q", stored, err, one.Value())
		}
		if ttl := rdb.PTTL(t.Context(), key).Val(); ttl <= 0 || ttl > longTTL {
			t.Errorf("PTTL = %v", ttl)
		}
		if s, _ := SessionOf(stored); s != "a" {
			t.Errorf("SessionOf(%q) = %q", stored, s)
		}

		b, next, _ := live(t, rdb, Options{Key: key, Session: "b", TTL: longTTL, Held: func() bool { return true }})
		stop()
		b.Nudge()
		if two := await(t, next, "the second term"); two.Value() == one.Value() || !two.Valid() || one.Valid() {
			t.Errorf("one %q %v, two %q %v", one.Value(), one.Valid(), two.Value(), two.Valid())
		}
		if n := a.Stats().Ended[Stopped]; n != 1 {
			t.Errorf("Ended = %v", a.Stats().Ended)
		}
	})
}

func TestALostKeyEndsTheTermAndIsObtainedAgain(t *testing.T) {
	onBoth(t, func(t *testing.T, rdb *redis.Client, key string) {
		l, began, _ := live(t, rdb, Options{Key: key, Session: "a", TTL: longTTL, Refresh: 100 * time.Millisecond, Retry: 100 * time.Millisecond})
		one := await(t, began, "the first term")
		if err := rdb.Del(t.Context(), key).Err(); err != nil {
			t.Fatal(err)
		}
		two := await(t, began, "the second term")
		reason, cause := one.Ended()
		if reason != Lost || !errors.Is(cause, ErrLost) {
			t.Errorf("Ended() = %q, %v", reason, cause)
		}
		if one.Value() == two.Value() || l.Stats().Obtained != 2 {
			t.Errorf("%q, %q, %+v", one.Value(), two.Value(), l.Stats())
		}
	})
}

func TestWhatLookFinds(t *testing.T) {
	for name, tt := range map[string]struct {
		put  func(ctx context.Context, rdb *redis.Client, key string) error
		want Found
	}{
		"nothing": {
			func(context.Context, *redis.Client, string) error { return nil }, Found{},
		},
		"a string without expiry, cut to 256 bytes": {
			func(ctx context.Context, rdb *redis.Client, key string) error {
				return rdb.Set(ctx, key, make([]byte, 300), 0).Err()
			}, Found{Kind: "string", TTL: -time.Millisecond, Value: string(make([]byte, 256))},
		},
		"an empty string": {
			func(ctx context.Context, rdb *redis.Client, key string) error { return rdb.Set(ctx, key, "", 0).Err() },
			Found{Kind: "string", TTL: -time.Millisecond},
		},
		"a hash": {
			func(ctx context.Context, rdb *redis.Client, key string) error {
				return rdb.HSet(ctx, key, "f", "v").Err()
			}, Found{Kind: "hash", TTL: -time.Millisecond},
		},
	} {
		t.Run(name, func(t *testing.T) {
			onBoth(t, func(t *testing.T, rdb *redis.Client, key string) {
				l, err := New(rdb, Options{Key: key, Session: "a", TTL: longTTL})
				if err != nil {
					t.Fatal(err)
				}
				if err := tt.put(t.Context(), rdb, key); err != nil {
					t.Fatal(err)
				}
				if got, err := l.readKey(t.Context()); err != nil || got.Found != tt.want {
					t.Errorf("ask = %+v, %v; want %+v", got, err, tt.want)
				}
				if got, err := l.obtain(t.Context()); (err == nil) != (tt.want.Kind == "") {
					t.Errorf("obtain = %v, %v", got, err)
				}
			})
		})
	}
}

func TestATermEndsWithRedisAndTheNextBeginsAfterItsReturn(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		server := redistest.Dedicated(t)
		rdb := server.Client(t)
		l, began, _ := live(t, rdb, Options{Key: "k", Session: "a", TTL: 1500 * time.Millisecond, Refresh: 50 * time.Millisecond})
		one := await(t, began, "the first term")
		server.Kill()
		await(t, one.done, "the end of the first term")
		if reason, cause := one.Ended(); reason != Expired || !errors.Is(cause, ErrLost) {
			t.Errorf("Ended() = %q, %v", reason, cause)
		}
		server.Restart()
		if two := await(t, began, "the second term"); !two.Valid() || l.Stats().RefreshFailed == 0 {
			t.Errorf("%+v", l.Stats())
		}
	})
}

func TestAPausedRedisDoesNotDelayTheEndOfATerm(t *testing.T) {
	testkit.Timed(t)
	server := redistest.Dedicated(t)
	_, began, _ := live(t, server.Client(t), Options{Key: "k", Session: "a", TTL: 1500 * time.Millisecond})
	one := await(t, began, "the first term")
	server.Pause()
	defer server.Resume()
	paused := time.Now()
	await(t, one.done, "the end of the term")
	if took := time.Since(paused); testkit.TooSlow(took, 3*time.Second) {
		t.Errorf("stepped down after %v", took)
	}
	server.Resume()
	await(t, began, "the second term")
}
