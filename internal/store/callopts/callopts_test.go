package callopts

import (
	"reflect"
	"testing"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/bulkstore"
)

func TestMergeKeepsEachOptionOfBothSides(t *testing.T) {
	t.Parallel()
	all := Options{
		IgnoreCapacity: true, Copied: jobdata.Copied{Options: " t5"}, IndependentJobs: true, EditVersion: "v", KeepAfterEnd: true,
		Spread: bulkstore.NewSpread(1, 1), Resumed: bulkstore.NewResumedFlows(),
		Reach: store.Reach{OnFollow: func(string) {}}, OnSearched: func(int) {},
	}
	for name, merged := range map[string]Options{"earlier": all.Merge(Options{}), "later": Options{}.Merge(all)} {
		for field, value := range reflect.ValueOf(merged).Fields() {
			if value.IsZero() {
				t.Errorf("the %s option %s is lost", name, field.Name)
			}
		}
	}
}

func TestLaterOptionsCannotWidenTheReach(t *testing.T) {
	t.Parallel()
	var outer, inner string
	onlyMail := Options{Reach: store.Reach{MayUse: func(queue string) bool { return queue == "mail" }}}
	anyQueue := Options{Reach: store.Reach{MayUse: func(string) bool { return true }}}
	reach := onlyMail.Merge(ReportQueue(&outer)).Merge(anyQueue).Merge(ReportQueue(&inner)).Reach
	if !reach.Allows("mail") || reach.Allows("billing") {
		t.Errorf("it allows mail: %v, and billing: %v", reach.Allows("mail"), reach.Allows("billing"))
	}
	reach.Report("mail")
	if outer != "mail" || inner != "mail" {
		t.Errorf("the two callers were told of %q and %q", outer, inner)
	}
}
