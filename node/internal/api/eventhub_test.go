package api

import (
	"testing"

	"github.com/kelpiehq/kelpie/internal/ops/overview"
)

func TestASlowStreamLosesOnlyItsOwnEnds(t *testing.T) {
	slow, quick := &inbox{queues: []string{"mail"}}, &inbox{queues: []string{"mail"}}
	h, got := endHub{inboxes: map[*inbox]bool{slow: true, quick: true}}, 0
	for range maxUnread + 1 {
		h.deliver("mail", &endOrError{})
		got += len(h.take(quick))
	}
	if unread := h.take(slow); got != maxUnread+1 || len(unread) != 2 || unread[0] != fellBehind {
		t.Errorf("the quick stream got %d ends, and the slow one has %d; want all, and an error with the last one", got, len(unread))
	}
}

func TestStreamsWithTheSameSelectionShareAnExcerpt(t *testing.T) {
	var x excerpts
	built := 0
	for _, snapshot := range []*overview.Snapshot{{}, {}} {
		for _, selection := range []string{"a", "b", "a", "b"} {
			x.get(snapshot, selection, func(*overview.Snapshot) excerpt { built++; return excerpt{} })
		}
	}
	if built != 4 {
		t.Errorf("%d excerpts for two snapshots and two selections", built)
	}
}
