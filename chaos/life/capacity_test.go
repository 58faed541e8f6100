package life

import (
	"slices"
	"testing"

	"github.com/kelpiehq/kelpie/chaos/history"
)

func TestStoresAndRefusalsMustFitTheCapacity(t *testing.T) {
	t.Parallel()
	one := asked("configure", history.Move{What: history.Capacity, Max: 1})
	full := step("enqueue", history.Move{What: history.Full, ID: "y"})
	ofFlow := history.FlowJobPrefix + "f:0:0"
	for name, tt := range map[string]struct {
		steps []history.Step
		want  []string
	}{
		"a refusal at the capacity":    {[]history.Step{one, stored, full}, nil},
		"a job above it":               {[]history.Step{one, stored, other}, []string{Capacity}},
		"a delayed job counts":         {[]history.Step{one, late, other}, []string{Capacity}},
		"a refusal below it":           {[]history.Step{one, stored, cancelled, full}, []string{Capacity}},
		"a refusal without a capacity": {[]history.Step{stored, full}, []string{Capacity}},
		"a schedule passes":            {[]history.Step{one, stored, asked("fire", other.Moves...)}, nil},
		"a flow passes":                {[]history.Step{one, stored, step("enqueue", history.Move{What: history.Store, ID: ofFlow, To: Waiting})}, nil},
		"a flow is refused":            {[]history.Step{one, stored, step("enqueue", history.Move{What: history.Full, ID: ofFlow})}, []string{Capacity}},
	} {
		if _, got := play(tt.steps...); !slices.Equal(got, tt.want) {
			t.Errorf("%s: it breaks %v, want %v", name, got, tt.want)
		}
	}
}
