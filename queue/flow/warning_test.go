package flow_test

import (
	"crypto/rand"
	"log"
	"os"
	"strings"
	"testing"

	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/queue/flow"
)

func TestAStepThatIsAlwaysSkippedIsLoggedOnce(t *testing.T) { // not parallel: it changes the default logger
	var logged strings.Builder
	log.SetOutput(&logged)
	defer log.SetOutput(os.Stderr)
	s := spaceOn(t, redistest.URL(t))
	name := "ship" + rand.Text()
	steps := []flow.Step{flow.Job("main", work, 0), flow.Job("fallback", work, 0).After("main").When(flow.Failed), flow.Job(name, work, 0).After("main", "fallback")}
	s.start(steps...)
	f, err := flow.Get(s.ctx, s.c, s.start(steps...))
	s.ok(err)
	if len(f.Warnings) != 1 || !strings.Contains(f.Warnings[0], "when: ended") || strings.Count(logged.String(), "step "+name+" is always skipped") != 1 {
		t.Errorf("warnings %q, log %q", f.Warnings, logged.String())
	}
}
