package labs

import (
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/schollz/progressbar/v3"
	"golang.org/x/term"

	"github.com/kelpiehq/kelpie/chaos"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/cli"
	"github.com/kelpiehq/kelpie/internal/lab/measure"
)

// A bench or a chaos run takes minutes, and its user should see that it advances. The two types here show that on
// stderr, which leaves stdout to the report. In a terminal they redraw a single line. Elsewhere, such as in the log
// of a CI job, they print an occasional plain line.

// benchProgress shows the progress of a bench: as a bar in a terminal, and otherwise as one line for each measure.
// Its methods must not be called concurrently.
type benchProgress struct {
	w       io.Writer
	begun   time.Time
	bar     cli.ProgressBar
	measure string // the last one that was printed
}

const barSteps = 1000

func newBenchProgress(w io.Writer) *benchProgress {
	s := &benchProgress{w: w, begun: time.Now()}
	if cli.CanDraw(w) {
		// The bar shows no remaining time, because a run of one measure takes a second and a run of another takes
		// ten.
		s.bar = cli.NewProgressBar(w, "", barSteps, progressbar.OptionSetPredictTime(false))
	}
	return s
}

// tell prints a sentence.
func (s *benchProgress) tell(text string) {
	s.bar.Clear()
	printTimed(s.w, s.begun, text)
}

func printTimed(w io.Writer, begun time.Time, text string) {
	fmt.Fprintf(w, "%5.1fs  %s\n", time.Since(begun).Seconds(), cli.OneLine(text))
}

func (s *benchProgress) show(p measure.Progress) {
	if s.bar.Shown() {
		s.bar.Describe(fmt.Sprintf("%-44s", benchLine(p))) // padded, so that the bar stays in place
		s.bar.Set(int64(p.Overall * barSteps))
	} else if p.Measure != s.measure {
		s.measure = p.Measure
		s.tell("measures " + p.Measure)
	}
}

// benchLine describes the state of a bench in one line.
func benchLine(p measure.Progress) string {
	line := p.Measure + ", warms up"
	if p.Run > 0 {
		line = fmt.Sprintf("%s, run %d/%d", p.Measure, p.Run, p.Runs)
	}
	if p.Step != "" {
		line += ", " + p.Step
	}
	if p.Total > 0 {
		line += " " + cli.FormatCount(int64(min(p.Done, p.Total))) + "/" + cli.FormatCount(int64(p.Total))
	}
	return cli.OneLine(line)
}

// chaosProgress shows the progress of a chaos run. It prints each event as a line. In a terminal it also keeps a
// status line below them, which it redraws. Its methods must not be called concurrently.
type chaosProgress struct {
	w       io.Writer
	begun   time.Time
	columns func() int // returns the terminal's width; nil without a terminal
	drawn   bool       // a status line is on the screen
	printed time.Time  // last time that the state was printed as a line
}

func newChaosProgress(w io.Writer) *chaosProgress {
	s := &chaosProgress{w: w, begun: time.Now()}
	if f, ok := w.(*os.File); ok && cli.CanDraw(w) {
		s.columns = func() int {
			columns, _, err := term.GetSize(int(f.Fd()))
			if err != nil || columns < 20 {
				return 80
			}
			return columns
		}
	}
	return s
}

// tell prints a sentence.
func (s *chaosProgress) tell(text string) {
	s.clear()
	printTimed(s.w, s.begun, text)
}

// show draws the state, or prints it every 10 s if there is no terminal.
func (s *chaosProgress) show(p chaos.Progress) {
	line := chaosLine(p)
	if s.columns == nil {
		if time.Since(s.printed) >= 10*time.Second {
			s.printed = time.Now()
			s.tell(line)
		}
		return
	}
	if room := []rune(line); len(room) >= s.columns() {
		line = string(room[:s.columns()-1])
	}
	fmt.Fprint(s.w, "\r"+line+"\x1b[K")
	s.drawn = true
}

func (s *chaosProgress) clear() {
	if s.drawn {
		fmt.Fprint(s.w, "\r\x1b[K")
		s.drawn = false
	}
}

// chaosLine describes the state of a chaos run in one line.
func chaosLine(p chaos.Progress) string {
	parts := []string{fmt.Sprintf("%s seed %d", p.Scenario, p.Seed), p.Step}
	if p.Elapsed > 0 {
		parts = append(parts, fmt.Sprintf("%.0f/%.0f s", p.Elapsed.Seconds(), p.Duration.Seconds()))
	}
	parts = append(parts, fmt.Sprintf("faults %d/%d", p.Struck, p.Planned))
	if len(p.Now) > 0 {
		parts = append(parts, "now "+strings.Join(p.Now, " "))
	}
	parts = append(parts, fmt.Sprintf("%d accepted, %d ended, %d active", p.Accepted, p.Ended, p.Active))
	if p.Sweeper != "" {
		parts = append(parts, "sweeper "+p.Sweeper)
	}
	return cli.OneLine(strings.Join(parts, " · "))
}
