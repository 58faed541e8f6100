package scheduler

import (
	"context"
	"fmt"

	"github.com/kelpiehq/kelpie/internal/rules/cronqueue"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/schedulestore"
)

// CheckGroup returns queue.ErrWrongState if a group belongs to the line of a crontab. The runs of a line
// are an ordered group, so they would wait behind any other job in that group, which no agent takes.
// It calls Redis only for a group in a queue of lines.
func CheckGroup(ctx context.Context, st *store.Store, queue, group string) error {
	if group == "" || !cronqueue.Is(queue) {
		return nil
	}
	name := group
	if host := cronqueue.Host(queue); host != "" {
		name += "." + host
	}
	r, err := schedulestore.Of(st).Schedule(ctx, name)
	if err != nil || r.Queue != queue {
		return store.WrapError("read schedules", err)
	}
	return conflict(fmt.Sprintf(`the group %s in queue %s belongs to the line of a crontab; to start that line, run "kelpie schedules run %s"`, group, queue, name))
}
