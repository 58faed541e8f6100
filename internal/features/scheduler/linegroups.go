package scheduler

import (
	"context"
	"fmt"

	"github.com/kelpiehq/kelpie/internal/rules/cronqueue"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/schedulestore"
)

// CheckGroup returns queue.ErrWrongState if a group belongs to a crontab entry, so that the caller does not put
// another job into that group. The runs of the entry backup on db1 form the ordered group backup in the queue
// kelpie.cron.db1. No agent would take a foreign job in that group, so all later runs would wait behind it.
//
// CheckGroup calls Redis only for a job with a group in a queue of crontab entries.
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
