package hosts

import (
	"bufio"
	"context"
	"fmt"
	"math/rand/v2"
	"os/exec"
	"regexp"
	"strings"
	"syscall"
	"time"

	"github.com/kelpiehq/kelpie/internal/store/nodestore"
)

// interrupts kills an installation, an upgrade and a restore at each of their steps.
func (t *three) interrupts(ctx context.Context) {
	t.killAtEachStep(ctx, "apply --plain --package "+t.previous, 15)
	t.startLoad(ctx)
	t.park(ctx, 100)
	t.whole(ctx)
	began := time.Now()
	t.killAtEachStep(ctx, "apply --package "+t.current, 12)
	for _, n := range must(nodestore.Of(t.client).Nodes(ctx)) {
		t.holds(n.Name+" is upgraded, and takes jobs", n.Version == "9.0.1" && !n.Draining, n.Version)
	}
	t.secondOperator(ctx)

	t.whole(ctx)
	t.none("jobs that all this made run twice", t.calls.repeated(began))
	t.nothingLost(ctx)

	t.operate(ctx, "kelpie machines backup kelpie.rdb")
	t.park(ctx, 50)
	t.killAtEachStep(ctx, "restore --yes kelpie.rdb", 18)
	t.eachHasParked(ctx, "100")
	t.operate(ctx, "kelpie machines restore --resume")
	t.stopLoad = inBackground(ctx, t.load.run)
	t.whole(ctx)
}

var stepLine = regexp.MustCompile(`^vm\d {14}[a-z]`)

func isStep(line string) bool {
	return stepLine.MatchString(line) && !strings.Contains(line, "interrupted command") && !strings.Contains(line, "still waiting")
}

// seenSteps has the lines of the steps in which a command was interrupted.
type seenSteps map[string]bool

// enterNew reports whether a line begins a new step. If so, it waits for a random time, but only until the
// next step begins. Otherwise a fast machine would pass several steps without an interruption.
func (seen seenSteps) enterNew(line string, later <-chan string) bool {
	if !isStep(line) || seen[line] {
		return false
	}
	seen[line] = true
	due := time.After(rand.N(600 * time.Millisecond))
	for {
		select {
		case <-due:
			return true
		case next, ok := <-later:
			if !ok || isStep(next) {
				return true
			}
		}
	}
}

// killAtEachStep repeats a command until it ends. Each time it is killed within the first step that it has not shown before.
// All hosts that run also lose their power within the first step that matches each of cuts.
func (t *three) killAtEachStep(ctx context.Context, args string, least int, cuts ...string) {
	seen, began := seenSteps{}, time.Now()
	for kills := 0; ; kills++ {
		isCut := false
		ended := t.runUntil(ctx, args, func(line string, later <-chan string) bool {
			isNew := seen.enterNew(line, later)
			if isCut = isNew && len(cuts) > 0 && regexp.MustCompile(cuts[0]).MatchString(line); isCut {
				powerOff(ctx, t.nodes...)
			}
			return isNew
		})
		if isCut {
			cuts = cuts[1:]
			powerOn(ctx, t.nodes...)
			continue
		}
		if ended {
			what, _, _ := strings.Cut(args, " /")
			t.add("kills of "+what+", in "+round(time.Since(began)), fmt.Sprint(kills), fmt.Sprint("at least ", least), kills >= least && len(cuts) == 0)
			return
		}
	}
}

// isLastFunc reports whether a command is to be interrupted now. It may read the later lines before it says so.
type isLastFunc func(line string, later <-chan string) bool

// runUntil runs a command of "kelpie machines", and kills it after a line for which isLast holds. Half of
// the time its ssh goes on alone. It reports whether the command has succeeded, and fails if it fails.
func (t *three) runUntil(ctx context.Context, args string, isLast isLastFunc) (ended bool) {
	return t.signalAfter(ctx, args, syscall.SIGKILL, isLast)
}

func (t *three) signalAfter(ctx context.Context, args string, signal syscall.Signal, isLast isLastFunc) (ended bool) {
	// If the test runs under nohup, the command would inherit that SIGHUP is ignored.
	cmd := exec.CommandContext(ctx, "sh", t.shell("exec env --default-signal=HUP kelpie machines "+args)...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	progress := must(cmd.StderrPipe())
	check(cmd.Start())
	lines, done := make(chan string), make(chan struct{})
	defer close(done)
	go func() {
		defer close(lines)
		for scanner := bufio.NewScanner(progress); scanner.Scan(); {
			select {
			case lines <- scanner.Text():
			case <-done:
			}
		}
	}()
	var said []string
	for line := range lines {
		said = append(said, line)
		if isLast(line, lines) {
			_ = syscall.Kill(cmd.Process.Pid*(1-2*rand.IntN(2)), signal) // it may have ended
			return cmd.Wait() == nil
		}
	}
	if err := cmd.Wait(); err != nil {
		check(fmt.Errorf("kelpie machines %s: %w:\n%s", args, err, strings.Join(said, "\n")))
	}
	return true
}

// secondOperator tries commands while a restart runs, and while the reserve is not whole.
func (t *three) secondOperator(ctx context.Context) {
	t.runUntil(ctx, "restart", func(line string, _ <-chan string) bool {
		isDraining := strings.Contains(line, "let the jobs")
		if isDraining {
			t.refuses(ctx, "a second operator", "kelpie machines apply", `another operator is at work: root runs "kelpie machines restart"`)
		}
		return isDraining
	})
	hosts := t.whole(ctx)
	hosts[1].sh(ctx, "systemctl stop kelpie-redis")
	pid := hosts[2].property(ctx, "kelpie-redis", "MainPID")
	t.refuses(ctx, "a restart of a machine that the others need", "kelpie machines restart "+hosts[2].name, "the reserve is not whole")
	t.holds("its Redis runs on", hosts[2].property(ctx, "kelpie-redis", "MainPID") == pid, "")
	t.operate(ctx, "kelpie machines restart "+hosts[1].name)
	t.whole(ctx)
}
