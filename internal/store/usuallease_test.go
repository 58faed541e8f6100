package store

import "testing"

func TestTheActOfAUsualLeaseIsThatOfItsParts(t *testing.T) {
	t.Parallel()
	c := newClaim(nil, "q", "n-1", "k", 1, []byte("1 mail 3 5 1000 c\n{}"), "")
	c.MarkReported()
	r := c.Settle("n", nil)
	if want := r.extra() + r.act().(string); !r.isUsualLease() || endsUsualLease != want {
		t.Errorf("the act is %q (used: %v), want %q", endsUsualLease, r.isUsualLease(), want)
	}
}
