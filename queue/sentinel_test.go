package queue

import (
	"bufio"
	"errors"
	"io"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/internal/store/redisurl"
)

func TestConnectTunesEitherKind(t *testing.T) {
	t.Parallel()
	for _, url := range []string{"redis://127.0.0.1:1", "redis+sentinel://127.0.0.1:1/m"} {
		rdb, err := Connect(url+"?dial_timeout=7s&write_timeout=8s", func(o *redis.Options) {
			o.PoolSize, o.CredentialsProvider = 7, func() (string, string) { return "", "" }
		})
		if err != nil {
			t.Fatal(err)
		}
		o := rdb.Options()
		if o.PoolSize != 7 || o.MaxRetries != 0 || !o.ContextTimeoutEnabled || o.Protocol != 2 || o.CredentialsProvider == nil {
			t.Errorf("%s: pool of %d, %d retries, contexts %v, protocol %d", url, o.PoolSize, o.MaxRetries, o.ContextTimeoutEnabled, o.Protocol)
		}
		if o.DialTimeout != 7*time.Second || o.WriteTimeout != 8*time.Second || o.ReadTimeout != 3*time.Second {
			t.Errorf("%s: time-outs %v, %v and %v", url, o.DialTimeout, o.WriteTimeout, o.ReadTimeout)
		}
		if err := rdb.Close(); err != nil {
			t.Error(err)
		}
	}
	if _, err := redisurl.ParseURL("redis+sentinel://127.0.0.1:1/m"); err == nil {
		t.Error("ParseURL returned one server for Sentinels")
	}
}

func TestWhoIsNotFoundThroughSentinelsIsUnreachable(t *testing.T) {
	t.Parallel()
	stranger := answering(t, "*-1\r\n") // what a Sentinel says of a name that it does not know
	const nobody = "127.0.0.1:1"        // a port that was free a moment ago may be another test's server now
	for name, tt := range map[string]struct{ url, want string }{
		"no Sentinel answers":        {"redis+sentinel://" + nobody + "/m", "refused"},
		"no Sentinel knows the name": {"redis+sentinel://" + stranger + "/stranger", `no Sentinel knows a master "stranger"`},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			rdb, err := Connect(tt.url)
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { _ = rdb.Close() })
			c, err := New(rdb, Options{})
			if err != nil {
				t.Fatal(err)
			}
			_, err = c.Job(t.Context(), "default", "j1")
			if !errors.Is(err, ErrUnreachable) || IsUnknown(err) || !strings.Contains(err.Error(), tt.want) {
				t.Errorf("a look at a job: %v; want one that is unreachable, known not to have happened, and says %q", err, tt.want)
			}
		})
	}
}

// answering listens and gives the same answer to whatever it is asked.
func answering(t *testing.T, answer string) (addr string) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	var all sync.WaitGroup
	t.Cleanup(func() { l.Close(); all.Wait() })
	all.Go(func() {
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			all.Go(func() {
				defer conn.Close()
				for lines := bufio.NewScanner(conn); lines.Scan(); {
					if strings.HasPrefix(lines.Text(), "*") { // a command begins
						if _, err := io.WriteString(conn, answer); err != nil {
							return
						}
					}
				}
			})
		}
	})
	return l.Addr().String()
}
