package main

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/kelpiehq/kelpie/internal/store/nodestore"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/queue"
)

const (
	warnedAtStart    = "400 programs at once may need"
	warnedOfShortage = "too few file descriptors to start a program"
)

// limitedNode is a node with 400 workers and a hard limit of open files. Its programs note their start, wait
// until gate is closed, and then note their job and attempt.
type limitedNode struct {
	*nodeProcess
	dir  string
	gate *os.File
}

func startLimitedNode(t *testing.T, limit int) *limitedNode {
	testkit.Must(exec.LookPath("flock")) // each Linux has it, from util-linux or BusyBox
	n := &limitedNode{nodeProcess: prepareNode(t), dir: t.TempDir()}
	testkit.Check(t, os.Mkdir(n.dir+"/tmp", 0o700))
	n.gate = testkit.Must(os.Create(n.dir + "/gate"))
	t.Cleanup(func() { _ = n.gate.Close() })
	testkit.Check(t, syscall.Flock(int(n.gate.Fd()), syscall.LOCK_EX))

	const program = `k=["sh","-c","echo >>began; flock -s 3 3<gate && echo $KELPIE_JOB_ID attempt=$KELPIE_JOB_ATTEMPT >>ran"]`
	line := fmt.Sprintf(`ulimit -n %d && exec kelpie node --gossip off --workers 400 --command "$0" "$@" 2>log`, limit)
	n.cmd = exec.Command("sh", append([]string{"-c", line, program}, n.space...)...)
	n.cmd.Dir, n.cmd.Env = n.dir, append(os.Environ(), "TMPDIR="+n.dir+"/tmp")
	testkit.Check(t, n.cmd.Start())
	t.Cleanup(func() { _, _ = n.cmd.Process.Kill(), n.cmd.Wait() })
	n.awaitLog(t, "node joined the cluster")
	return n
}

func (n *limitedNode) read(name string) string {
	text, _ := os.ReadFile(filepath.Join(n.dir, name)) // it may not exist yet
	return string(text)
}

func (n *limitedNode) awaitLog(t *testing.T, text string) {
	t.Helper()
	testkit.Eventually(t, "the node logs "+text, func() bool { return strings.Contains(n.read("log"), text) })
}

// enqueue stores jobs that have only one attempt.
func (n *limitedNode) enqueue(t *testing.T, jobs int) {
	testkit.Check(t, os.WriteFile(n.dir+"/jobs", []byte(strings.Repeat(`{"kind":"k","max_attempts":1}`+"\n", jobs)), 0o600))
	n.kelpie(t, "enqueue", "--file", n.dir+"/jobs")
}

// finish lets the programs end, and checks that the shortage has left no trace but one warning.
func (n *limitedNode) finish(t *testing.T, jobs int) {
	t.Helper()
	testkit.Check(t, n.gate.Close())
	testkit.Eventually(t, "all programs have run", func() bool { return strings.Count(n.read("ran"), " attempt=1\n") >= jobs })
	n.signal(t, syscall.SIGTERM, "")
	testkit.Check(t, n.cmd.Wait())

	if runs := strings.Count(n.read("ran"), "\n"); runs != jobs {
		t.Errorf("%d programs ran for %d jobs", runs, jobs)
	}
	if dead := n.kelpie(t, "jobs", "list", "--state", "dead", "--json"); strings.Contains(dead, `"id"`) {
		t.Errorf("jobs are dead: %.500s", dead)
	}
	if left := testkit.Must(os.ReadDir(n.dir + "/tmp")); len(left) > 0 {
		t.Errorf("%d temporary folders are left", len(left))
	}
	log := n.read("log")
	if strings.Count(log, warnedOfShortage) != 1 || strings.Contains(log, "TMPDIR") {
		t.Errorf("want one warning that names the cause, got:\n%.5000s", log)
	}
}

func TestMoreWorkersThanFileDescriptorsCostNoAttempt(t *testing.T) {
	testkit.Slow(t)
	t.Parallel()
	n := startLimitedNode(t, 1024)
	n.awaitLog(t, warnedAtStart)
	n.enqueue(t, 800)
	n.awaitLog(t, warnedOfShortage)

	// The node is full of programs, and must still be able to connect to Redis.
	rdb := testkit.Must(queue.Open(n.server.URL()))
	defer rdb.Close()
	client := testkit.Must(queue.New(rdb, queue.Options{}))
	testkit.Check(t, rdb.ClientKillByFilter(t.Context(), "TYPE", "normal").Err())
	killedAt := testkit.Must(rdb.Time(t.Context()).Result())
	testkit.Eventually(t, "a heartbeat arrives over a new connection", func() bool {
		nodes, _ := nodestore.Of(client).Nodes(t.Context())
		return len(nodes) == 1 && nodes[0].Heartbeat.After(killedAt)
	})
	if open := testkit.Must(os.ReadDir(fmt.Sprintf("/proc/%d/fd", n.cmd.Process.Pid))); len(open) > 1024-64 {
		t.Errorf("the node has %d files open, so its programs have used the reserve", len(open))
	}
	n.finish(t, 800)
}

// Here not even one program fits, as when other code of the process has taken all descriptors.
func TestANodeWithoutAnyFreeFileDescriptorRecovers(t *testing.T) {
	testkit.Slow(t)
	t.Parallel()
	n := startLimitedNode(t, 1024)
	setLimit := func(files uint64) {
		testkit.Check(t, unix.Prlimit(n.cmd.Process.Pid, unix.RLIMIT_NOFILE, &unix.Rlimit{Cur: files, Max: 1024}, nil))
	}
	n.enqueue(t, 1) // the node then has the connections that it needs for jobs
	testkit.Eventually(t, "a program starts", func() bool { return n.read("began") != "" })
	setLimit(3)
	n.enqueue(t, 20)
	n.awaitLog(t, warnedOfShortage)
	setLimit(1024)
	testkit.Eventually(t, "all programs run at once", func() bool { return strings.Count(n.read("began"), "\n") == 21 })
	n.finish(t, 21)
}
