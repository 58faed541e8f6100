package process

import (
	"slices"
	"testing"

	"github.com/kelpiehq/kelpie/internal/basics/proctree"
	"github.com/kelpiehq/kelpie/internal/testkit"
)

func startShell(t *testing.T, line string) (*Group, *Child) {
	t.Helper()
	g := testkit.Must(Open(Options{}))
	t.Cleanup(func() { testkit.Check(t, g.Close()) })
	return g, testkit.Must(g.Start(Command{Name: "shell", Program: "/bin/sh", Args: []string{"-c", line}}))
}

// awaitSleep returns a descendant that has become the program sleep.
func awaitSleep(t *testing.T, c *Child) (found proctree.Entry) {
	t.Helper()
	testkit.Eventually(t, "a descendant that sleeps", func() bool {
		return slices.ContainsFunc(proctree.Below(c.PID()), func(e proctree.Entry) bool {
			found = e
			return e.Name == "sleep"
		})
	})
	return found
}

// It is not parallel, since the group takes over all descendants of the tests.
func TestTheWatchdogEndsAFrozenProcessOfAnotherSession(t *testing.T) {
	g, c := startShell(t, "setsid sleep 600 & wait")
	escaped := awaitSleep(t, c)
	c.PauseAll()
	g.track(nil)
	testkit.Check(t, g.Close())
	testkit.Eventually(t, "its end", func() bool {
		return !slices.ContainsFunc(proctree.All(), func(e proctree.Entry) bool { return e.PID == escaped.PID && !e.Zombie })
	})
}

func TestTermCommandReachesTheCommandOfAShell(t *testing.T) {
	t.Parallel()
	const command = `bash -c 'trap "exit 0" TERM; sleep 600 & wait; exit 1'`
	for _, line := range []string{command + "; exit $?", "exec " + command} {
		_, c := startShell(t, line)
		awaitSleep(t, c)
		if c.TermCommand(); c.Err() != nil {
			t.Errorf("%s: %v, want the exit of its trap", line, c.Err())
		}
	}
}
