package handlers

import (
	"context"
	"slices"
	"testing"

	"github.com/kelpiehq/kelpie/internal/jobrun"
)

func TestAReplacementLeavesEarlierMapsAlone(t *testing.T) {
	var s Set
	h := func(context.Context, *jobrun.Claim) error { return nil }
	s.Replace(s.With(map[string]jobrun.Handler{"b": h, "old": h}))
	before, changed := s.All(), make(chan struct{}, 1)
	s.Notify(changed)

	next := s.With(map[string]jobrun.Handler{"a": h, "old": nil})
	if s.Of("a") != nil || len(changed) > 0 {
		t.Error("With has changed the set")
	}
	s.Replace(next)
	s.Replace(next) // nobody has taken the first signal
	if got := s.Kinds(); !slices.Equal(got, []string{"a", "b"}) || before["old"] == nil || len(changed) != 1 {
		t.Errorf("the kinds are %v, with %d signals; the earlier map has %d", got, len(changed), len(before))
	}
}
