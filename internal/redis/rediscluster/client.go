// Package rediscluster sends each command to the master of a Redis Cluster that has its key. It
// keeps one go-redis client for each master.
//
// It differs from the ClusterClient of go-redis in four ways that Kelpie depends on:
//
//   - It repeats a command only if Redis has certainly not executed it. So the caller can still tell from an error
//     whether the command may have been applied.
//   - In a pipeline, a command without a key uses the connection of its neighbour. So WAIT counts the right writes,
//     and TIME reads the right clock.
//   - Calls to a master that does not answer fail at once, so they do not hold up the calls to other masters.
//   - It uses a server only if that server knows a node of this cluster. So it does not switch to another cluster,
//     one of whose servers has taken over an old address.
package rediscluster

import (
	"context"
	"errors"
	"io"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"
)

// A command that the cluster refuses for the moment is tried up to maxTries times, with retryPause before each try
// after the second.
const (
	maxTries   = 10
	retryPause = 10 * time.Millisecond
)

// Options configures a Client.
type Options struct {
	Seeds []string // servers to ask for the masters
	Home  string   // a key; its master gets the commands that have no key and no neighbour with one
	// Connect makes the client of one server. Each new connection must pass check, unless it is nil.
	Connect func(addr string, check func(context.Context, *redis.Conn) error) *redis.Client
}

// Client implements redis.UniversalClient for commands, pipelines and transactions. Watch,
// Subscribe and Conn use the first seed.
type Client struct {
	*redis.Client
	*topology
}

// New returns a Client. It does no I/O.
func New(o Options) *Client {
	c := &Client{Client: o.Connect(o.Seeds[0], nil)}
	c.topology = newTopology(o, c.Options())
	c.Client.AddHook(router{topology: c.topology})
	return c
}

// AddHook adds a hook to the clients of all present and future masters.
func (c *Client) AddHook(h redis.Hook) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.hooks = append(c.hooks, h)
	for _, m := range c.masters {
		m.client.AddHook(h)
	}
}

// Close closes all connections.
func (c *Client) Close() error {
	c.close()
	return c.Client.Close()
}

// AgainError says that the cluster cannot serve a key at the moment: its slot moves, or has no
// master. Nothing was executed.
type AgainError struct{ Reply string }

func (e *AgainError) Error() string {
	return "TRYAGAIN the cluster moves this slot or has no master for it (" + e.Reply + ")"
}

// RedisError marks the error as an answer of Redis, as opposed to a failed connection.
func (*AgainError) RedisError() {}

// router is the hook that intercepts all commands of a Client, and sends each to its master.
type router struct {
	*topology
	isPipeline bool
}

func (router) DialHook(next redis.DialHook) redis.DialHook { return next }

func (r router) ProcessHook(redis.ProcessHook) redis.ProcessHook {
	return func(ctx context.Context, cmd redis.Cmder) error { return r.run(ctx, []redis.Cmder{cmd}) }
}

func (r router) ProcessPipelineHook(redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return router{r.topology, true}.run
}

// unit is a part of a pipeline that must go to one master: a command with a key together with its neighbours
// without a key, or a whole transaction.
type unit struct {
	slot  int
	keyed redis.Cmder
	cmds  []redis.Cmder
}

func isTransaction(cmds []redis.Cmder) bool {
	return len(cmds) > 2 && cmds[0].Name() == "multi" && cmds[len(cmds)-1].Name() == "exec"
}

// split divides commands into units. A command without a key joins the previous command with a key, or the first
// such command if there is no previous one.
func (r router) split(cmds []redis.Cmder) []unit {
	units, from, found := []unit{{slot: r.home, keyed: cmds[0]}}, 0, false
	for i, cmd := range cmds {
		switch key, has := keyOf(cmd); {
		case has && !found:
			units[0], found = unit{slot: Slot(key), keyed: cmd}, true
		case has && !isTransaction(cmds):
			units, from = append(units, unit{slot: Slot(key), keyed: cmd}), i
		}
		units[len(units)-1].cmds = cmds[from : i+1]
	}
	return units
}

// run executes commands and returns the first error.
func (r router) run(ctx context.Context, cmds []redis.Cmder) error {
	for try, units := 0, r.split(cmds); len(units) > 0 && try < maxTries; try++ {
		if try > 1 && !sleep(ctx, retryPause) {
			break
		}
		units = r.sendAll(ctx, units, try == 0)
	}
	if i := slices.IndexFunc(cmds, func(c redis.Cmder) bool { return c.Err() != nil }); i >= 0 {
		return cmds[i].Err()
	}
	return nil
}

// sendAll sends the units to their masters concurrently, and returns the units that must be repeated.
func (r router) sendAll(ctx context.Context, units []unit, first bool) (again []unit) {
	batches, owners := map[*master][]redis.Cmder{}, make([]*master, len(units))
	unknown := r.load(ctx)
	// The caller's time is over, which says nothing about a master, so send nothing.
	if ctx.Err() == context.DeadlineExceeded {
		unknown = notSent(ctx.Err())
	}
	for i, u := range units {
		err := unknown
		if err == nil {
			owners[i], err = r.usable(ctx, u.slot)
		}
		if setErrors(u.cmds, err); err == nil {
			batches[owners[i]] = append(batches[owners[i]], u.cmds...)
		}
	}
	var calls sync.WaitGroup
	for m, cmds := range batches {
		if len(batches) == 1 {
			r.send(ctx, m, cmds)
		} else {
			calls.Go(func() { r.send(ctx, m, cmds) })
		}
	}
	calls.Wait()
	for i, u := range units {
		// A failed connect is repeated once, because that master may have been replaced long ago.
		if err := u.keyed.Err(); owners[i] != nil && err != nil && (r.redirected(u, owners[i]) || first && isDial(err)) {
			again = append(again, u)
		}
	}
	return again
}

func (r router) send(ctx context.Context, m *master, cmds []redis.Cmder) {
	var err error
	if !r.isPipeline {
		err = m.client.Process(ctx, cmds[0])
	} else {
		pipe := m.client.Pipeline()
		if isTransaction(cmds) {
			pipe, cmds = m.client.TxPipeline(), cmds[1:len(cmds)-1]
		}
		_ = pipe.BatchProcess(ctx, cmds...) // it only collects them
		if _, err = pipe.Exec(ctx); !slices.ContainsFunc(cmds, func(c redis.Cmder) bool { return c.Err() != nil }) {
			setErrors(cmds, err)
		}
	}
	if isNetwork(err) || isNetwork(cmds[len(cmds)-1].Err()) {
		r.suspect(m)
	}
}

// redirected reports whether the cluster has refused a unit because of its slot, and updates the topology from the
// answer. It does not follow ASK. While a slot moves, Redis runs no script that names missing keys, and some keys
// of a queue are always missing.
func (r router) redirected(u unit, from *master) bool {
	err := u.keyed.Err()
	if !isAnswer(err) {
		return false
	}
	switch word, rest, _ := strings.Cut(err.Error(), " "); word {
	case "MOVED":
		_, addr, _ := strings.Cut(rest, " ")
		r.moved(u.slot, addr, from.addr)
	case "CLUSTERDOWN":
		r.refreshSoon()
	case "ASK", "TRYAGAIN":
	default:
		return false
	}
	setErrors(u.cmds, &AgainError{err.Error()})
	return true
}

func setErrors(cmds []redis.Cmder, err error) {
	for _, cmd := range cmds {
		cmd.SetErr(err)
	}
}

func isAnswer(err error) bool { return errors.As(err, new(redis.Error)) }

func isDial(err error) bool {
	op, ok := errors.AsType[*net.OpError](err)
	return ok && op.Op == "dial"
}

// isNetwork reports whether err is the failure of a connection that this process has not closed itself.
func isNetwork(err error) bool {
	return err != nil && !errors.Is(err, net.ErrClosed) &&
		(errors.As(err, new(net.Error)) || errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF))
}

// sleep returns false if ctx ends first.
func sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-ctx.Done():
		return false
	}
}
