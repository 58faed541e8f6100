package selftest

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"text/tabwriter"
	"time"
)

const (
	within   = time.Minute      // a run must find its bug in this time
	patience = 15 * time.Minute // a run may take this long; the longest is cron-outages
	farewell = 20 * time.Second // for it to end its processes
)

// trial is one run: of a bug, or of a good build with the same plan.
type trial struct {
	bug      Bug // no name: the sound build
	scenario string
	seed     uint64
	skew     bool // its build has a clock that can be off

	took    time.Duration // of the run, without the build
	verdict string
	by      []string // invariants that were violated
	why     string   // the first reason of the verdict
	err     error
}

func (t *trial) name() string {
	if t.sound() {
		return "sound-" + t.scenario
	}
	return t.bug.Name
}

func (t *trial) sound() bool { return t.bug.Name == "" }

// run runs a build with the judge of a good one, and keeps its report in dir.
func (t *trial) run(ctx context.Context, clean, binary, dir string) {
	limited, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	args := []string{"chaos", "run", "--scenario", t.scenario, "--kelpie", binary,
		"--seed", strconv.FormatUint(t.seed, 10), "--report", filepath.Join(dir, "report-"+t.name()), "--json"}
	if t.skew {
		args = append(args, "--skewed", binary)
	}
	var said, grumble bytes.Buffer
	cmd := exec.CommandContext(limited, clean, args...)
	cmd.Cancel = func() error { return cmd.Process.Signal(os.Interrupt) } // it ends its own processes
	cmd.WaitDelay = farewell
	if t.onRedis8() {
		var folder string
		if folder, t.err = redis8(); t.err != nil {
			return
		}
		cmd.Env = append(os.Environ(), "PATH="+folder+":"+os.Getenv("PATH"))
	}
	cmd.Stdout, cmd.Stderr = &said, &grumble
	begun := time.Now()
	err := cmd.Run()
	t.took = time.Since(begun)
	switch fault := t.read(said.Bytes()); {
	case limited.Err() != nil:
		t.err = fmt.Errorf("the run did not end: %w", limited.Err())
	case fault != nil:
		t.err = fmt.Errorf("no verdict: %w: %s", errors.Join(err, fault), last(grumble.String()))
	}
}

// read reads the verdict from report.json.
func (t *trial) read(report []byte) error {
	var r struct {
		Verdict    string   `json:"verdict"`
		Why        []string `json:"why"`
		Invariants []struct {
			Name    string `json:"name"`
			Verdict string `json:"verdict"`
		} `json:"invariants"`
	}
	if err := json.Unmarshal(report, &r); err != nil {
		return err
	}
	if r.Verdict == "" {
		return errors.New("the report has no verdict")
	}
	t.verdict = r.Verdict
	if len(r.Why) > 0 {
		t.why = r.Why[0]
	}
	for _, i := range r.Invariants {
		if i.Verdict == "FAIL" {
			t.by = append(t.by, i.Name)
		}
	}
	return nil
}

// mistake returns what is wrong with the outcome, or "".
func (t *trial) mistake() string {
	named := slices.ContainsFunc(t.by, func(i string) bool { return slices.Contains(t.bug.Invariants, i) })
	switch {
	case t.err != nil:
		return t.err.Error()
	case t.sound() && t.verdict != "PASS":
		return "a sound build must PASS: " + t.why
	case t.sound():
		return ""
	case t.verdict != "FAIL":
		return strings.TrimSuffix("the bug was missed: "+t.why, ": ")
	case !named:
		return "found, but not by " + strings.Join(t.bug.Invariants, " or ")
	case t.took > within && !t.waitsForRealTime():
		return fmt.Sprintf("found too late, after more than %v", within)
	}
	return ""
}

// waitsForRealTime reports whether the scenario cannot end within a minute. On three machines each fault waits for
// an election, a crontab has only one tick a minute, and a standstill is a problem only after minutes.
func (t *trial) waitsForRealTime() bool {
	return t.onMachines() || t.scenario == cronScenario || t.scenario == standstillScenario
}

// last returns the last lines of a text.
func last(text string) string {
	lines := strings.Split(strings.TrimSpace(text), "\n")
	return strings.Join(lines[max(0, len(lines)-3):], " / ")
}

// reporter prints lines as trials begin and end.
type reporter struct {
	out io.Writer
	of  int

	mu   sync.Mutex
	done int
}

func (t *reporter) begins(x *trial) {
	t.mu.Lock()
	defer t.mu.Unlock()
	fmt.Fprintf(t.out, "         %s: %s\n", x.name(), x.aim())
}

func (t *reporter) ended(x *trial) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.done++
	line := fmt.Sprintf("%3d/%-3d  %s: %s after %.0f s", t.done, t.of, x.name(), x.outcome(), x.took.Seconds())
	if fault := x.mistake(); fault != "" {
		line += ": WRONG: " + fault
	}
	fmt.Fprintln(t.out, line)
}

// aim says what a trial must show.
func (t *trial) aim() string {
	if t.sound() {
		return "all protections are there, scenario " + t.scenario
	}
	return t.bug.Says + ", scenario " + t.scenario
}

// outcome is the verdict with the violated invariants.
func (t *trial) outcome() string {
	switch {
	case t.verdict == "":
		return "no verdict"
	case len(t.by) == 0:
		return t.verdict
	}
	return t.verdict + " by " + strings.Join(t.by, ", ")
}

// table prints the outcome of all trials, and reports whether each is right.
func table(out io.Writer, trials []*trial) bool {
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "\n\tprotection that is missing\tscenario\tverdict\tviolated\ttook")
	wrong := 0
	for _, t := range trials {
		mark, name := "ok", t.bug.Name
		if t.mistake() != "" {
			mark = "WRONG"
			wrong++
		}
		if t.sound() {
			name = "(none)"
		}
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%s\t%.0f s\n", mark, name, t.scenario, cmp.Or(t.verdict, "-"), cmp.Or(strings.Join(t.by, ", "), "-"), t.took.Seconds())
	}
	_ = w.Flush() // nothing can be reported without the output
	fmt.Fprintln(out)
	for _, t := range trials {
		if fault := t.mistake(); fault != "" {
			fmt.Fprintf(out, "WRONG  %s: %s\n", t.name(), fault)
		}
	}
	if wrong == 0 {
		fmt.Fprintf(out, "All %d runs came out as they must.\n", len(trials))
	} else {
		fmt.Fprintf(out, "%d of %d runs did not come out as they must.\n", wrong, len(trials))
	}
	return wrong == 0
}
