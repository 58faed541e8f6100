package process

import (
	"bufio"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/kelpiehq/kelpie/internal/testkit"
)

// TestMain also plays the parts of processes: "idle" does nothing, "parent" has
// an idle child of its own, and "owner" has a group with both.
func TestMain(m *testing.M) {
	if len(os.Args) > 1 {
		switch os.Args[1] {
		case "idle":
			fmt.Println("idle", os.Getpid())
			rest()
		case "parent":
			c := exec.Command(os.Args[0], "idle")
			c.Stdout = os.Stdout
			if err := c.Start(); err != nil {
				panic(err)
			}
			rest()
		case "owner":
			own(os.Args[2], os.Args[3])
			rest()
		}
	}
	goleak.VerifyTestMain(m)
}

// rest does nothing until somebody ends the process. Without cgo Go would take
// an empty select for a deadlock and end it itself.
func rest() { time.Sleep(time.Hour) }

// own keeps a group in dir, with a command that makes a file, and tells the pids.
func own(dir, file string) {
	g, err := Open(Options{Dir: dir})
	if err != nil {
		panic(err)
	}
	if _, err := g.AddCleanup("/bin/sh", "-c", `echo "$1" > "$2"`, "sh", "it's $HOME", file); err != nil {
		panic(err)
	}
	idle, err := g.Start(Command{Name: "idle", Program: os.Args[0], Args: []string{"idle"}})
	if err != nil {
		panic(err)
	}
	stopped, err := g.Start(Command{Name: "stopped", Program: os.Args[0], Args: []string{"idle"}})
	if err != nil {
		panic(err)
	}
	stopped.Pause()
	fmt.Println(idle.PID(), stopped.PID(), g.watchdog.Process.Pid)
}

func open(t *testing.T, o Options) *Group {
	t.Helper()
	g, err := Open(o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = g.Close() })
	return g
}

var eventually = testkit.Eventually

// gone tells that there is no such process, or a dead one that nobody has
// waited for yet.
func gone(pid int) bool {
	if syscall.Kill(pid, 0) != nil {
		return true
	}
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	_, state, _ := strings.Cut(string(stat), ") ")
	return err == nil && strings.HasPrefix(state, "Z")
}

func there(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

func TestCloseEndsAllAndKeepsOnlyAFolderThatWasNamed(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		dir   string
		stays bool
	}{
		"a temporary folder goes":     {"", false},
		"a folder that was named not": {filepath.Join(t.TempDir(), "run", "logs"), true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			g := open(t, Options{Dir: tt.dir})
			var pids []int
			for _, n := range []string{"a", "b", "c"} {
				c, err := g.Start(Command{Name: n, Program: os.Args[0], Args: []string{"idle"}})
				if err != nil {
					t.Fatal(err)
				}
				pids = append(pids, c.PID())
				if n == "b" {
					c.Pause()
				}
			}
			if err := g.Close(); err != nil {
				t.Error(err)
			}
			for _, pid := range pids {
				if !gone(pid) {
					t.Errorf("process %d is still there", pid)
				}
			}
			if there(g.Dir()) != tt.stays {
				t.Errorf("folder %s there: %v, want %v", g.Dir(), !tt.stays, tt.stays)
			}
			if err := g.Close(); err != nil {
				t.Errorf("a second Close: %v", err)
			}
			if _, err := g.Start(Command{Name: "late", Program: "true"}); err == nil {
				t.Error("a closed group started a process")
			}
			if _, err := g.AddCleanup("true"); err == nil {
				t.Error("a closed group took a cleanup")
			}
		})
	}
}

func TestAKillOfTheOwnerLeavesNothing(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	file := filepath.Join(dir, "promised")
	owner := exec.Command(os.Args[0], "owner", filepath.Join(dir, "group"), file)
	out, err := owner.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := owner.Start(); err != nil {
		t.Fatal(err)
	}
	line, err := bufio.NewReader(out).ReadString('\n')
	var idle, stopped, watchdog int
	if _, scan := fmt.Sscan(line, &idle, &stopped, &watchdog); err != nil || scan != nil {
		t.Fatalf("the owner said %q: %v, %v", line, err, scan)
	}
	if gone(idle) || gone(stopped) || gone(watchdog) || there(file) {
		t.Error("too early: this test would not see them go")
	}
	_ = owner.Process.Kill()
	_ = owner.Wait()
	eventually(t, "all processes are gone", func() bool { return gone(idle) && gone(stopped) && gone(watchdog) })
	if text, err := os.ReadFile(file); err != nil || string(text) != "it's $HOME\n" {
		t.Errorf("the cleanup wrote %q, %v", text, err)
	}
	if !there(filepath.Join(dir, "group", "idle.log")) {
		t.Error("the log is gone with its owner")
	}
}

func TestCleanupsRunOnceTheLatestFirst(t *testing.T) {
	t.Parallel()
	g := open(t, Options{})
	file := filepath.Join(t.TempDir(), "order")
	var runs []func() error
	for _, word := range []string{"first", "second", "third"} {
		run, err := g.AddCleanup("/bin/sh", "-c", `echo "$1" >> "$2"`, "sh", word, file)
		if err != nil {
			t.Fatal(err)
		}
		runs = append(runs, run)
	}
	if err := runs[1](); err != nil {
		t.Fatal(err)
	}
	if err := g.Close(); err != nil {
		t.Error(err)
	}
	if text, err := os.ReadFile(file); err != nil || string(text) != "second\nthird\nfirst\n" {
		t.Errorf("the cleanups wrote %q, %v", text, err)
	}
}

func TestACleanupThatFailsIsReported(t *testing.T) {
	t.Parallel()
	g := open(t, Options{})
	missing := filepath.Join(t.TempDir(), "missing")
	run, err := g.AddCleanup("rmdir", missing)
	if err != nil {
		t.Fatal(err)
	}
	if err := run(); err == nil || !strings.Contains(err.Error(), "rmdir "+missing+": exit status 1") {
		t.Errorf("run = %v", err)
	}
	if err := g.Close(); err == nil || !strings.Contains(err.Error(), missing) {
		t.Errorf("Close = %v, want what failed", err)
	}
	if there(g.Dir()) {
		t.Error("the folder stayed, since a cleanup failed")
	}
	if _, err := open(t, Options{}).AddCleanup("rm", "a\nb"); err == nil {
		t.Error("a cleanup of two lines was taken")
	}
}

func TestAGroupWithoutWatchdogStartsNothing(t *testing.T) {
	t.Parallel()
	g := open(t, Options{})
	_ = g.watchdog.Process.Kill()
	eventually(t, "the watchdog is gone", func() bool {
		_, err := g.Start(Command{Name: "idle", Program: os.Args[0], Args: []string{"idle"}})
		return err != nil && strings.Contains(err.Error(), "the watchdog is gone")
	})
	if err := g.Close(); err == nil {
		t.Error("Close says nothing of the dead watchdog")
	}
	_ = os.RemoveAll(g.Dir())
}
