package historystore

import (
	"fmt"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/internal/store"
)

func TestMain(m *testing.M) { redistest.Main(m) }

func TestAKindWorksSinceItsFirstCompletionAfterADeath(t *testing.T) {
	t.Parallel()
	c := Of(store.New(redistest.Client(t), redistest.Prefix(t)))
	here, there := &Activity{Queue: "q", Kind: "k"}, &Activity{Queue: "q", Kind: "k"}
	since := func() (time.Time, bool) {
		if err := c.SendActivity(t.Context(), []*Activity{here, there}); err != nil {
			t.Fatal(err)
		}
		worked, _ := c.Worked(t.Context(), "q")
		return worked["k"].Since(time.Unix(20, 0))
	}
	here.Completed(time.Unix(10, 0))
	there.Died()
	if at, works := since(); works {
		t.Errorf("it works since %v, before its death", at)
	}
	for _, second := range []int64{30, 40} {
		here.Completed(time.Unix(second, 0))
		if at, works := since(); !works || at.Unix() != 30 {
			t.Errorf("it works since %d (%v), want 30", at.Unix(), works)
		}
	}
}

func TestOnlyTheKindsThatCompletedLastAreKept(t *testing.T) {
	t.Parallel()
	checkLastKindsAreKept(t, Of(store.New(redistest.Client(t), redistest.Prefix(t))))
}

func TestOnlyTheLastKindsAreKeptOnAFullRedis(t *testing.T) {
	t.Parallel()
	server := redistest.Dedicated(t)
	server.Config("maxmemory", "1")
	checkLastKindsAreKept(t, Of(store.New(server.Client(t), redistest.Prefix(t))))
}

func checkLastKindsAreKept(t *testing.T, c Store) {
	t.Helper()
	var all []*Activity
	for i := range 1100 {
		all = append(all, &Activity{Queue: "q", Kind: fmt.Sprint("k", i)})
		all[i].Completed(time.Unix(int64(1+i), 0))
	}
	if err := c.SendActivity(t.Context(), all); err != nil {
		t.Fatal(err)
	}
	if stored := c.Redis.ZCard(t.Context(), c.Keys.Of("q", "worked")).Val(); stored != 3000 {
		t.Errorf("%d members are stored, want 3000", stored)
	}
	if worked, err := c.Worked(t.Context(), "q"); err != nil || worked["k100"].Last.Unix() != 101 || worked["k1099"].Last.Unix() != 1100 {
		t.Errorf("the oldest kind has %v and the newest %v, %v", worked["k100"], worked["k1099"], err)
	}
}

func TestQuantilesOfWaits(t *testing.T) {
	t.Parallel()
	for q, want := range map[float64]time.Duration{0: 10 * time.Millisecond, .9: 10 * time.Millisecond, .95: time.Second, 1: time.Hour} {
		if got := (Waits{1: 90, 3: 9, 7: 1}).Quantile(q); got != want {
			t.Errorf("quantile %v is %v, want %v", q, got, want)
		}
	}
}
