package conformance

import (
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/rules/blame"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/queue"
)

// Containers can share the host name and the process id, so the rest of the name must differ.
func TestRow43EachWorkerHasItsOwnDefaultName(t *testing.T) {
	host := testkit.Must(os.Hostname())
	form := regexp.MustCompile(`^` + regexp.QuoteMeta(host) + `:\d+:(\d{8})$`)
	each(t, func(s *site) {
		s.worker(nil)
		first := s.proxy.await("a poll", routePoll, func(call) bool { return true }).poll().Worker
		s.worker(nil)
		second := s.proxy.await("a poll of the second worker", routePoll, func(c call) bool { return c.poll().Worker != first }).poll().Worker
		a, b := form.FindStringSubmatch(first), form.FindStringSubmatch(second)
		if a == nil || b == nil || a[1] == b[1] || blame.HostOf(first) != host+":*" {
			s.Errorf("the workers are named %s and %s", first, second)
		}
	})
}

func TestRow44AWorkerFinishesItsJobsAfterItsTokenHasExpired(t *testing.T) {
	testkit.Slow(t)
	eachOn(t, ownCluster, func(s *site) {
		w, g := s.worker(object{"concurrency": 3}), s.newGate()
		once, onceGate := s.running(w, "sleep", oneAttempt)
		saver := s.enqueue("script", script(until(g), save("page", 1), load("page")), oneAttempt) // any other would move at its save
		w.await("start", saver)

		file := s.cluster.tokenFile()
		expiry := " expires=" + time.Now().UTC().Format(time.RFC3339)
		text := regexp.MustCompile(`(?m)^all .*$`).ReplaceAllString(string(testkit.Must(os.ReadFile(file))), "${0}"+expiry)
		s.check(os.WriteFile(file+".new", []byte(text), 0o600))
		s.check(os.Rename(file+".new", file))
		for node := range nodes {
			s.proxy.await("a refused poll", routePoll, func(c call) bool { return c.node == node && c.status == 401 })
		}
		late := s.enqueue("echo", nil)
		s.awaitHeartbeats(s.lastLease(once), 3)
		s.open(onceGate)
		s.open(g)
		s.wantUnharmed([]string{once, saver}, w)
		w.wantExit(77)
		if r := s.job(late); r.State != queue.Waiting || len(starts(late, w)) > 0 {
			s.Errorf("a job from after the expiry is %s", r.State)
		}
		if !strings.Contains(w.logText(), "has expired") {
			s.Error("the log does not name the expiry")
		}
	})
}
