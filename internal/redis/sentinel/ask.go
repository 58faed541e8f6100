package sentinel

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"strconv"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/redis/go-redis/v9/maintnotifications"
)

// Sentinels are the Redis processes that watch the master and replace it when it fails. A client asks them which
// server is the master. This file makes one connection to a Sentinel or a server, and asks one Sentinel that
// question. watch.go repeats the question every 500 ms, and rule.go draws the conclusions from the answers.

// link is one connection to a Sentinel or a server. Unlike a pool, it never dials again by itself. So go-redis
// neither logs nor delays the attempts to reach a machine that is down.
type link struct {
	*redis.Client
	conn net.Conn
	stop func() bool
}

// open connects with the login and the time-outs of o. The end of ctx interrupts all calls.
func (h *Handle) open(ctx context.Context, addr string, o redis.Options) (*link, error) {
	conn, err := h.dial(ctx, addr)
	if err != nil {
		return nil, err
	}
	o.Addr, o.PoolSize, o.MinIdleConns, o.PipelinePoolSize = addr, 1, 0, -1
	o.MaxRetries, o.Protocol, o.DisableIdentity = -1, 2, true
	o.MaintNotificationsConfig = &maintnotifications.Config{Mode: maintnotifications.ModeDisabled}
	o.Dialer = func(context.Context, string, string) (net.Conn, error) { return conn, nil }
	return &link{redis.NewClient(&o), conn, context.AfterFunc(ctx, func() { _ = conn.Close() })}, nil
}

func (h *Handle) openSentinel(ctx context.Context, addr string) (*link, error) {
	return h.open(ctx, addr, redis.Options{Username: h.address.Username, Password: h.address.Password, ReadTimeout: h.server.DialTimeout, OnConnect: h.server.OnConnect})
}

// close closes the link. It may be called on nil.
func (l *link) close() {
	if l != nil {
		l.stop()
		_ = l.Close()
		_ = l.conn.Close()
	}
}

// send runs a pipeline and leaves the errors in its commands.
func (l *link) send(ctx context.Context, cmds ...redis.Cmder) {
	pipe := l.Pipeline()
	_ = pipe.BatchProcess(ctx, cmds...) // it only collects them
	_, err := pipe.Exec(ctx)
	markUnsent(cmds, err)
}

// markUnsent gives err to each command of a pipeline that has failed as a whole, for example at the login. In that
// case go-redis sets no error on the commands.
func markUnsent(cmds []redis.Cmder, err error) {
	if err != nil && firstError(cmds) == nil {
		for _, cmd := range cmds {
			cmd.SetErr(err)
		}
	}
}

func firstError(cmds []redis.Cmder) error {
	for _, cmd := range cmds {
		if err := cmd.Err(); err != nil {
			return err
		}
	}
	return nil
}

// isReply reports whether an error is a reply of the server.
func isReply(err error) bool { return errors.As(err, new(redis.Error)) }

// ask asks a Sentinel about the master with this name. If replies are not confirmed, the Sentinel's user needs only
// the right to SENTINEL GET-MASTER-ADDR-BY-NAME.
func (l *link) ask(ctx context.Context, name string) answer {
	a := answer{asked: time.Now()}
	leadsTo := redis.NewStringSliceCmd(ctx, "sentinel", "get-master-addr-by-name", name)
	peers := redis.NewMapStringStringSliceCmd(ctx, "sentinel", "sentinels", name)
	master := redis.NewMapStringStringCmd(ctx, "sentinel", "master", name)
	if Confirms(name) {
		l.send(ctx, leadsTo, peers, master)
		a.err = cmp.Or(leadsTo.Err(), peers.Err(), master.Err())
	} else {
		l.send(ctx, leadsTo, peers)
		a.err = leadsTo.Err()
	}
	// Do not return redis.Nil, because callers would take it for "no such job".
	if errors.Is(a.err, redis.Nil) || a.err == nil && len(leadsTo.Val()) != 2 {
		a.err = unknownMasterError(name)
	}
	if a.err != nil {
		return a
	}
	a.took = time.Since(a.asked)
	a.leadsTo = net.JoinHostPort(leadsTo.Val()[0], leadsTo.Val()[1])
	a.master, a.flags, a.epoch = addrOf(master.Val()), master.Val()["flags"], number(master.Val()["config-epoch"])
	for _, peer := range peers.Val() {
		a.peers = append(a.peers, addrOf(peer))
		if strings.Contains(peer["flags"], "s_down") {
			a.down = append(a.down, addrOf(peer))
		}
	}
	return a
}

// IsUnknownMaster reports whether err says that the Sentinels answer, but watch no master of that name.
func IsUnknownMaster(err error) bool { return errors.As(err, new(unknownMasterError)) }

type unknownMasterError string

func (e unknownMasterError) Error() string {
	return fmt.Sprintf("no Sentinel knows a master %q", string(e))
}

func addrOf(fields map[string]string) string { return net.JoinHostPort(fields["ip"], fields["port"]) }

// number returns 0 for a field that is missing.
func number(text string) int64 {
	n, _ := strconv.ParseInt(text, 10, 64)
	return n
}
