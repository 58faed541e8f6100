package queue

import (
	"testing"

	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/internal/testkit"
)

// The tests of an application often keep one client, and empty Redis between two tests.
func TestAClientFindsItsJobsAfterAFlush(t *testing.T) {
	t.Parallel()
	rdb, ctx := redistest.Dedicated(t).Client(t), t.Context()
	client := testkit.Must(New(rdb, Options{}))
	defer client.Close()
	for _, r := range []Request{
		{Kind: "first"}, {Kind: "plain"}, {Kind: "again"},
		{Kind: "id", JobOptions: JobOptions{ID: "order-17"}}, {Kind: "unique", JobOptions: JobOptions{Unique: "key"}},
	} {
		testkit.Check(t, rdb.FlushDB(ctx).Err())
		id := testkit.Must(client.Enqueue(ctx, r))
		if _, err := client.Find(ctx, id); err != nil {
			t.Errorf("%s: Find: %v", r.Kind, err)
		}
		if q, err := client.Queue(ctx, DefaultQueue); err != nil || q.Waiting != 1 {
			t.Errorf("%s: the queue is %+v, %v", r.Kind, q, err)
		}

		testkit.Check(t, rdb.ConfigResetStat(ctx).Err())
		testkit.Must(client.Enqueue(ctx, Request{Kind: "next", JobOptions: JobOptions{ID: "next"}}))
		if stats := rdb.InfoMap(ctx, "commandstats").Val()["Commandstats"]; stats["cmdstat_sadd"] != "" {
			t.Errorf("%s: the next enqueue registers the queue again", r.Kind)
		}
	}
}
