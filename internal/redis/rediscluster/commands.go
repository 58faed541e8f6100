package rediscluster

import (
	"context"
	"time"

	"github.com/redis/go-redis/v9"
)

// The interfaces in this file exist to keep builds fast for users of Kelpie. If a type's fields or methods lead to
// *redis.Client, the compiler writes about 1,500 wrapper methods in each package that uses the type, which takes
// seconds. So the types that users hold, such as queue.Client, reach Redis only through these narrow interfaces.
// TestAPackageOfJobsCompilesNoRedisClient checks that.

// Commands is a Redis client whose methods do not lead to the type *redis.Client.
type Commands interface {
	Sender
	AddHook(redis.Hook)
	Close() error
}

// Pipe is a pipeline whose methods do not lead to *redis.Client either.
type Pipe interface {
	Sender
	Len() int
	BatchProcess(ctx context.Context, cmds ...redis.Cmder) error
	Cmds() []redis.Cmder
	Exec(ctx context.Context) ([]redis.Cmder, error)
}

// Sender lists the commands that Kelpie sends through a client or a pipeline. It cannot embed redis.Cmdable,
// because the results of commands like SCAN lead to *redis.Client. Use Whole to send these commands.
type Sender interface {
	redis.ListCmdable
	redis.ScriptingFunctionsCmdable
	redis.StreamCmdable
	redis.StringCmdable

	Do(ctx context.Context, args ...any) *redis.Cmd
	Process(ctx context.Context, cmd redis.Cmder) error

	ConfigGet(ctx context.Context, parameter string) *redis.MapStringStringCmd
	Info(ctx context.Context, section ...string) *redis.StringCmd
	MemoryUsage(ctx context.Context, key string, samples ...int) *redis.IntCmd
	Ping(ctx context.Context) *redis.StatusCmd
	Time(ctx context.Context) *redis.TimeCmd
	Unlink(ctx context.Context, keys ...string) *redis.IntCmd

	Del(ctx context.Context, keys ...string) *redis.IntCmd
	Dump(ctx context.Context, key string) *redis.StringCmd
	Exists(ctx context.Context, keys ...string) *redis.IntCmd
	Expire(ctx context.Context, key string, expiration time.Duration) *redis.BoolCmd
	Keys(ctx context.Context, pattern string) *redis.StringSliceCmd
	PExpire(ctx context.Context, key string, expiration time.Duration) *redis.BoolCmd
	PTTL(ctx context.Context, key string) *redis.DurationCmd
	Rename(ctx context.Context, key, newkey string) *redis.StatusCmd
	RestoreReplace(ctx context.Context, key string, ttl time.Duration, value string) *redis.StatusCmd
	TTL(ctx context.Context, key string) *redis.DurationCmd
	Type(ctx context.Context, key string) *redis.StatusCmd

	HDel(ctx context.Context, key string, fields ...string) *redis.IntCmd
	HExists(ctx context.Context, key, field string) *redis.BoolCmd
	HGet(ctx context.Context, key, field string) *redis.StringCmd
	HGetAll(ctx context.Context, key string) *redis.MapStringStringCmd
	HIncrBy(ctx context.Context, key, field string, incr int64) *redis.IntCmd
	HKeys(ctx context.Context, key string) *redis.StringSliceCmd
	HLen(ctx context.Context, key string) *redis.IntCmd
	HMGet(ctx context.Context, key string, fields ...string) *redis.SliceCmd
	HRandField(ctx context.Context, key string, count int) *redis.StringSliceCmd
	HSet(ctx context.Context, key string, values ...any) *redis.IntCmd
	HSetNX(ctx context.Context, key, field string, value any) *redis.BoolCmd
	HVals(ctx context.Context, key string) *redis.StringSliceCmd

	SAdd(ctx context.Context, key string, members ...any) *redis.IntCmd
	SCard(ctx context.Context, key string) *redis.IntCmd
	SIsMember(ctx context.Context, key string, member any) *redis.BoolCmd
	SMembers(ctx context.Context, key string) *redis.StringSliceCmd
	SMembersMap(ctx context.Context, key string) *redis.StringStructMapCmd
	SRem(ctx context.Context, key string, members ...any) *redis.IntCmd

	ZAdd(ctx context.Context, key string, members ...redis.Z) *redis.IntCmd
	ZAddGT(ctx context.Context, key string, members ...redis.Z) *redis.IntCmd
	ZAddLT(ctx context.Context, key string, members ...redis.Z) *redis.IntCmd
	ZAddNX(ctx context.Context, key string, members ...redis.Z) *redis.IntCmd
	ZAddXX(ctx context.Context, key string, members ...redis.Z) *redis.IntCmd
	ZCard(ctx context.Context, key string) *redis.IntCmd
	ZCount(ctx context.Context, key, min, max string) *redis.IntCmd
	ZIncrBy(ctx context.Context, key string, increment float64, member string) *redis.FloatCmd
	ZRandMember(ctx context.Context, key string, count int) *redis.StringSliceCmd
	ZRange(ctx context.Context, key string, start, stop int64) *redis.StringSliceCmd
	ZRangeArgs(ctx context.Context, z redis.ZRangeArgs) *redis.StringSliceCmd
	ZRangeArgsWithScores(ctx context.Context, z redis.ZRangeArgs) *redis.ZSliceCmd
	ZRangeByScore(ctx context.Context, key string, opt *redis.ZRangeBy) *redis.StringSliceCmd
	ZRangeByScoreWithScores(ctx context.Context, key string, opt *redis.ZRangeBy) *redis.ZSliceCmd
	ZRangeWithScores(ctx context.Context, key string, start, stop int64) *redis.ZSliceCmd
	ZRem(ctx context.Context, key string, members ...any) *redis.IntCmd
	ZRemRangeByRank(ctx context.Context, key string, start, stop int64) *redis.IntCmd
	ZScore(ctx context.Context, key, member string) *redis.FloatCmd
}

// Whole returns a client or pipeline with all commands of go-redis. The conversion cannot fail, because each Sender
// comes from go-redis or is a Client.
func Whole(s Sender) redis.Cmdable { return s.(redis.Cmdable) }

// Handle gives access to the routing of a Client without naming that type. A nil Handle stands for a single server.
type Handle struct{ routing }

type routing interface {
	Commands
	Refresh(ctx context.Context) error
	Closed() <-chan struct{}
	CheckTimeout() time.Duration
	Suspect(addr string)
	Masters(ctx context.Context) ([]Master, error)
	MasterOf(key string) string
}

// HandleOf returns the Handle of c, or nil if c is not a Client. It must not be inlined, because its callers would
// then name that type.
//
//go:noinline
func HandleOf(c Commands) *Handle {
	if client, ok := c.(*Client); ok {
		return &Handle{client}
	}
	return nil
}

// Insist returns a context whose calls try a master even if it seems to be down, because it may only be slow. Use
// it for calls that hold up nothing else. h may be nil.
func (h *Handle) Insist(ctx context.Context) context.Context {
	if h == nil {
		return ctx
	}
	return context.WithValue(ctx, insistKey{}, true)
}
