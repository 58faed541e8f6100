package rediscluster

import (
	"context"
	"time"

	"github.com/redis/go-redis/v9"
)

// Commands is a Redis client whose methods do not lead to the type *redis.Client.
//
// For each package whose types lead there, the compiler writes about 1,500 wrapper methods, which
// takes seconds. So the types that users hold, such as queue.Client, contain only Commands and
// Handle. TestAPackageOfJobsCompilesNoRedisClient checks that.
type Commands interface {
	redis.Cmdable
	Do(ctx context.Context, args ...any) *redis.Cmd
	Process(ctx context.Context, cmd redis.Cmder) error
	AddHook(redis.Hook)
	Close() error
}

// Handle is a Client behind an interface, for the same reason. nil stands for a single server.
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

// HandleOf returns nil unless c is a Client. If it were inlined, its callers would name that type.
//
//go:noinline
func HandleOf(c Commands) *Handle {
	if client, ok := c.(*Client); ok {
		return &Handle{client}
	}
	return nil
}

// Insist makes calls try a master that seems to be away, since it may only be slow. It is for
// calls that hold up nothing else. h may be nil.
func (h *Handle) Insist(ctx context.Context) context.Context {
	if h == nil {
		return ctx
	}
	return context.WithValue(ctx, insistKey{}, true)
}
