package overview

import (
	"context"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/queue"
)

// cloudInfo removes the fields from INFO that Redis Cloud leaves out.
type cloudInfo struct{}

var cloudLacks = regexp.MustCompile(`(?m)^(maxmemory|total_system_memory).*\n`)

func (cloudInfo) DialHook(next redis.DialHook) redis.DialHook { return next }

func (cloudInfo) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return next
}

func (cloudInfo) ProcessHook(next redis.ProcessHook) redis.ProcessHook {
	return func(ctx context.Context, cmd redis.Cmder) error {
		err := next(ctx, cmd)
		if info, isText := cmd.(*redis.StringCmd); isText && cmd.Name() == "info" {
			info.SetVal(cloudLacks.ReplaceAllString(info.Val(), ""))
		}
		return err
	}
}

func TestARedisThatRefusesWritesIsAProblemWhateverInfoSays(t *testing.T) {
	t.Parallel()
	server := redistest.Dedicated(t)
	rdb := server.Client(t)
	rdb.AddHook(cloudInfo{})
	s := newSpace(t, rdb)
	s.enqueue(1, queue.JobOptions{Delay: time.Hour})
	for _, tt := range []struct{ setting, key, text string }{{"maxmemory", "memory", "Redis is full."}, {"min-replicas-to-write", "writes", "fewer replicas"}} {
		for value, want := range map[string]bool{"1": true, "0": false} {
			server.Config(tt.setting, value)
			s.reader.refusalDue = time.Time{}
			got := filter(s.snapshot().Problems, func(p Problem) bool { return p.Key == tt.key && strings.Contains(p.Title+p.Detail, tt.text) })
			if len(got) > 0 != want {
				t.Errorf("with %s %s the problems are %+v", tt.setting, value, got)
			}
		}
		server.Config(tt.setting, "0")
	}
}

func TestTheHeadlineSaysWhatCannotBeRead(t *testing.T) {
	t.Parallel()
	for key, want := range map[string]string{"deaths": "the state of the cluster is unknown", "outboxes": "the state of the outboxes is unknown"} {
		rdb := redistest.Client(t)
		s := newSpace(t, rdb)
		check(rdb.Set(s.ctx, store.Of(s).Keys.Shared(key), "of another program", 0).Err())
		got := s.snapshot()
		if !strings.Contains(got.Headline(), want) || !strings.Contains(got.Unknown[0].Why, key) {
			t.Errorf("with a wrong key %s the headline is %q, and unknown is %+v", key, got.Headline(), got.Unknown)
		}
		if hidden := got.For(onlyQueue("mail")); hidden.Unknown[0].Why != "" {
			t.Errorf("a viewer of one queue reads %q, which could name another queue", hidden.Unknown[0].Why)
		}
	}
}

func TestFiguresOfOverFiveMinutesAreUnknown(t *testing.T) {
	t.Parallel()
	for age, want := range map[time.Duration]string{
		5 * time.Minute: "All is well",
		6 * time.Minute: "The state of the history and of the schedules is unknown",
	} {
		s := &Snapshot{At: noon, SchedulesAge: age}
		s.Sweeper.Node, s.Total.History.Until = "n1", noon.Add(-age)
		s.Unknown = new(reader).unknown(s)
		if s.Headline() != want {
			t.Errorf("after %v the headline is %q, want %q", age, s.Headline(), want)
		}
	}
}
