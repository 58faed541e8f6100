package aged

import (
	"context"
	"maps"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/rs/zerolog"

	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/historystore"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/node"
	"github.com/kelpiehq/kelpie/queue"
)

func TestMain(m *testing.M) { redistest.Main(m) }

var (
	waitBucket = regexp.MustCompile(`w\d$`)
	number     = regexp.MustCompile(`\d+`)
)

// shapeOf describes a queue without its numbers: its keys, and the counters in the hash minutes.
func shapeOf(t *testing.T, rdb *redis.Client, prefix string) []string {
	ctx, shape := t.Context(), map[string]bool{}
	for _, key := range testkit.Must(rdb.Keys(ctx, prefix+":{q}:*").Result()) {
		shape[strings.TrimPrefix(key, prefix)+" is a "+rdb.Type(ctx, key).Val()] = true
	}
	delete(shape, ":{q}:wake is a list") // it comes and goes with each job
	for field, value := range testkit.Must(rdb.HGetAll(ctx, prefix+":{q}:minutes").Result()) {
		shape[number.ReplaceAllString(waitBucket.ReplaceAllString(field, "wait")+" = "+value, "N")] = true
	}
	return slices.Sorted(maps.Keys(shape))
}

// workForReal lets a node complete some jobs, and leaves one running.
func workForReal(t *testing.T, url string, client *queue.Client) {
	n := testkit.Must(node.New(node.Config{Redis: url, Prefix: "real", Queues: []node.Queue{{Name: "q"}}, Gossip: "off", Log: zerolog.Nop()}))
	kind := queue.Define[bool]("k", queue.JobOptions{Queue: "q"})
	node.Handle(n, kind, func(_ context.Context, j *queue.Job[bool]) error {
		if keepsRunning := j.In; keepsRunning {
			<-t.Context().Done()
		}
		return nil
	})
	for i := range 20 {
		testkit.Must(kind.Enqueue(t.Context(), client, i == 0))
	}
	if err := n.Start(t.Context()); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = n.Stop(context.Background()) })
}

func TestAPreparedQueueHasTheKeysOfRealWork(t *testing.T) {
	testkit.Slow(t)
	t.Parallel()
	server := redistest.Dedicated(t)
	ctx, rdb := t.Context(), server.Client(t)
	t.Cleanup(testkit.Must(Prepare(ctx, rdb, "prepared", "q")))
	client := testkit.Must(queue.New(rdb, queue.Options{Prefix: "real"}))
	defer client.Close()
	workForReal(t, server.URL(), client)

	want := shapeOf(t, rdb, "prepared")
	var got []string
	defer func() { t.Logf("prepared: %q\nreal: %q", want, got) }()
	redistest.Eventually(t, "the node has reported its waits, and both queues look the same", func() bool {
		_ = historystore.Of(client).Fold(ctx, []string{"q"}, time.Now().Add(time.Minute)) // the next round repeats it
		got = shapeOf(t, rdb, "real")
		return slices.Equal(got, want)
	})
}

func TestAPreparedQueueHasAnHourOfCountersAndItsHashesAreIndexed(t *testing.T) {
	t.Parallel()
	ctx, rdb := t.Context(), redistest.Dedicated(t).Client(t)
	t.Cleanup(testkit.Must(Prepare(ctx, rdb, "p", "q")))
	const hourOfCounters = 2*60 + 2*5 // the waits stay for five minutes
	for name, least := range map[string]int64{"minutes": hourOfCounters, "senders": Producers, "active": Running} {
		key := store.New(rdb, "p").Key("q", name)
		if n := rdb.HLen(ctx, key).Val(); n < least || n > least+2 || rdb.HExists(ctx, key, "").Val() {
			t.Errorf("%s has %d fields, want %d", name, n, least)
		}
		if encoding := rdb.ObjectEncoding(ctx, key).Val(); encoding != "hashtable" {
			t.Errorf("Redis stores %s as a %s, which it searches linearly", name, encoding)
		}
	}
}
