package jobrun

import (
	"sync"
	"testing"
)

// Redis takes a turn that comes twice for an old one.
func TestTurnsBesideALongPollComeOnce(t *testing.T) {
	t.Parallel()
	var last Sequence
	var polls sync.WaitGroup
	stop := make(chan struct{})
	polls.Go(func() {
		for {
			select {
			case <-stop:
				return
			default:
				last.ahead()
			}
		}
	})
	for want := int64(1); want <= 100_000; want++ {
		if n, _ := last.next(); n != want {
			t.Errorf("turn %d follows %d", n, want-1)
			break
		}
	}
	close(stop)
	polls.Wait()
}

func TestTheActOfAUsualLeaseIsThatOfItsParts(t *testing.T) {
	t.Parallel()
	c := newClaim(nil, "q", "n-1", "k", 1, []byte("1 mail 3 5 1000 c\n{}"), "")
	c.MarkReported()
	r := c.Settle("n", nil)
	if want := r.extra() + r.act().(string); !r.isUsualLease() || endsUsualLease != want {
		t.Errorf("the act is %q (used: %v), want %q", endsUsualLease, r.isUsualLease(), want)
	}
}
