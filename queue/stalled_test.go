package queue

import (
	"fmt"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobrun"
)

// reclaim.lua counts the crashes of nodes, and Claim.Stalled those of pull workers. The job
// either runs alone once it is a suspect, or always beside other jobs.
func TestASilentWorkerCostsAJobTheSameAsADeadNode(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		epoch := s.epoch("n-z")
		crashUntilDead := func(id string, attempts int, crash func(session string, n *jobrun.Session, c *jobrun.Claim)) (life string) {
			s.add(JobOptions{ID: id, MaxAttempts: attempts})
			for i := 0; i < 12 && s.state(id) != Dead; i++ {
				session := fmt.Sprint(id, "-", i)
				n := s.session(session)
				crash(session, n, s.exchange(n, jobrun.Fetch{Want: 1, Suspects: jobrun.Room{Free: 1, All: 1}}).Claims[0])
				r := s.record(id)
				life += fmt.Sprintf("%s, %d attempts, %d stalls, due in %v\n", r.State, r.Attempts, r.Stalls, max(0, r.DueAt.Sub(s.now)))
				s.pass(2 * time.Minute)
				s.promote(epoch)
			}
			s.wantState(id, Dead)
			return life
		}
		for attempts := 1; attempts <= 6; attempts++ {
			onNodes := crashUntilDead(fmt.Sprint("node", attempts), attempts, func(session string, _ *jobrun.Session, c *jobrun.Claim) {
				if c.IsSuspect() {
					s.die(epoch, session)
				} else {
					s.reclaim(epoch, session) // without a culprit
				}
			})
			onWorkers := crashUntilDead(fmt.Sprint("worker", attempts), attempts, func(_ string, n *jobrun.Session, c *jobrun.Claim) { s.settle(n, c.Stalled("n", errBroke)) })
			if onNodes != onWorkers {
				t.Errorf("with %d attempts on nodes:\n%son pull workers:\n%s", attempts, onNodes, onWorkers)
			}
			onNodes = crashUntilDead(fmt.Sprint("busy-node", attempts), attempts, func(session string, _ *jobrun.Session, _ *jobrun.Claim) { s.reclaim(epoch, session) })
			onWorkers = crashUntilDead(fmt.Sprint("busy-worker", attempts), attempts, func(_ string, n *jobrun.Session, c *jobrun.Claim) {
				s.settle(n, jobrun.Crashed(c, "n", true, errBroke))
			})
			if onNodes != onWorkers {
				t.Errorf("with %d attempts on busy nodes:\n%son busy pull workers:\n%s", attempts, onNodes, onWorkers)
			}
		}
	})
}
