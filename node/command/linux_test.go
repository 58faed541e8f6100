//go:build linux

package command

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/kelpiehq/kelpie/internal/basics/child"
	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/queue"
)

// Case C173.
func TestManyProgramsLeaveNothingBehind(t *testing.T) {
	testkit.Gate(t)
	runs := 100
	if os.Getenv("KELPIE_TEST_LONG") != "" {
		runs = 10_000
	}
	for name, script := range map[string]string{
		"short ones":                "exit 0",
		"with a child left behind":  "sleep 1000 &",
		"with a double fork":        "(sleep 1000 &) &",
		"that do not read or write": "exec <&- >&- 2>&-",
	} {
		t.Run(name, func(t *testing.T) {
			h, _ := shell(t, script)
			h.childrenWait = 0
			want := jobdata.OutcomeComplete
			if strings.Contains(script, "sleep") {
				want = jobdata.OutcomeDead
			}
			if err := run(t, h, "x"); verb(err) != want {
				t.Fatal(err)
			}
			before := descriptors(t)
			slots := make(chan bool, 8)
			var all sync.WaitGroup
			for range runs {
				slots <- true
				all.Go(func() {
					if err := h.Run(t.Context(), job("x")); verb(err) != want {
						t.Error(err)
					}
					<-slots
				})
			}
			all.Wait()
			if z := zombies(); len(z) > 0 {
				t.Errorf("zombies: %v", z)
			}
			if after := descriptors(t); after > before {
				t.Errorf("%d descriptors are open, %d were before", after, before)
			}
		})
	}
}

func descriptors(t *testing.T) int {
	t.Helper()
	names, err := os.ReadDir("/proc/self/fd")
	if err != nil {
		t.Fatal(err)
	}
	return len(names)
}

// A program has 0, 1 and 2, whatever its node was started with. Case C173.
func TestAProgramInheritsThreeDescriptors(t *testing.T) {
	t.Parallel()
	if unix.CloseRange(1<<30, 1<<30, unix.CLOSE_RANGE_CLOEXEC) != nil {
		testkit.NotApplicable(t, "this kernel has no close_range")
	}
	leaked, err := os.Open("/dev/null")
	if err != nil {
		t.Fatal(err)
	}
	defer leaked.Close()
	dir := t.TempDir()
	self(t, "run", fmt.Sprintf("echo $$ > %s/pid; exec sleep 1000", dir), leaked, leaked)
	pid := number(t, dir, "pid")
	eventually(t, "the program is sleep", func() bool { return read(t, fmt.Sprintf("/proc/%d/comm", pid)) == "sleep\n" })
	// its loader has libraries open for a moment: what stays is what was inherited
	eventually(t, "it has the descriptors 0, 1 and 2", func() bool {
		var names []string
		entries, err := os.ReadDir(fmt.Sprintf("/proc/%d/fd", pid))
		for _, e := range entries {
			names = append(names, e.Name())
		}
		return err == nil && slices.Equal(names, []string{"0", "1", "2"})
	})
}

// A signal to the group of the node is not for its programs; its death is. Case C174.
func TestSignalsToTheNode(t *testing.T) {
	t.Parallel()
	t.Run("a signal to its group does not reach the program", func(t *testing.T) {
		t.Parallel()
		dir := t.TempDir()
		node, out := self(t, "run", fmt.Sprintf("echo $$ > %[1]s/pid; until [ -e %[1]s/go ]; do sleep 0.01; done; exit 7", dir))
		number(t, dir, "pid")
		for _, s := range []syscall.Signal{syscall.SIGTERM, syscall.SIGINT} {
			if err := syscall.Kill(-node.Process.Pid, s); err != nil {
				t.Fatal(err)
			}
		}
		if err := os.WriteFile(dir+"/go", nil, 0o600); err != nil {
			t.Fatal(err)
		}
		if err := node.Wait(); err != nil || out.String() != "exit 7\n" {
			t.Errorf("the program ended with %q, %v: want exit 7, as it wished", out, err)
		}
	})
	t.Run("a node that is killed takes the program along", func(t *testing.T) {
		t.Parallel()
		dir := t.TempDir()
		node, _ := self(t, "run", fmt.Sprintf("echo $$ > %s/pid; exec sleep 1000", dir))
		pid := number(t, dir, "pid")
		_ = node.Process.Kill()
		_ = node.Wait()
		eventually(t, "the program is gone", func() bool { return gone(pid) })
	})
}

func TestAKilledNodeTakesTheChildrenOfItsScriptAlong(t *testing.T) {
	t.Parallel()
	const sleeper = `sh -c 'echo $$ > pid; exec sleep 1000'`
	for name, script := range map[string]string{
		"a command in the foreground":           sleeper + "; true",
		"a pipeline that ignores signals":       "trap '' HUP INT TERM IO; " + sleeper + " | cat",
		"a child for which the node is waiting": `sh -c 'while kill -0 $0 2>/dev/null; do sleep 0.01; done; echo $$ > pid; exec sleep 1000' $$ &`,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			dir := t.TempDir()
			// The node ends the program's input only after it has attached the tether.
			node, _ := self(t, "run", "cat; cd "+dir+"; "+script)
			pid := number(t, dir, "pid")
			testkit.Check(t, node.Process.Kill())
			eventually(t, "the child is gone", func() bool { return gone(pid) })
		})
	}
}

// The command "timeout" puts itself and its child into a new process group.
func TestAChildInAnotherProcessGroupBelongsToTheJob(t *testing.T) {
	t.Parallel()
	const sleeper = `timeout 1000 sh -c 'echo $$ > pid; exec sleep 1000' >/dev/null 2>&1`
	t.Run("after exit 0", func(t *testing.T) {
		t.Parallel()
		h, dir := shell(t, sleeper+" & until [ -s pid ]; do sleep 0.01; done")
		h.childrenWait = 0
		if err := run(t, h, ""); verb(err) != jobdata.OutcomeDead || !strings.Contains(err.Error(), "timeout (pid ") {
			t.Errorf("%v, want a dead job that names the child", err)
		}
		eventually(t, "the child is gone", func() bool { return gone(number(t, dir, "pid")) })
	})
	t.Run("when the attempt is stopped", func(t *testing.T) {
		t.Parallel()
		h, dir := shell(t, sleeper+"; true")
		stop, done := begin(t, h)
		pid := number(t, dir, "pid")
		stop(queue.ErrTimeout)
		<-done
		eventually(t, "the child is gone", func() bool { return gone(pid) })
	})
}

func init() { roles["undumpable"] = undumpable }

// undumpable is a node whose files in /proc are closed to its programs, as after setcap.
func undumpable(script string) int {
	if err := unix.Prctl(unix.PR_SET_DUMPABLE, 0, 0, 0, 0); err != nil {
		panic(err)
	}
	h := testkit.Must(New(Options{Program: "sh", Args: []string{"-c", script}}))
	fmt.Println(h.Run(child.WithNamespace(context.Background(), staging), job("")))
	return 0
}

func TestTheAddressIsInTheJobsFolderIfProcIsClosed(t *testing.T) {
	t.Parallel()
	node, out := self(t, "undumpable", `f=${KELPIE_REDIS#file:}; echo "${f##*/}" $(stat -c %a "$f" "${f%/*}") $(cat "$f"); exit 1`)
	if err := node.Wait(); err != nil || out.String() != "exit 1: redis 400 700 "+staging.Redis+"\n" {
		t.Errorf("%q, %v", out, err)
	}
}

// The container image has no /tmp.
func TestTheAddressNeedsNoTempFolder(t *testing.T) {
	h, dir := shell(t, `cat "${KELPIE_REDIS#file:}" > address`)
	t.Setenv("TMPDIR", dir+"/absent")
	testkit.Check(t, h.Run(child.WithNamespace(t.Context(), staging), job("")))
	if got := read(t, dir, "address"); got != staging.Redis {
		t.Errorf("the file contains %q", got)
	}
}

// A shell dies of the SIGTERM at once; what it runs needs its time to tidy up.
func TestWhatAScriptRunsHasTheGraceToo(t *testing.T) {
	t.Parallel()
	h, dir := shell(t, "sh tidy; :")
	h.grace = limit
	tidy := "trap 'sleep 0.1; touch tidied; exit' TERM; echo $$ > pid; while :; do sleep 0.01; done"
	if err := os.WriteFile(dir+"/tidy", []byte(tidy), 0o600); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancelCause(t.Context())
	defer cancel(nil)
	done := make(chan error, 1)
	go func() { done <- h.Run(ctx, job("")) }()
	number(t, dir, "pid")
	cancel(queue.ErrCancelled)
	if err := <-done; !errors.Is(err, queue.ErrCancelled) {
		t.Errorf("%v, want its cause", err)
	}
	if _, err := os.Stat(dir + "/tidied"); err != nil {
		t.Error("it was killed while it tidied up")
	}
}

func TestCloseKillsWhatStillRuns(t *testing.T) {
	t.Parallel()
	h, dir := shell(t, "trap '' TERM; sh -c 'echo $$ > pid; exec sleep 1000'; sleep 1000")
	other, elsewhere := shell(t, "echo $$ > pid; until [ -e go ]; do sleep 0.01; done")
	done, spared := make(chan error, 1), make(chan error, 1)
	go func() { done <- h.Run(t.Context(), job("")) }()
	go func() { spared <- other.Run(t.Context(), job("")) }()
	pid := number(t, dir, "pid")
	number(t, elsewhere, "pid")
	if err := h.Close(); err != nil {
		t.Error(err)
	}
	if err := <-done; err == nil || err.Error() != "signal 9 (killed)" {
		t.Errorf("%v, want signal 9", err)
	}
	eventually(t, "the descendant is gone", func() bool { return gone(pid) })
	if err := os.WriteFile(elsewhere+"/go", nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := <-spared; err != nil {
		t.Errorf("another handler's program ended with %v", err)
	}
}

func init() { roles["ancestor"] = ancestor }

// ancestor inherits the orphans of a program, as process 1 of a container does,
// and buries them.
func ancestor(script string) int {
	if err := unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0); err != nil {
		fmt.Println("skip:", err)
		return 0
	}
	go func() {
		_, _ = io.Copy(io.Discard, os.Stdin)
		os.Exit(3)
	}()
	ctx, cancel := context.WithCancel(context.Background())
	var reaping sync.WaitGroup
	reaping.Go(func() { Reap(ctx) })
	h, err := New(Options{Program: "sh", Args: []string{"-c", script}})
	for range 50 {
		if err == nil {
			err = h.Run(context.Background(), job(""))
		}
	}
	other := exec.Command("sh", "-c", "exit 9") // somebody else's child
	code := other.Run()
	for len(zombies()) > 0 {
		<-time.After(reapEvery / 100)
	}
	cancel()
	reaping.Wait()
	fmt.Println(err, code)
	return 0
}

// Case C173.
func TestOrphansAreBuried(t *testing.T) {
	t.Parallel()
	node, out := self(t, "ancestor", "setsid sleep 0.1 > /dev/null 2>&1 & exit 0")
	if err := node.Wait(); err != nil || out.String() != "<nil> exit status 9\n" {
		t.Errorf("%q, %v: want every orphan buried, and nobody's child taken from it", out, err)
	}
}

func TestSignalsForTheGroupOfTheNodeHarmNoProgramThatStarts(t *testing.T) {
	runs := filepath.Join(t.TempDir(), "runs")
	cmd, out := self(t, "signalled", "printf x >>"+runs)
	if err := cmd.Wait(); err != nil || out.String() != "" {
		t.Errorf("exit: %v; errors of jobs: %s", err, out)
	}
	if got := len(read(t, runs)); got != signalledJobs {
		t.Errorf("%d runs, want %d", got, signalledJobs)
	}
}

func TestAProgramThatEndsByASignalIsNotStartedAgain(t *testing.T) {
	runs := filepath.Join(t.TempDir(), "runs")
	h, _ := shell(t, "printf x >>"+runs+"; kill -TERM $$")
	if err := run(t, h, ""); err == nil || read(t, runs) != "x" {
		t.Errorf("error %v after the runs %q, want an error after one run", err, read(t, runs))
	}
}

const signalledJobs = 200

func init() { roles["signalled"] = signalled }

// signalled is a node whose own process group gets SIGHUP all the time. It prints the errors of its jobs.
func signalled(script string) int {
	signal.Notify(make(chan os.Signal, 1), syscall.SIGHUP)
	go func() {
		for range time.Tick(time.Millisecond) {
			_ = syscall.Kill(-os.Getpid(), syscall.SIGHUP)
		}
	}()
	h := testkit.Must(New(Options{Program: "sh", Args: []string{"-c", script}}))
	for range signalledJobs {
		if err := h.Run(context.Background(), job("")); err != nil {
			fmt.Println(err)
		}
	}
	return 0
}

func TestADetachedProcessMayWriteAfterItsJob(t *testing.T) {
	t.Parallel()
	const service = `echo $$ > pid; until test -e go; do sleep 0.01; done; echo progress; echo more; touch done`
	h, dir := shell(t, "setsid sh -c '"+service+"' & until test -s pid; do sleep 0.01; done")
	testkit.Check(t, run(t, h, ""))
	testkit.Check(t, os.WriteFile(filepath.Join(dir, "go"), nil, 0o600))
	eventually(t, "the process has ended", func() bool { return gone(number(t, dir, "pid")) })
	testkit.Must(os.Stat(filepath.Join(dir, "done")))
}
