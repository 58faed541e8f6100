package node_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/node"
	"github.com/kelpiehq/kelpie/queue"
	"github.com/kelpiehq/kelpie/queue/queuetest"
)

// docs/guides/schedules.md shows parts of this file.

type Report struct{ Name string }

var report = queue.Define[Report]("report")

var nightly = queue.Schedule{
	Name:    "nightly",
	Cron:    "30 2 * * *",
	Zone:    "Europe/Berlin",
	Job:     report.Must(Report{Name: "sales"}),
	Overlap: queue.OverlapSkip,
}

func buildReport(ctx context.Context, j *queue.Job[Report]) error {
	// DueAt is the time of the tick, also if the job runs late or is retried.
	fmt.Println("report", j.In.Name, "up to", j.DueAt)
	return nil
}

func serve(ctx context.Context, url string) error {
	n, err := node.New(node.Config{Redis: url, App: "billing", Schedules: []queue.Schedule{nightly}})
	if err != nil {
		return err
	}
	node.Handle(n, report, buildReport)
	return n.Run(ctx)
}

func TestNightlyReport(t *testing.T) {
	s := queuetest.New(t)
	if err := s.Client().SetSchedule(t.Context(), nightly); err != nil {
		t.Fatal(err)
	}
	s.Advance(25 * time.Hour)
	if o := queuetest.Work(t, s, report, buildReport); o.State != queue.Completed {
		t.Error(o)
	}
}

func TestNightlyReportOnANode(t *testing.T) {
	server := redistest.Dedicated(t)
	c, err := queue.New(server.Client(t), queue.Options{})
	if err != nil {
		t.Fatal(err)
	}
	ended := make(chan error)
	go func() { ended <- serve(t.Context(), server.URL()) }()
	t.Cleanup(func() {
		if err := <-ended; err != nil {
			t.Error(err)
		}
	})
	redistest.Eventually(t, "the schedule can be run", func() bool {
		_, err := c.RunSchedule(t.Context(), "nightly")
		return err == nil
	})
	redistest.Eventually(t, "the report is built", func() bool {
		s, err := c.Schedule(t.Context(), "nightly")
		return err == nil && s.App == "billing" && s.Revision != "" && s.Runs[0].State == queue.Completed
	})
}
