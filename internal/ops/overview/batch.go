package overview

import (
	"context"
	_ "embed"
	"errors"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/internal/redis/rediscluster"
	"github.com/kelpiehq/kelpie/internal/redis/sentinel"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/deadstore"
	"github.com/kelpiehq/kelpie/queue"
)

// A namespace can contain thousands of queues, and the overview looks at them twice a second. With one command for
// each value, an open dashboard would send thousands of commands a second to Redis. So reads are bundled into calls
// of survey.lua, in two ways. The function survey reads the same keys of many queues. And batchingClient turns the
// pipelines of ordinary client code into such calls.

// queuesPerCall is the largest number of queues (hash tags) in one call of survey.lua. On a Redis Cluster, each
// queue needs a call of its own.
const queuesPerCall = 170

const commandsPerCall = 300

//go:embed survey.lua
var surveySource string

var surveyScript = store.NewScript("survey", surveySource)

// survey runs the named function of survey.lua for as many of these queues as fit in one call, starting with the
// first. It returns one reply for each queue that it has read, and at least one. The reply is nil for a queue with
// a key of the wrong type. For the function "dead", it runs the script of package deadstore instead.
func survey(ctx context.Context, s *store.Store, function string, queues []*queueState, keyNames []string, args ...any) (store.Reply, error) {
	script := surveyScript
	if function == "dead" {
		script = deadstore.Script
	}
	if s.Cluster != nil {
		return surveyEach(ctx, s, script, function, queues, keyNames, args)
	}
	var keys []string
	for _, q := range first(queues, queuesPerCall) {
		keys = append(keys, s.Keys.List(q.Name, keyNames)...)
	}
	r, err := script.Run(ctx, s.Redis, keys, append([]any{function, len(keyNames)}, args...))
	return r.List(2), store.WrapError("read queues", err)
}

func first[T any](all []T, n int) []T { return all[:min(n, len(all))] }

// batchingClient returns a client that uses the connections of c, and charges its commands to the budget b. It
// bundles a pipeline of reads into script calls, except on a Redis Cluster.
func batchingClient(ctx context.Context, c *queue.Client, b *budget) *queue.Client {
	front := redis.NewClient(&redis.Options{PoolSize: 1})
	front.AddHook(batcher{store.Of(c), front, b})
	context.AfterFunc(ctx, func() { _ = front.Close() })
	batching, _ := queue.New(front, queue.Options{Prefix: store.Of(c).Prefix()}) // c has the same prefix
	store.Of(batching).Cluster, store.Of(batching).Sentinel = store.Of(c).Cluster, store.Of(c).Sentinel
	store.Of(batching).Patience = 0 // a display shows an outage at once
	return batching
}

// batcher is a go-redis hook on the client front, which never connects by itself. The hook forwards all commands of
// front to the real store.
type batcher struct {
	to     *store.Store
	front  *redis.Client
	budget *budget
}

// counterKey is the context key of an *atomic.Int64 that counts the commands sent with that context.
type counterKey struct{}

func (b batcher) count(ctx context.Context, n int) {
	b.budget.add(-n)
	if counter, ok := ctx.Value(counterKey{}).(*atomic.Int64); ok {
		counter.Add(int64(n))
	}
}

func (batcher) DialHook(redis.DialHook) redis.DialHook {
	return func(context.Context, string, string) (net.Conn, error) { return nil, errors.ErrUnsupported }
}

func (b batcher) ProcessHook(redis.ProcessHook) redis.ProcessHook {
	return func(ctx context.Context, cmd redis.Cmder) error {
		b.count(ctx, 1)
		return b.to.Redis.Process(sentinel.Unconfirmed(ctx), cmd)
	}
}

func (b batcher) ProcessPipelineHook(redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return func(ctx context.Context, cmds []redis.Cmder) error {
		if b.to.Cluster != nil || len(cmds) > 0 && cmds[0].Name() == "memory" {
			b.count(ctx, (len(cmds)+pipelineSize-1)/pipelineSize)
			_, err := rediscluster.Whole(b.to.Redis).Pipelined(sentinel.Unconfirmed(ctx), func(pipe redis.Pipeliner) error { return pipe.BatchProcess(ctx, cmds...) })
			return err
		}
		for rest := cmds; len(rest) > 0; {
			n, err := b.send(ctx, rest)
			if err != nil {
				for _, cmd := range rest {
					cmd.SetErr(err)
				}
				return err
			}
			rest = rest[n:]
		}
		if i := slices.IndexFunc(cmds, func(cmd redis.Cmder) bool { return cmd.Err() != nil }); i >= 0 {
			return cmds[i].Err()
		}
		return nil
	}
}

// batchable lists the commands that can go into a script call, because setReply can convert their replies.
var batchable = strings.Fields("get hexists hget hgetall hlen hmget llen lrange pttl scard sismember time zcard zrange zscore")

// send runs as many of the commands as fit in one call, starting with the first, and returns their number.
func (b batcher) send(ctx context.Context, cmds []redis.Cmder) (int, error) {
	keys, args, tags := []string{}, []any{"command", 1}, map[string]bool{}
	// TIME has no key, so it is listed with the key of the command before it, or with this one
	key := b.to.Keys.Shared("meta")
	for _, cmd := range first(cmds, commandsPerCall) {
		rest := cmd.Args()[1:]
		if len(rest) > 0 {
			key, _ = rest[0].(string)
			rest = rest[1:]
		}
		tag, _, _ := strings.Cut(key, "}")
		if tags[tag] = true; len(tags) > queuesPerCall || !slices.Contains(batchable, cmd.Name()) {
			break
		}
		keys, args = append(keys, key), append(append(args, cmd.Name(), len(rest)), rest...)
	}
	if len(keys) < 2 {
		err := b.front.Process(ctx, cmds[0])
		if _, answered := errors.AsType[redis.Error](err); answered {
			err = nil
		}
		return 1, err
	}
	r, err := surveyScript.Run(ctx, b.front, keys, args)
	for i, value := range r.List(2) {
		setReply(cmds[i], value)
	}
	for i := range r.List(3) {
		_ = b.front.Process(ctx, cmds[r.List(3).Int(i)-1]) // sets an error that names the key
	}
	return len(r.List(2)), err
}

func setReply(cmd redis.Cmder, value any) {
	if value == nil {
		cmd.SetErr(redis.Nil)
		return
	}
	one := store.Reply{value}
	switch list := one.List(0); cmd := cmd.(type) {
	case *redis.StringCmd:
		cmd.SetVal(one.Str(0))
	case *redis.IntCmd:
		cmd.SetVal(one.Int(0))
	case *redis.BoolCmd:
		cmd.SetVal(one.Int(0) == 1)
	case *redis.FloatCmd:
		cmd.SetVal(parseScore(one.Str(0)))
	case *redis.DurationCmd: // of PTTL
		cmd.SetVal(time.Duration(one.Int(0)) * time.Millisecond)
	case *redis.TimeCmd:
		cmd.SetVal(time.Unix(list.Int(0), list.Int(1)*1000))
	case *redis.SliceCmd:
		cmd.SetVal(list)
	case *redis.StringSliceCmd:
		cmd.SetVal(list.Strings())
	case *redis.MapStringStringCmd:
		cmd.SetVal(parseHash(list))
	case *redis.ZSliceCmd:
		cmd.SetVal(parseSortedSet(list))
	case *redis.Cmd:
		cmd.SetVal(value)
	}
}

func parseScore(text string) float64 {
	score, _ := strconv.ParseFloat(text, 64) // Redis formats scores, so they parse
	return score
}

func parseSortedSet(list store.Reply) (all []redis.Z) {
	for pair := range slices.Chunk(list, 2) {
		all = append(all, redis.Z{Member: pair.Str(0), Score: parseScore(pair.Str(1))})
	}
	return all
}

func parseHash(list store.Reply) map[string]string {
	fields := make(map[string]string, len(list)/2)
	for pair := range slices.Chunk(list, 2) {
		fields[pair.Str(0)] = pair.Str(1)
	}
	return fields
}
