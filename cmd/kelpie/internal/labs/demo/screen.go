package demo

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobdata"
)

// While the demo runs in a terminal, the user watches a screen that is redrawn five times a second. It shows the
// nodes, the sweeper, the counts of jobs and the latest events, such as a kill. Without a terminal, the same events
// are printed as plain lines (see eventLog).

// snapshot is what the screen shows at one moment.
type snapshot struct {
	elapsed  time.Duration
	store    string
	address  string // the HOST:PORT of the dashboard
	state    clusterState
	changes  int
	gone     []string // names of killed nodes
	accepted int
	tally    tally
	events   []string
}

// These give the size of the screen if the terminal does not report its size. A larger terminal shows more events.
const screenRows, screenColumns = 24, 80

// draw returns the lines of one frame. It leaves the last row and the last column of the terminal empty, so that
// the terminal never scrolls or wraps.
func (s snapshot) draw(rows, columns int) []string {
	q := s.state.queue
	lines := []string{
		fmt.Sprintf("kelpie demo   %s   %.0f s of less than 60   Ctrl-C ends it", s.store, s.elapsed.Seconds()),
		"",
		fmt.Sprintf("  %-8s %-9s %8s %8s   %s", "node", "", "active", "beat", "members that it sees"),
	}
	if s.address != "" {
		lines = slices.Insert(lines, 0, "Dashboard: http://"+s.address+"/")
	}
	lines = append(lines, s.members()...)
	lines = append(lines, "", s.sweeperLine(), "",
		fmt.Sprintf("  waiting %-6d delayed %-6d active %-6d dead %-6d", q.Waiting, q.Delayed, q.Active, q.Dead),
		fmt.Sprintf("  accepted %-5d delivered %-5d refused %-5d answered with an error %d", s.accepted, s.tally.taken, s.tally.refused, s.tally.faults),
		"  "+bar(s.tally.done, s.accepted, 50), "")
	room := max(0, rows-1-len(lines))
	events := s.events[max(0, len(s.events)-room):]
	for _, e := range events {
		lines = append(lines, "  "+e)
	}
	lines = lines[:min(len(lines), max(1, rows-1))]
	for i, line := range lines {
		lines[i] = strings.TrimRight(fmt.Sprintf("%.*s", max(0, columns-1), line), " ")
	}
	return lines
}

// members returns a line for each node, dead or alive.
func (s snapshot) members() []string {
	var lines []string
	for _, n := range s.state.nodes {
		if slices.Contains(s.gone, n.Name) {
			continue // the node was killed, but Redis still lists it
		}
		role := ""
		if n.Sweeper {
			role = "sweeper"
		}
		lines = append(lines, fmt.Sprintf("  %-8s %-9s %8d %6.1f s   %s", n.Name, role, n.Active, n.HeartbeatAge.Seconds(), names(n.Members)))
	}
	for _, name := range s.gone {
		lines = append(lines, fmt.Sprintf("  %-8s %-9s", name, "killed"))
	}
	return lines
}

// names returns the sorted node names of gossip members, without the suffixes of their sessions.
func names(members []string) string {
	short := make([]string, len(members))
	for i, m := range members {
		short[i] = jobdata.NodeName(m)
	}
	slices.Sort(short)
	return strings.Join(short, " ")
}

func (s snapshot) sweeperLine() string {
	n, ok := s.state.sweeper()
	if !ok || slices.Contains(s.gone, n.Name) {
		return "  no sweeper now, " + count(s.changes, "change") + " so far"
	}
	return fmt.Sprintf("  %s sweeps, epoch %d, %s so far", n.Name, n.Epoch, count(s.changes, "change"))
}

// bar draws a progress bar that is width characters wide.
func bar(done, all, width int) string {
	if all == 0 {
		return strings.Repeat(".", width)
	}
	full := width * min(done, all) / all
	return strings.Repeat("#", full) + strings.Repeat(".", width-full) + fmt.Sprintf(" %d %%", 100*min(done, all)/all)
}

// count formats a number with a noun, such as "1 job" or "3 jobs".
func count(n int, thing string) string {
	if n == 1 {
		return "1 " + thing
	}
	return fmt.Sprintf("%d %ss", n, thing)
}

// screen redraws frames in place. It uses only sequences that every terminal knows: up,
// clear to the end of the line, clear below. It changes no mode of the terminal, so
// there is nothing to restore.
type screen struct {
	w     io.Writer
	lines int // the number of lines in the last frame
}

func (s *screen) show(frame []string) {
	var b strings.Builder
	if s.lines > 0 {
		fmt.Fprintf(&b, "\x1b[%dA", s.lines)
	}
	for _, line := range frame {
		b.WriteString("\r" + line + "\x1b[K\n")
	}
	b.WriteString("\x1b[J")
	s.lines = len(frame)
	_, _ = io.WriteString(s.w, b.String()) // the demo ends if this fails
}

// eventLog keeps the latest events for the screen. If there is no screen, it prints each event as a line.
type eventLog struct {
	begun  time.Time
	lines  io.Writer // nil if a screen shows the events
	errors io.Writer

	mu   sync.Mutex
	last []string
}

const keptEvents = 16

// add adds an event with the seconds since the start.
func (j *eventLog) add(format string, args ...any) {
	line := fmt.Sprintf("%5.1f s  ", time.Since(j.begun).Seconds()) + fmt.Sprintf(format, args...)
	j.mu.Lock()
	defer j.mu.Unlock()
	j.last = append(j.last, line)
	j.last = j.last[max(0, len(j.last)-keptEvents):]
	if j.lines != nil {
		fmt.Fprintln(j.lines, line) // the demo ends if this fails
	}
}

// tail returns the last events, the latest one last.
func (j *eventLog) tail() []string {
	j.mu.Lock()
	defer j.mu.Unlock()
	return slices.Clone(j.last)
}

// output is a writer that calls gone when a write fails, so that the demo ends when nobody reads its output any
// more.
type output struct {
	io.Writer
	gone func(error)
}

func (o output) Write(p []byte) (int, error) {
	n, err := o.Writer.Write(p)
	if err != nil {
		o.gone(fmt.Errorf("%w: %w", errOutputGone, err))
	}
	return n, err
}
