package dashboard

import (
	"context"
	"fmt"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/ops/overview"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/queue"
)

// Redis counts the jobs of a queue by the minutes of its clock. QueueInfo.LastMinute estimates a rate from two such
// minutes, so it stays high for a while after a flood has stopped. The page of a queue shows the counts themselves.

// recentMinutes counts the jobs that have entered and left a queue in the present minute and in the one before.
type recentMinutes struct {
	start           time.Time // of the present minute
	present, before queue.Flow
}

// recentText returns "" if Redis does not answer in time. A refresh of the page then brings the text.
func (r *request) recentText(name string) string {
	ctx, cancel := context.WithTimeout(r.ctx, partWait)
	defer cancel()
	m, err := overview.Cached(ctx, r.monitor, "minutes "+name, func(ctx context.Context, c *queue.Client) (recentMinutes, error) {
		now, err := store.Of(c).ServerTime(ctx, name)
		if err != nil {
			return recentMinutes{}, err
		}
		return readMinutes(ctx, store.Of(c), name, time.UnixMilli(now))
	})
	if err != nil {
		return ""
	}
	return m.text(r.zone)
}

func (m recentMinutes) text(z zone) string {
	return fmt.Sprintf("Since %s, %s enqueued and %s ended. In the minute before that, %s enqueued and %s ended.", z.seconds(m.start),
		plural(m.present.In, "job was", "jobs were"), number(m.present.Out), plural(m.before.In, "was", "were"), number(m.before.Out))
}

func readMinutes(ctx context.Context, s *store.Store, name string, now time.Time) (recentMinutes, error) {
	counters := []string{"enqueued", "completed", "dead", "cancelled", "expired"} // all but the first count ends
	var fields []string
	for back := range int64(2) {
		for _, counter := range counters {
			fields = append(fields, fmt.Sprint(now.Unix()/60-back, " ", counter))
		}
	}
	values, err := s.Redis.HMGet(ctx, s.Keys.Of(name, "minutes"), fields...).Result()
	var minutes [2]queue.Flow
	for i, value := range values {
		text, _ := value.(string)
		if minute := &minutes[i/len(counters)]; i%len(counters) == 0 {
			minute.In = jobdata.ParseInt(text)
		} else {
			minute.Out += jobdata.ParseInt(text)
		}
	}
	return recentMinutes{now.Truncate(time.Minute), minutes[0], minutes[1]}, err
}
