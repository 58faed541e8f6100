package flows

import (
	"encoding/json"
	"errors"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/rules/flowrules"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/queue"
)

// failedRig has a flow whose only job died eight days ago. The flow is due, and has had hourly scans since.
func failedRig(t *testing.T) *groupRig {
	r := newGroupRig(t, part{name: "a", jobs: 1, options: queue.JobOptions{Queue: "q"}})
	r.sweep()
	r.runs("a0", errDead)
	r.sweep()
	r.is("failed, failed 0 1 0 0")
	record := testkit.Must(readRecord(r.Context(), r.store, r.flow.record.UID))
	record.FinishedAt -= (8 * 24 * time.Hour).Milliseconds()
	record.Scan = flowrules.Scan{Pause: (2 * time.Hour).Milliseconds()}
	testkit.Must(record.save(r.Context(), nil, nil, 0))
	return r
}

// setRetention changes the stored plan. Release 1.9 stores every retention as if isChosen were false.
func (r *groupRig) setRetention(retention time.Duration, isChosen bool) {
	plan := r.flow.record.Plan
	plan.Retention, plan.ChoseRetention = retention.Milliseconds(), isChosen
	testkit.Check(r, r.store.Redis.HSet(r.Context(), r.store.Keys.Flow(r.flow.record.UID, "record"), "plan", testkit.Must(json.Marshal(plan))).Err())
}

func (r *groupRig) nextPass() int64 {
	return int64(testkit.Must(r.store.Redis.ZScore(r.Context(), r.store.Keys.Flow("", "due"), r.flow.record.UID).Result()))
}

func TestAFailedFlowStaysWithoutPassesUntilItIsRetried(t *testing.T) {
	for name, retry := range map[string]func(*groupRig) error{
		"the flow is retried": func(r *groupRig) error { return r.flow.Retry(r.Context()) },
		"its job is retried":  func(r *groupRig) error { return r.revive(0, 0) },
		"the retry of its job does not reach the flow": func(r *groupRig) error {
			key := r.store.Keys.Flow(r.flow.record.UID, "record")
			testkit.Check(r, r.store.Redis.Rename(r.Context(), key, key+":away").Err())
			return errors.Join(r.revive(0, 0), r.store.Redis.Rename(r.Context(), key+":away", key).Err())
		},
	} {
		t.Run(name, func(t *testing.T) {
			r := failedRig(t)
			r.sweep()
			r.is("failed, failed 0 1 0 0")
			if next := r.nextPass(); next != flowrules.Never {
				t.Errorf("a pass is planned for %v", time.UnixMilli(next))
			}
			testkit.Check(t, retry(r))
			r.sweep()
			r.runs("a0", nil)
			r.sweep()
			r.is("completed, completed 1 0 0 0")
			if next := r.nextPass(); next != r.flow.record.FinishedAt+flowrules.DefaultRetention.Milliseconds() {
				t.Errorf("the completed flow is deleted at %v", time.UnixMilli(next))
			}
		})
	}
}

func TestAFailedFlowWithItsOwnRetentionIsDeleted(t *testing.T) {
	for name, tt := range map[string]struct {
		retention           time.Duration
		isChosen, isDeleted bool
	}{
		"the user chose the default": {time.Hour, true, true},
		"release 1.9 stored a day":   {24 * time.Hour, false, true},
		"the retention is not over":  {30 * 24 * time.Hour, true, false},
	} {
		t.Run(name, func(t *testing.T) {
			r := failedRig(t)
			r.setRetention(tt.retention, tt.isChosen)
			r.sweep()
			if _, err := Get(r.Context(), r.client, "order"); errors.Is(err, jobdata.ErrNoFlow) != tt.isDeleted {
				t.Fatalf("reading the flow: %v", err)
			}
			if !tt.isDeleted && r.nextPass() != r.flow.record.FinishedAt+tt.retention.Milliseconds() {
				t.Errorf("a pass is planned for %v, and not for the end of the retention", time.UnixMilli(r.nextPass()))
			}
		})
	}
}

func TestADraftRecordsThatItsRetentionWasChosen(t *testing.T) {
	r := newGroupRig(t, part{name: "a", jobs: 1})
	if chosen := testkit.Must(NewDraft(r.client, "", time.Hour)); !chosen.flow.ChoseRetention || r.flow.record.ChoseRetention {
		t.Errorf("with a retention: %v, without: %v", chosen.flow.ChoseRetention, r.flow.record.ChoseRetention)
	}
}

func TestAFailedFlowThatBlocksAGroupKeepsItsScans(t *testing.T) {
	r := blockedRig(t, 2)
	record := testkit.Must(readRecord(r.Context(), r.store, r.flow.record.UID))
	record.Scan = flowrules.Scan{Pause: (2 * time.Hour).Milliseconds()}
	testkit.Must(record.save(r.Context(), nil, nil, 0))
	r.sweep()
	if r.nextPass() == flowrules.Never {
		t.Error("no scan is planned")
	}
}
