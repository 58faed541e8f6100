package soak

import "testing"

func TestASecondCompletionIsAHarm(t *testing.T) {
	t.Parallel()
	all := &troubles{completed: map[string]bool{}}
	for _, id := range []string{"a", "b", "a"} {
		all.noteCompletion(id)
	}
	if harms := all.result.Harms; len(harms) != 1 || harms[0] != "job a has completed twice" {
		t.Errorf("harms %q", harms)
	}
}
