package store

import (
	"strings"
	"testing"
)

// keyNames are those of a queue, then those of the whole space.
const keyNames = "kindruns kinderrors jobs saved tries waiting fifo gaps delayed active holders senders dead completed cancelled unique cancels fired meta minutes " +
	"results progress lines ends groups turns timers slots unsorted ties wake poke log sessions condemned lost nodes sweeper epoch queues schedules apps format gossip rates worked acts deaths silenced workers suspect notices relayed " +
	"transfers markers losses adds record entries open errors failures ids due all running failed failing outdated copies output texts routine"

func TestEveryKeyHasAType(t *testing.T) {
	t.Parallel()
	for _, name := range strings.Fields(keyNames) {
		if keyTypes()[name] == "" {
			t.Errorf("the type of %s is not known", name)
		}
	}
	if got := keyTypes()["delayed"]; got != "zset" {
		t.Errorf("delayed is a %q", got)
	}
}
