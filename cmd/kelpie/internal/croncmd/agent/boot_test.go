package agent

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/croncmd/program"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/queue"
)

func (h *host) withBootFile(a *Agent) { a.BootFile, a.Host.KnowsBoots = h.path("booted"), true }

func (h *host) awaitFile(name, want string) {
	h.Helper()
	testkit.Eventually(h, name+" has "+want, func() bool { return h.read(name) == want })
}

func TestABootLineStartsOncePerBootAndOutlivesTheAgent(t *testing.T) {
	t.Parallel()
	h := newSite(t).host("web1")
	daemon := "# kelpie: name=daemon\n@reboot cd " + h.dir + "; echo x >>runs; while [ -e tabs ] && [ ! -e print ]; do sleep 0.05; done; seq 300000; echo printed >>runs\n"
	h.write("booted", "")
	h.write("tabs/b", h.line("name=b", ":"))
	h.start(h.withBootFile).awaitSchedules("b.web1")
	h.write("tabs/a", daemon+h.line("name=a", ":")) // it moves in after the boot
	h.await(h.run("a.web1"), queue.Completed)
	h.stop()
	h.start(h.withBootFile).await(h.run("a.web1"), queue.Completed)
	h.stop()
	if h.read("runs") != "" {
		t.Fatal("the line has started without a boot")
	}

	testkit.Check(t, h.stopNode())
	h.write("booted", "")
	h.start(h.withBootFile).awaitFile("runs", "x\n")
	h.stop()
	h.start(h.withBootFile).write("print", "")
	h.awaitFile("runs", "x\nprinted\n")
	testkit.Eventually(t, "the output is cut to its end", func() bool {
		log := h.read("state/boot/daemon.log")
		return len(log) <= maxBootOutput && strings.HasPrefix(log, "kelpie: the earlier output was deleted\n")
	})
}

func TestTheFailureOfABootLineIsAFaultUntilAnEdit(t *testing.T) {
	t.Parallel()
	h := newSite(t).host("web1")
	h.write("tabs/a", "@reboot echo no share; exit 3\n"+h.line("name=a", ":"))
	h.write("tabs/b", "@reboot touch "+h.path("runs")+"\n")
	testkit.Check(t, os.Chmod(h.path("tabs/b"), 0o666))
	h.write("booted", "")
	h.start(h.withBootFile).awaitFault(".log): exit 3; an edit")
	h.stop()
	testkit.Check(t, os.Chmod(h.path("tabs/b"), 0o600))
	h.start(h.withBootFile).await(h.run("a.web1"), queue.Completed)
	if faults := strings.Join(h.agent.faults(), "\n"); !strings.Contains(faults, "tabs/a:1") || !strings.Contains(faults, "tabs/b:1: the @reboot line has not started") {
		t.Errorf("after a restart, the faults are %q", faults)
	}
	h.write("tabs/a", "@reboot true\n")
	h.write("tabs/b", "# mended\n"+h.read("tabs/b"))
	h.awaitSchedules("")
	if logs := must(filepath.Glob(h.path("state/boot/*.log"))); len(logs) != 1 {
		t.Errorf("an edit has started a line: %q", logs)
	}
}

// lateUser gives the host entries of this process's user in cron.d and in crontabs, and an entry whose shell is
// missing. The host does not know the user until isKnown is set.
func (h *host) lateUser(isKnown *atomic.Bool) func(*Agent) {
	for _, folder := range []string{"cron.d", "crontabs"} {
		testkit.Check(h, os.Mkdir(h.path(folder), 0o700))
	}
	h.write("cron.d/a", "@reboot "+program.OwnName()+" echo x >>"+h.path("system")+"\n")
	h.write("crontabs/"+program.OwnName(), "@reboot echo x >>"+h.path("personal")+"\n")
	h.write("tabs/a", "SHELL="+h.path("shell")+"\n@reboot echo x >>"+h.path("plain")+"\n")
	h.write("booted", "")
	return func(a *Agent) {
		h.withBootFile(a)
		a.Host.Paths = append(a.Host.Paths, h.path("cron.d"), h.path("crontabs"))
		a.Host.LookUp = func(name string) (program.User, error) {
			if !isKnown.Load() {
				return program.User{}, fmt.Errorf("%w %s", program.ErrNoUser, name)
			}
			return program.LookUp(name)
		}
	}
}

func (h *host) awaitSavedBootFaults(count int) {
	h.Helper()
	testkit.Eventually(h, fmt.Sprint(count, " saved faults"), func() bool { return strings.Count(h.read("state/boot/faults.json"), "has not started") == count })
}

func (h *host) bootFaults() []string {
	return h.agent.boot.openFaults(h.agent.applied.Load().look.Files)
}

func TestABootLineStartsOnceWhenItsObstacleHasPassed(t *testing.T) {
	t.Parallel()
	h := newSite(t).host("web1")
	var isKnown atomic.Bool
	setUp := h.lateUser(&isKnown)
	h.write("cron.d/deleted", "@reboot "+program.OwnName()+" echo x >>"+h.path("deleted")+"\n")
	h.start(setUp).awaitSavedBootFaults(4)
	if faults := h.bootFaults(); faults != nil {
		t.Errorf("while the agent still tries, it reports %q", faults)
	}
	h.write("cron.d/deleted", "# nothing\n")
	h.write("cron.d/a", "# an edit elsewhere in the file\n"+h.read("cron.d/a"))
	h.awaitSavedBootFaults(3)
	isKnown.Store(true)
	testkit.Check(t, os.Symlink("/bin/sh", h.path("shell")))
	h.awaitSavedBootFaults(0) // so the agent has stopped trying
	for _, name := range []string{"system", "personal", "plain"} {
		h.awaitFile(name, "x\n")
	}
	if h.read("deleted") != "" {
		t.Error("a deleted line has started")
	}
}

func TestABootLineThatNeverStartsIsAFault(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	h := s.host("web1")
	h.start(h.lateUser(new(atomic.Bool)), func(a *Agent) { a.times.look = 5 * time.Millisecond }).awaitSavedBootFaults(3)
	testkit.Eventually(t, "the agent gives up", func() bool { return len(h.bootFaults()) == 3 })

	h = s.host("web2")
	setUp := h.lateUser(new(atomic.Bool))
	h.start(setUp).awaitSavedBootFaults(3)
	h.stop()
	h.start(setUp).awaitFault("the @reboot line has not started at the boot: cannot start")
}
