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
)

// interrupts kills an installation, an upgrade and a restore at each of their steps.
func (t *three) interrupts(ctx context.Context) {
	t.killAtEachStep(ctx, "apply --plain --package "+t.previous, 15)
	t.startLoad(ctx)
	t.park(ctx, 100)
	t.whole(ctx)
	began := time.Now()
	t.killAtEachStep(ctx, "apply --package "+t.current, 12)
	for _, n := range must(t.client.Nodes(ctx)) {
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

// killAtEachStep repeats a command until it ends. Each time it is killed within the first step that it has not shown before.
// All hosts that run also lose their power within the first step that matches each of cuts.
func (t *three) killAtEachStep(ctx context.Context, args string, least int, cuts ...string) {
	seen, began := map[string]bool{}, time.Now()
	for kills := 0; ; kills++ {
		isCut := false
		ended := t.runUntil(ctx, args, func(line string) bool {
			isNew := isStep(line) && !seen[line]
			seen[line] = true
			if isNew {
				pause(ctx, rand.N(600*time.Millisecond))
			}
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

// runUntil runs a command of "kelpie machines", and kills it after a line for which isLast holds. Half of
// the time its ssh goes on alone. It reports whether the command has succeeded, and fails if it fails.
func (t *three) runUntil(ctx context.Context, args string, isLast func(line string) bool) (ended bool) {
	return t.signalAfter(ctx, args, syscall.SIGKILL, isLast)
}

func (t *three) signalAfter(ctx context.Context, args string, signal syscall.Signal, isLast func(line string) bool) (ended bool) {
	cmd := exec.CommandContext(ctx, "sh", t.shell("exec kelpie machines "+args)...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	progress := must(cmd.StderrPipe())
	check(cmd.Start())
	var said []string
	for lines := bufio.NewScanner(progress); lines.Scan(); {
		said = append(said, lines.Text())
		if isLast(lines.Text()) {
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
	t.runUntil(ctx, "restart", func(line string) bool {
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
