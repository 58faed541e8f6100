package queuetest

import (
	"context"
	"testing"

	"github.com/kelpiehq/kelpie/internal/features/flows"
	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/store"
)

// In production, the sweeper advances a flow: when a step has finished, the sweeper starts the steps that waited
// for it. A test has no sweeper. So functions such as Work, Drain and RequireEnqueued call runFlows, which does
// that work at once and with the same code.

// AddedJob is a job that a handler has added to its flow.
//
// It has:
//
//	Step    string // the name of the step to which the job was added
//	Payload []byte // the encoded input of the job
type AddedJob = jobdata.AddedJob

// settle calls runFlows, and fails the test if that returns an error.
func (s *Space) settle(t testing.TB) (changed bool) {
	t.Helper()
	changed, err := s.runFlows(context.WithoutCancel(t.Context()))
	if err != nil {
		t.Fatalf("queuetest: %v", err)
	}
	return changed
}

// runFlows does the sweeper's work on all flows, until nothing changes.
func (s *Space) runFlows(ctx context.Context) (changed bool, err error) {
	// There is nothing to do if no flow has been started. Asking the in-memory server directly costs no command.
	if s.store.HGet(store.Of(s.jobs).Keys.Shared("meta"), "flows") == "" {
		return false, nil
	}
	s.settling.Lock()
	defer s.settling.Unlock()
	if s.runner == nil {
		s.runner = flows.NewRunner(s.jobs, nil)
	}
	return s.runner.Settle(ctx)
}
