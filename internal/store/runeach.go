package store

import (
	"context"

	"github.com/redis/go-redis/v9"
)

// RunEach runs a script once for each queue, usually in one round trip, and returns the reply and the error of each
// call. The call for queues[i] gets that queue's keys with the given names, and the arguments args(i).
//
// A server that does not know the script answers NOSCRIPT, and nothing has run then. RunEach repeats the first such
// call alone, with the script's whole text, so that the server learns it. Then it sends the others again. In a Redis
// Cluster each master may need that. The long text stays out of the pipeline, where small buffers could block both
// sides.
func (c *Store) RunEach(ctx context.Context, s *Script, queues, keyNames []string, args func(i int) []any) ([]Reply, []error) {
	calls := make([]*redis.Cmd, len(queues))
	sendFrom := func(first int) {
		pipe := c.Pipeline()
		for i := first; i < len(queues); i++ {
			if calls[i] == nil || IsNoScript(calls[i].Err()) {
				calls[i] = s.Lua().EvalSha(ctx, pipe, c.Keys.List(queues[i], keyNames), args(i)...)
			}
		}
		SendPipeline(ctx, pipe)
	}
	sendFrom(0)
	replies, errs := make([]Reply, len(queues)), make([]error, len(queues))
	for i, queue := range queues {
		if IsNoScript(calls[i].Err()) {
			calls[i] = s.Lua().Eval(ctx, c.Redis, c.Keys.List(queue, keyNames), args(i)...)
			if calls[i].Err() == nil {
				sendFrom(i + 1)
			}
		}
		errs[i] = calls[i].Err()
		if errs[i] == nil {
			replies[i], errs[i] = ParseReply(s.Name, calls[i].Val())
		}
	}
	return replies, errs
}
