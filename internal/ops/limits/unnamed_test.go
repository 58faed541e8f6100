package limits

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/features/scheduler"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/nodestore"
	"github.com/kelpiehq/kelpie/internal/testkit"
)

const unnamed, limitsOnly = scheduler.DefaultApp, scheduler.LimitsOnlyApp

// endGrace moves the start of a wait into the past.
func (s space) endGrace() {
	for _, app := range []string{unnamed, limitsOnly} {
		words := strings.Split(testkit.Must(store.Of(s).LimitsStamp(s.ctx, app)), " ")
		words[1] = fmt.Sprint(time.Now().Add(-scheduler.GraceTime - time.Second).UnixMilli())
		check(s.t, store.Of(s).SetLimitsStamp(s.ctx, app, strings.Join(words, " ")))
	}
}

func TestFilesWithoutAnAppAreMerged(t *testing.T) {
	s := newSpace(t)
	a := s.start("a", unnamed, "1", Set{"mail": {"limit": "10", "capacity": "7"}})
	b := s.start("b", limitsOnly, "2", mail("20"))
	s.start("c", unnamed, "3", nil)
	a.step()
	s.want("mail", "20 [{limit kelpie-limits 20 20} {capacity kelpie 7 7}]")
	if p := Problems(testkit.Must(nodestore.Of(s).Nodes(s.ctx)), time.Now()); len(p) != 1 || !strings.Contains(p[0].Detail, "limit 10, but the newer file of node b declares 20") {
		t.Errorf("problems: %v", p)
	}
	b.stop()
	a.step()
	s.want("mail", "10 [{limit kelpie 10 10} {capacity kelpie 7 7}]")
}

func TestALimitSurvivesARestartButNotItsNode(t *testing.T) {
	s := newSpace(t)
	b := s.start("b", unnamed, "2", nil)
	for range 2 {
		b.step()
		s.start("a", unnamed, "1", mail("10")).stop()
		b.step()
		b.step()
		s.want("mail", "10 [{limit kelpie 10 10}]")
	}
	s.endGrace()
	b.step()
	s.want("mail", "0 []")
	if entries := testkit.Must(store.Of(s).AuditLog(s.ctx, 9)); len(entries) != 2 || !strings.HasPrefix(entries[0].Detail, "limit 10 no longer declared") {
		t.Errorf("audit log: %v", entries)
	}
}

func TestAFirstScheduleInAFileLeavesNoLimitBehind(t *testing.T) {
	s := newSpace(t)
	s.start("a", limitsOnly, "1", Set{"mail": {"limit": "10", "capacity": "7"}}).stop()
	s.start("a", unnamed, "2", mail("10"))
	s.want("mail", "10 [{limit kelpie 10 10}]")
}

func TestTheOnlyFileWithoutSchedulesKeepsItsLimitsWhileItsNodeIsAway(t *testing.T) {
	s := newSpace(t)
	s.start("a", limitsOnly, "1", mail("10")).stop()
	b := s.start("b", unnamed, "2", nil)
	s.endGrace()
	b.step()
	s.want("mail", "10 [{limit kelpie-limits 10 10}]")
	testkit.Must(Forget(s.ctx, s.Client, "mail"))
	b.step()
	s.want("mail", "0 []")
}

func TestNodesWithEqualFilesStopListingTheNodes(t *testing.T) {
	s := newSpace(t)
	nodes := []*node{s.start("a", unnamed, "1", mail("10")), s.start("b", unnamed, "2", mail("10"))}
	nodes[0].step()
	check(t, store.Of(s).Redis.Set(s.ctx, store.Of(s).Keys.Shared("nodes"), "unreadable", 0).Err())
	for _, n := range nodes {
		if wait, err := n.applier.Step(s.ctx, n.info); wait != checkEvery || err != nil {
			t.Errorf("node %s: %v, %v", n.info.Name, wait, err)
		}
	}
}

func TestAFleetWithDifferentFilesListsItsNodesAboutOnceASecond(t *testing.T) {
	nodes := make([]nodestore.NodeInfo, 100)
	for i := range nodes {
		nodes[i] = nodestore.NodeInfo{App: unnamed}
	}
	var sum time.Duration
	for range 1000 {
		sum += watchWait(nodes)
	}
	if mean := sum / 1000; mean < 80*time.Second || mean > 120*time.Second {
		t.Errorf("each of 100 nodes waits for %v", mean)
	}
}
