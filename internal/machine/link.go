package machine

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/redis/go-redis/v9/maintnotifications"
)

// This package talks to Redis servers and Sentinels that are often down, slow or restarting, and it must see these
// faults as they are. An ordinary go-redis client would hide them behind its pool, its retries and its pauses
// between dials. So a link is one plain connection with a fixed timeout. The second half of the file reads the
// fields of INFO, on which most decisions rest.

const (
	askTimeout       = 2 * time.Second
	admissionTimeout = 500 * time.Millisecond // a silent machine delays the start of a Sentinel by this much
)

// link is a connection to a Redis or a Sentinel. It dials on first use, and again after a failure. Only one
// goroutine may use it at a time.
type link struct {
	network, addr string
	login         func() login // nil if no login is needed
	timeout       time.Duration

	conn   net.Conn
	client *redis.Client
}

func (h *host) link(address, port string, timeout time.Duration) *link {
	return &link{network: "tcp", addr: net.JoinHostPort(address, port), login: func() login { return h.loginAt(address) }, timeout: timeout}
}

func (l *link) close() {
	if l.client != nil {
		_ = errors.Join(l.client.Close(), l.conn.Close()) // one of them finds it closed
		l.client = nil
	}
}

func (l *link) ask(ctx context.Context, args ...any) *redis.Cmd { return l.askAll(ctx, args)[0] }

// askAll sends commands as one pipeline. Each reply has its own result or error.
func (l *link) askAll(ctx context.Context, commands ...[]any) []*redis.Cmd {
	wasOpen := l.client != nil
	replies, err := l.send(ctx, commands)
	// Try once more on a new connection, because a Redis that changes its role closes all connections.
	if err != nil && wasOpen && !errors.Is(err, os.ErrDeadlineExceeded) {
		replies, _ = l.send(ctx, commands)
	}
	return replies
}

// send sends the commands once. It returns an error only if the connection or the login has failed.
func (l *link) send(ctx context.Context, commands [][]any) (replies []*redis.Cmd, err error) {
	for _, args := range commands {
		replies = append(replies, redis.NewCmd(ctx, args...))
	}
	if err = l.open(ctx); err == nil {
		pipe := l.client.Pipeline()
		for _, reply := range replies {
			_ = pipe.Process(ctx, reply) // it only collects them
		}
		if _, failure := pipe.Exec(ctx); isRefusal(failure) { // any other error is found in the replies
			err = failure
		}
	}
	for _, reply := range replies {
		switch {
		case err != nil:
			reply.SetErr(err)
		case reply.Err() == nil && reply.Val() == nil:
			err = errors.New("the login has failed")
			reply.SetErr(err)
		case reply.Err() != nil && !errors.As(reply.Err(), new(redis.Error)):
			err = reply.Err()
		}
	}
	if err != nil {
		l.close()
	}
	return replies, err
}

// open dials, and hands the finished connection to a go-redis client. If go-redis dialed by itself, it would log
// failures and delay further attempts.
func (l *link) open(ctx context.Context) error {
	if l.client != nil {
		return nil
	}
	var as login
	if l.login != nil {
		as = l.login()
	}
	conn, err := l.dial(ctx, as)
	if err != nil {
		return err
	}
	o := &redis.Options{
		Addr: l.addr, Dialer: func(context.Context, string, string) (net.Conn, error) { return conn, nil },
		Username: as.user, Password: as.password,
		ReadTimeout: l.timeout, PoolSize: 1, PipelinePoolSize: -1, MaxRetries: -1, Protocol: 2, DisableIdentity: true,
		MaintNotificationsConfig: &maintnotifications.Config{Mode: maintnotifications.ModeDisabled},
	}
	l.conn, l.client = conn, redis.NewClient(o)
	return nil
}

func (l *link) dial(ctx context.Context, as login) (net.Conn, error) {
	dialer := &net.Dialer{Timeout: l.timeout}
	if as.ca == "" {
		return dialer.DialContext(ctx, l.network, l.addr)
	}
	return (&tls.Dialer{NetDialer: dialer, Config: as.tlsConfig()}).DialContext(ctx, l.network, l.addr)
}

// isTimeout reports whether err is a timeout, as opposed to a refused or closed connection.
func isTimeout(err error) bool {
	failure, ok := errors.AsType[net.Error](err)
	return ok && failure.Timeout()
}

// fields holds the names and values of an INFO reply, or of another reply that consists of pairs. It is empty if
// the server did not answer.
type fields map[string]string

func (l *link) info(ctx context.Context) fields { return infoOf(l.ask(ctx, "info")) }

func infoOf(reply *redis.Cmd) fields {
	text, _ := reply.Text()
	return splitFields(text, "\r\n", ":")
}

func splitFields(text, betweenFields, afterName string) fields {
	all := fields{}
	for field := range strings.SplitSeq(text, betweenFields) {
		if name, value, ok := strings.Cut(field, afterName); ok {
			all[name] = value
		}
	}
	return all
}

func pairsOf(reply *redis.Cmd) fields {
	words, _ := reply.StringSlice()
	all := fields{}
	for i := 0; i+1 < len(words); i += 2 {
		all[words[i]] = words[i+1]
	}
	return all
}

func (f fields) number(name string) int64 { return number(f[name]) }

// These methods read the INFO of a server.

func (f fields) answers() bool     { return f["role"] != "" }
func (f fields) isMaster() bool    { return f["role"] == "master" }
func (f fields) isLoading() bool   { return f["loading"] == "1" }
func (f fields) serves() bool      { return f.isMaster() && !f.isLoading() }
func (f fields) isLinked() bool    { return f["master_link_status"] == "up" }
func (f fields) isElectable() bool { return f["slave_priority"] == "100" }

func (f fields) isRewriting() bool {
	return f["aof_rewrite_in_progress"] == "1" || f["aof_rewrite_scheduled"] == "1"
}

func (f fields) rewriteFailed() bool { return f["aof_last_bgrewrite_status"] == "err" }

// movesAllData reports whether the server is doing work that slows even a healthy server down: loading its data,
// rewriting its file, or sending or receiving a snapshot.
func (f fields) movesAllData() bool {
	return f.isLoading() || f.isRewriting() || f["rdb_bgsave_in_progress"] == "1" || f["master_sync_in_progress"] == "1"
}

func (f fields) cpuTime() time.Duration {
	system, _ := strconv.ParseFloat(f["used_cpu_sys"], 64)
	user, _ := strconv.ParseFloat(f["used_cpu_user"], 64)
	return time.Duration((system + user) * float64(time.Second))
}
