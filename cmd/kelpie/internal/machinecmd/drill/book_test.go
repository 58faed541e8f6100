package drill

import (
	"slices"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/lab/ledger"
)

func TestTheBookFindsLostAndUndoneJobs(t *testing.T) {
	t.Parallel()
	b := newBook()
	for _, id := range []string{"done", "held", "lost"} {
		b.accept(id)
	}
	polled := time.Now().Add(-time.Second)
	b.end(b.start("done", "vm1", polled))
	b.answer(0)
	b.confirm("done")
	b.start("held", "vm1", polled)
	b.end(b.start("unanswered", "vm2", polled))

	kill := b.kill("vm1")
	if !slices.Equal(kill.Held, []string{"held"}) || b.recovery(kill) != ledger.Never || b.hasCompletedSince(time.Now()) {
		t.Errorf("the kill is %+v", kill)
	}
	b.start("done", "vm2", polled) // its reply may have been on the way
	if b.undone != nil {
		t.Errorf("undone: %q", b.undone)
	}
	b.start("done", "vm2", time.Now().Add(time.Second))
	b.end(b.start("held", "vm2", polled))
	a, accepted := b.account()
	if accepted != 3 || !slices.Equal(a.Lost, []string{"lost"}) || a.Duplicates != 2 || a.Unexplained != 1 || !slices.Equal(b.undone, []string{"done"}) {
		t.Errorf("%d accepted, %+v, undone %q", accepted, a, b.undone)
	}
}
