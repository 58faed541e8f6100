package machine

import (
	"strings"
	"testing"
)

func TestASentinelForgetsAMachineOnlyBesideItsSuccessor(t *testing.T) {
	t.Parallel()
	conf := func(machines string) (text string) {
		for _, m := range strings.Fields(machines) {
			text += "sentinel known-replica kelpie-confirmed " + m + " 6379\nsentinel known-sentinel kelpie-confirmed " + m + " 26379 id\n"
		}
		return text + "sentinel current-epoch 7"
	}
	for known, want := range map[string]string{"b c": "b c", "b old": "b old", "b old c": "b c", "old b older c": "b c", "b cc": "b cc", "": ""} {
		if got := newHost(t).withoutReplaced(conf(known)); got != conf(want) {
			t.Errorf("with %q it keeps\n%s", known, got)
		}
	}
}

func TestTheKeeperStopsASentinelThatBothOthersRefuse(t *testing.T) {
	t.Parallel()
	refuses, answers := view{refuses: true}, view{master: "b", pid: 1}
	for name, tt := range map[string]struct {
		own, b, c view
		stops     bool
	}{
		"a replaced machine":        {answers, refuses, refuses, true},
		"that has stopped it":       {view{}, refuses, refuses, false},
		"one other has wrong users": {answers, refuses, answers, false},
		"while the third is away":   {answers, refuses, view{}, false},
		"a machine that is cut off": {answers, view{}, view{}, false},
	} {
		s := observation{self: "a", others: []string{"b", "c"}, survey: survey{views: map[string]view{"a": tt.own, "b": tt.b, "c": tt.c}}}
		if why := s.stopsSentinel(); (why != "") != tt.stops {
			t.Errorf("%s: %q", name, why)
		}
	}
}
