package agent

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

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
	if faults := strings.Join(h.agent.faults(), "\n"); !strings.Contains(faults, "tabs/a:1") || !strings.Contains(faults, "tabs/b: the @reboot line has not started") {
		t.Errorf("after a restart, the faults are %q", faults)
	}
	h.write("tabs/a", "@reboot true\n")
	h.write("tabs/b", "# mended\n"+h.read("tabs/b"))
	h.awaitSchedules("")
	if logs := must(filepath.Glob(h.path("state/boot/*.log"))); len(logs) != 1 {
		t.Errorf("an edit has started a line: %q", logs)
	}
}
