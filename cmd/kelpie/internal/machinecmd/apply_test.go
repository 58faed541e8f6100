package machinecmd

import (
	"slices"
	"testing"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/machinecmd/plan"
)

func TestApplyEndsTheNoteOfAMoveToTLSOnlyIfTheMoveIsComplete(t *testing.T) {
	t.Parallel()
	for state, c := range map[string]struct {
		facts plan.Facts
		ends  bool
	}{
		"not begun": {plan.Facts{Installed: "10.0.0.1"}, false},
		"open":      {plan.Facts{Installed: "10.0.0.1", IsSecure: true, Change: "tls-1"}, false},
		"complete":  {plan.Facts{Installed: "10.0.0.1", IsSecure: true}, true},
	} {
		var f applyFlags
		f.all = slices.Repeat(plan.Hosts{{IsServer: true, Facts: c.facts}}, 3)
		f.chooseKind()
		if got := slices.Contains(f.alsoEnds, ofTLS); got != c.ends {
			t.Errorf("the move is %s: the note ends: %v, want %v", state, got, c.ends)
		}
	}
}
