package queue

import (
	"strconv"
	"testing"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/redis/rediscluster"
	"github.com/kelpiehq/kelpie/internal/store"
)

// The values are those of zlib's CRC-32, as docs/operate/cluster.md promises for other languages.
func TestPartitionIsTheSameInAllLanguages(t *testing.T) {
	t.Parallel()
	for key, want := range map[string]string{
		"": "mail-1of8", "tenant-17": "mail-7of8", "order/7": "mail-1of8", "Grüße": "mail-2of8", "🐕": "mail-8of8",
	} {
		if got := Partition("mail", key); got != want {
			t.Errorf("Partition(mail, %q) = %s, want %s", key, got, want)
		}
	}
}

func TestPartitionsFallIntoEightEighthsOfTheSlots(t *testing.T) {
	t.Parallel()
	keys := store.Keys{Prefix: "kelpie"}
	queues := []string{"mail", "default", "shop.orders_eu"}
	for n := range 100 {
		queues = append(queues, "q"+strconv.Itoa(n*n*n))
	}
	for _, queue := range queues {
		names, eighths := map[string]bool{}, map[int]bool{}
		for key := range 100 {
			name := Partition(queue, strconv.Itoa(key))
			if err := jobdata.CheckName("queue", name); err != nil {
				t.Fatal(err)
			}
			names[name], eighths[rediscluster.Slot(keys.Of(name, "jobs"))*8/rediscluster.Slots] = true, true
		}
		if len(names) != 8 || len(eighths) != 8 {
			t.Errorf("%s: %d names in %d eighths of the slots, want 8 in 8", queue, len(names), len(eighths))
		}
	}
}
