package sentinel

import (
	"cmp"
	"context"
	"errors"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"
)

// Redis replies to a write before its replicas have it. If the master dies in that moment, the next master lacks a
// job that the producer believes to be stored. On three machines, Kelpie therefore confirms a reply before the
// caller sees it.
//
// A hook of go-redis appends PUBLISH and WAIT to each command or pipeline, except to transactions, to calls marked
// with Unconfirmed, and to the commands that touchesData rules out. If both replicas acknowledge, the reply is
// confirmed. If only one does, the Sentinels must show that they are not promoting the other replica. In any other
// case the caller gets a LostError, as if the connection had broken. doc.go explains the protocol.

const (
	channel = "kelpie" // the channel of PUBLISH; nobody subscribes to it

	// These are the timeouts of WAIT for one replica and for both. A long poll has 3 s in total, which must cover
	// its own 1 s of blocking and both waits.
	waitForOneMS  = 1500
	waitForBothMS = 100

	judgeTimeout = time.Second // how long a call waits for the verdict of the Sentinels
)

// LostError says why a reply was not confirmed. The command may have been applied.
type LostError string

func (e LostError) Error() string { return "the reply was not confirmed: " + string(e) }

// Unwrap makes callers treat it like a connection that broke before the reply.
func (LostError) Unwrap() error { return io.ErrUnexpectedEOF }

// mark is a key in a context.
type mark int

const (
	unconfirmed mark = iota // the caller needs no confirmation
	confirming              // the pipeline already contains its WAITs
	alone                   // the call shares no pipeline
)

// Unconfirmed returns a context for calls that need no confirmation, because no decision depends on their replies.
// Such calls also work while both replicas are down.
func Unconfirmed(ctx context.Context) context.Context {
	return context.WithValue(ctx, unconfirmed, true)
}

// touchesData reports whether a command's reply needs confirmation. It is false for commands that set up a
// connection or describe the server. It is also false for BLPOP, which Kelpie uses only for hints that jobs may be
// waiting.
func touchesData(cmd redis.Cmder) bool {
	switch cmd.Name() {
	case "hello", "auth", "select", "client", "ping", "watch", "unwatch", "info", "time", "blpop":
		return false
	}
	return true
}

// Observer wraps a call to Redis, and must run call. cmd is nil for a pipeline.
type Observer func(ctx context.Context, cmd redis.Cmder, call func() error) error

// Observe lets o see each call of a client that confirms replies. An ordinary hook of go-redis would see only the
// pipelines that are sent, and not whether they were confirmed.
func (h *Handle) Observe(o Observer) { h.observer.Store(&o) }

// confirmer is the first hook of a client, and confirms its replies.
type confirmer struct {
	*Handle
	rdb    *redis.Client
	shared *sharer

	sharedLanes, largeLanes lanes
}

func newConfirmer(h *Handle, rdb *redis.Client) confirmer {
	pool := rdb.Options().PoolSize
	c := confirmer{h, rdb, new(sharer), newLanes(pool / 4), newLanes(pool / 2)}
	c.shared.send = func(ctx context.Context, cmds []redis.Cmder) {
		c.sharedLanes.run(ctx, cmds, func() { c.confirm(ctx, cmds, c.sendPipeline) })
	}
	return c
}

func (c confirmer) observed(ctx context.Context, cmd redis.Cmder, call func() error) error {
	if o := c.observer.Load(); o != nil {
		return (*o)(ctx, cmd, call)
	}
	return call()
}

func (confirmer) DialHook(next redis.DialHook) redis.DialHook { return next }

func (c confirmer) ProcessHook(next redis.ProcessHook) redis.ProcessHook {
	return func(ctx context.Context, cmd redis.Cmder) error {
		return c.observed(ctx, cmd, func() error {
			if !touchesData(cmd) || ctx.Value(unconfirmed) != nil {
				return next(ctx, cmd)
			}
			return c.call(ctx, []redis.Cmder{cmd}, c.sendPipeline)
		})
	}
}

func (c confirmer) sendPipeline(ctx context.Context, cmds []redis.Cmder) error {
	pipe := c.rdb.Pipeline()
	_ = pipe.BatchProcess(ctx, cmds...) // it only collects them
	_, err := pipe.Exec(context.WithValue(ctx, confirming, true))
	return err
}

func (c confirmer) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return func(ctx context.Context, cmds []redis.Cmder) error {
		if ctx.Value(confirming) != nil {
			return next(ctx, cmds)
		}
		return c.observed(ctx, nil, func() error {
			if !slices.ContainsFunc(cmds, touchesData) || cmds[0].Name() == "multi" || ctx.Value(unconfirmed) != nil {
				return next(ctx, cmds)
			}
			return c.call(ctx, cmds, next)
		})
	}
}

// call sends and confirms the commands of one caller. They share a pipeline with other calls if they may, and are
// otherwise sent with send.
func (c confirmer) call(ctx context.Context, cmds []redis.Cmder, send redis.ProcessPipelineHook) error {
	switch bytes, mayShare := sharedSize(ctx, cmds); {
	case mayShare:
		c.shared.do(ctx, cmds, bytes)
	case bytes > MaxSharedCall:
		c.largeLanes.run(ctx, cmds, func() { c.confirm(ctx, cmds, send) })
	default:
		c.confirm(ctx, cmds, send)
	}
	return firstError(cmds)
}

// confirm sends commands, and turns their replies into errors unless they are confirmed. A command
// that Redis has refused keeps its error.
func (h *Handle) confirm(ctx context.Context, cmds []redis.Cmder, send redis.ProcessPipelineHook) {
	w := h.watch
	w.hold(h)
	defer w.release()
	m, err := w.findMaster(ctx)
	if err == nil {
		err = w.sendAndWait(ctx, m, cmds, send)
	}
	for _, cmd := range cmds {
		if err != nil && (cmd.Err() == nil || errors.Is(cmd.Err(), redis.Nil)) {
			cmd.SetErr(err)
		}
	}
}

// sendAndWait sends the commands, followed by PUBLISH and the WAITs. It returns a LostError unless their replies
// are confirmed.
func (w *watch) sendAndWait(ctx context.Context, m *master, cmds []redis.Cmder, send redis.ProcessPipelineHook) error {
	all := append(make([]redis.Cmder, 0, len(cmds)+5), cmds...)
	all = append(all, redis.NewIntCmd(ctx, "publish", channel, ""))
	published := all[len(cmds):]
	plan := w.second.plan(time.Now(), func() bool { return w.wouldConfirm(m) })
	waits := newWaits(ctx, plan)
	all = append(all, waits.cmds...)
	markUnsent(all, send(ctx, all))
	if err := cmp.Or(firstError(published), waits.err()); err != nil {
		// The error is not wrapped, because a refused WAIT must not look as if nothing was stored.
		return LostError(err.Error())
	}
	if lag, ok := waits.lag(); ok {
		w.second.measured(time.Now(), lag, w.answerTime())
	}
	switch replicas := waits.replicas(); {
	case replicas >= 2:
		w.second.answered()
		return nil
	case replicas == 0:
		return LostError("no replica of the master " + m.addr + " answers")
	case plan != skipSecond:
		w.second.missed(time.Now())
	}
	ctx, cancel := context.WithTimeout(ctx, judgeTimeout)
	defer cancel()
	v := w.judge(ctx, m)
	if v == stands {
		return nil
	}
	w.second.sentinelsFailed()
	if v == doubtful {
		return LostError("the Sentinels may be replacing the master " + m.addr)
	}
	return LostError("a replica and a Sentinel do not answer")
}

// waits are the commands at the end of a pipeline that wait for the replicas.
type waits struct {
	cmds          []redis.Cmder
	one, both     *redis.IntCmd  // wait for 1 and for 2 replicas; each returns how many have acknowledged
	before, after *redis.TimeCmd // the master's clock around the wait for both, if that is measured
}

func newWaits(ctx context.Context, p plan) waits {
	w := waits{one: redis.NewIntCmd(ctx, "wait", 1, waitForOneMS), both: redis.NewIntCmd(ctx, "wait", 2, waitForBothMS)}
	switch p {
	case waitForSecond:
		w.cmds = []redis.Cmder{w.both, w.one} // in this order Redis usually blocks only once
	case measureSecond:
		w.before, w.after = redis.NewTimeCmd(ctx, "time"), redis.NewTimeCmd(ctx, "time")
		w.cmds = []redis.Cmder{w.one, w.before, w.both, w.after}
	case skipSecond:
		w.cmds = []redis.Cmder{w.one}
	}
	return w
}

// err returns the error of a WAIT. It ignores the errors of TIME, because the user may lack the right to that
// command.
func (w waits) err() error { return cmp.Or(w.both.Err(), w.one.Err()) }

func (w waits) replicas() int64 { return max(w.one.Val(), w.both.Val()) }

// lag returns how much later than the first replica the second has answered, if that was measured.
func (w waits) lag() (_ time.Duration, ok bool) {
	if w.before == nil || w.before.Err() != nil || w.after.Err() != nil || w.one.Val() == 0 {
		return 0, false
	}
	return w.after.Val().Sub(w.before.Val()), true
}

// checkRights refuses a new connection whose user lacks the rights to PUBLISH and WAIT. Otherwise each of its
// writes would be applied, and then reported as having an unknown outcome.
func (h *Handle) checkRights(ctx context.Context, conn *redis.Conn) error {
	ctx = Unconfirmed(ctx)
	if own := h.server.OnConnect; own != nil { // it may log in
		if err := own(ctx, conn); err != nil {
			return err
		}
	}
	pipe := conn.Pipeline()
	pipe.Publish(ctx, channel, "")
	pipe.Do(ctx, "wait", 0, 1)
	cmds, err := pipe.Exec(ctx)
	for _, cmd := range cmds {
		switch err := cmd.Err(); {
		case !isReply(err):
		case strings.HasPrefix(err.Error(), "NOPERM"):
			return refusalError("NOPERM confirmed replies need further rights: ACL SETUSER " + cmp.Or(h.server.Username, "default") + " +publish +wait &" + channel)
		case strings.Contains(err.Error(), "unknown command"):
			return err
		}
	}
	if isReply(err) { // such as LOADING, which the caller's own command will get too
		return nil
	}
	return err
}
