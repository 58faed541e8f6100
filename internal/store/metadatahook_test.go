package store

import (
	"strings"
	"testing"

	"github.com/kelpiehq/kelpie/internal/jobdata"
)

func TestAPairOfAHookThatDoesNotFitIsLeftOut(t *testing.T) {
	long := strings.Repeat("x", 250)
	own := jobdata.MetaOf(map[string]string{"own": long})
	got := WithHookMeta(own, map[string]string{"a": long + long, "b c": "1", "d": "\xff", "e": long, "f": long, "g": "1", "own": "2"})
	if want := own.With("e", long).With("g", "1"); got != want {
		t.Errorf("got %v", got)
	}
	if jobdata.CheckMeta(WithHookMeta(own.With("own", long+long), map[string]string{"g": "1"})) == nil {
		t.Error("a pair of the call was left out")
	}
}
