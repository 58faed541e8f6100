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

const (
	channel = "kelpie" // of PUBLISH; nobody listens

	// A long poll blocks for 1 s, and has 3 s for that and both waits.
	waitForOneMS  = 1500
	waitForBothMS = 100

	skipSecondFor = 5 * time.Second
	judgeTimeout  = time.Second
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
	confirming              // the pipeline has its WAITs already
)

// Unconfirmed marks calls that need no confirmation, because nothing is decided by their replies.
// They also work while both replicas are down.
func Unconfirmed(ctx context.Context) context.Context {
	return context.WithValue(ctx, unconfirmed, true)
}

// touchesData is false for commands that set up a connection or describe the server. BLPOP only
// takes a hint that jobs may wait.
func touchesData(cmd redis.Cmder) bool {
	switch cmd.Name() {
	case "hello", "auth", "select", "client", "ping", "watch", "unwatch", "info", "time", "blpop":
		return false
	}
	return true
}

// Observer runs a call. cmd is nil for a pipeline.
type Observer func(ctx context.Context, cmd redis.Cmder, call func() error) error

// Observe lets o see each call of a client that confirms replies. A hook of go-redis would see only
// pipelines, and not whether they were confirmed.
func (h *Handle) Observe(o Observer) { h.observer.Store(&o) }

// confirmer is the first hook of a client.
type confirmer struct {
	*Handle
	rdb *redis.Client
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
			return c.confirm(ctx, []redis.Cmder{cmd}, c.sendPipeline)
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
			return c.confirm(ctx, cmds, next)
		})
	}
}

// confirm sends commands, and turns their replies into errors unless they are confirmed. A command
// that Redis has refused keeps its error.
func (h *Handle) confirm(ctx context.Context, cmds []redis.Cmder, send redis.ProcessPipelineHook) error {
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
	return firstError(cmds)
}

// sendAndWait returns a LostError unless the replies are confirmed.
func (w *watch) sendAndWait(ctx context.Context, m *master, cmds []redis.Cmder, send redis.ProcessPipelineHook) error {
	all := append(make([]redis.Cmder, 0, len(cmds)+3), cmds...)
	all = append(all, redis.NewIntCmd(ctx, "publish", channel, ""))
	waitsForSecond := w.waitsForSecond()
	if waitsForSecond { // first, so that Redis usually blocks only once
		all = append(all, redis.NewIntCmd(ctx, "wait", 2, waitForBothMS))
	}
	replicas := redis.NewIntCmd(ctx, "wait", 1, waitForOneMS) // it counts all that have answered
	all = append(all, replicas)
	markUnsent(all, send(ctx, all))
	if err := firstError(all[len(cmds):]); err != nil {
		return LostError(err.Error()) // not wrapped: a refusal of WAIT does not mean that nothing was stored
	}
	switch {
	case replicas.Val() >= 2:
		w.skipSecondUntil.Store(nil)
		return nil
	case replicas.Val() == 0:
		return LostError("no replica of the master " + m.addr + " answers")
	case waitsForSecond:
		w.skipSecondUntil.Store(new(time.Now().Add(skipSecondFor)))
	}
	ctx, cancel := context.WithTimeout(ctx, judgeTimeout)
	defer cancel()
	switch w.judge(ctx, m) {
	case stands:
		return nil
	case doubtful:
		return LostError("the Sentinels may be replacing the master " + m.addr)
	}
	return LostError("a replica and a Sentinel do not answer")
}

// waitsForSecond lets only one call in 5 s wait for a replica that is behind. That only saves time.
func (w *watch) waitsForSecond() bool {
	until := w.skipSecondUntil.Load()
	return until == nil || time.Now().After(*until) && w.skipSecondUntil.CompareAndSwap(until, new(time.Now().Add(skipSecondFor)))
}

// checkRights refuses a new connection whose user cannot confirm. Otherwise each of its writes
// would be applied, and then reported as unknown.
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
	if isReply(err) { // such as LOADING, which the command itself will meet
		return nil
	}
	return err
}
