package dashboard

import (
	"fmt"
	"html/template"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/internal/ops/overview"
	"github.com/kelpiehq/kelpie/internal/ops/view"
	"github.com/kelpiehq/kelpie/internal/store/historystore"
)

// The overview and the page of each queue show a chart of the last hour, day or week. The server draws it as SVG,
// so it needs no script. Completed jobs are bars above the axis, and failed attempts are bars below it. Failures
// are usually few, so their bars are enlarged up to 8 times, and the caption says by how much.

// The width of a chart, and the greatest heights of its bars above and below the axis, in SVG units.
const chartWidth, chartAbove, chartBelow = 720.0, 122.0, 46.0

// historyView is the card with the history of a queue, or of all queues.
type historyView struct {
	Range           string // hour, day or week
	Counting, Empty bool
	Queue           *overview.Queue
	Sum             historystore.Counts
	Failed          string
	Wait, WaitShare string // see waitText
	Caption         string
	Drawing         template.HTML
	Ticks           []string
	Scale           []scaleMark
	Height          int       // the height of the drawing, in SVG units
	StuckAt         time.Time // when the history ended, if no sweeper has extended it for 5 minutes
}

func (r *request) history(q *overview.Queue) historyView {
	h := q.History
	v := historyView{Range: r.value("range"), Queue: q}
	v.Wait, v.WaitShare = waitText(h.Waited(len(h.Waits)))
	series, step, layout := h.Hour, "minute", "15:04"
	switch v.Range {
	case "day":
		series, step, layout = h.Day, "15 minutes", "Mon 15:04"
	case "week":
		series, step, layout = h.Week, "hour", "Mon 15:04"
	default:
		v.Range = "hour"
	}
	if r.snapshot().At.Sub(h.Until)+q.Ahead > 5*time.Minute {
		v.StuckAt = h.Until
	}
	v.Sum, v.Counting = series.Sum(), series.Slots == nil && r.snapshot().Counting.History
	if v.Failed, v.Empty = percent(failedShare(v.Sum)), v.Sum == (historystore.Counts{}); v.Empty {
		return v
	}
	v.draw(series, step, r.zone)
	for i := range 5 {
		v.Ticks = append(v.Ticks, series.At(i*len(series.Slots)/4).In(r.zone.Location).Format(layout))
	}
	return v
}

// waitText says how long jobs have waited for their start, and for what share of the jobs that is true. Normally it
// names the bound below which 95 % of the waits lie, such as "< 10 ms" and "95 %". The last bucket has no upper
// bound. If the 95 % reach into that bucket, it returns the bucket's lower bound and the share of the jobs in it.
func waitText(waits historystore.Waits) (wait, share string) {
	bound, last := waits.Quantile(0.95), len(waits)-1
	if bound == 0 {
		return "", ""
	}
	if bound != historystore.WaitBounds[last] {
		return "< " + duration(bound), "95 %"
	}
	var all int64
	for _, n := range waits {
		all += n
	}
	return "> " + duration(historystore.WaitBounds[last-1]), percent(float64(waits[last]) / float64(all))
}

func failedShare(c historystore.Counts) float64 {
	return float64(c.Failed) / float64(max(c.Failed+c.Completed, 1))
}

func percent(share float64) string {
	if share > 0 && share < 0.001 {
		return "< 0.1 %"
	}
	if share < 1 && share > 0.999 {
		return "> 99.9 %"
	}
	return strings.TrimSuffix(fmt.Sprintf("%.1f", 100*share), ".0") + " %"
}

// draw sets the drawing, its scale and its caption. The drawing needs no escaping, because it contains only numbers
// and times.
func (v *historyView) draw(s historystore.Series, step string, z zone) {
	var most, mostFailed int64
	for _, c := range s.Slots {
		most, mostFailed = max(most, c.Completed, c.Enqueued), max(mostFailed, c.Failed)
	}
	down := chartBelow / float64(max(mostFailed, 1))
	up := chartAbove / float64(max(most, 1))
	if mostFailed > 0 {
		up = min(up, down)
	}
	zoom, width := min(math.Floor(down/up), 8), chartWidth/float64(len(s.Slots))
	var b, line []byte
	for i, c := range s.Slots {
		x := float64(i) * width
		b = fmt.Appendf(b, `<g data-t="%s: %s enqueued, %s completed, %s failed, %s dead"><rect class="hit" x="%.1f" width="%.1f" height="176"/>`,
			z.clock(s.At(i)), number(c.Enqueued), number(c.Completed), number(c.Failed), number(c.Dead), x, width)
		const bar = `<rect class="%s" x="%.1f" y="%.1f" width="%.1f" height="%.1f" rx="1.2"/>`
		if h := max(float64(c.Completed)*up, 1); c.Completed > 0 {
			b = fmt.Appendf(b, bar, "ok", x+width/8, 126-h, width*0.75, h)
		}
		if c.Failed > 0 {
			b = fmt.Appendf(b, bar, "no", x+width/8, 130.0, width*0.75, max(float64(c.Failed)*up*zoom, 1))
		}
		b, line = append(b, "</g>"...), fmt.Appendf(line, " %.1f %.1f", x+width/2, 126-float64(c.Enqueued)*up)
	}
	v.Drawing = template.HTML(fmt.Appendf(b, `<path class="came" d="M%s"/>`, line))
	v.setScale(up, up*zoom, mostFailed)
	v.Caption = "Jobs per " + step + ". The dashed line shows enqueued jobs."
	if mostFailed > 0 && zoom > 1 {
		v.Caption += fmt.Sprintf(" Bars below the axis show failed attempts, enlarged %.0f times.", zoom)
	} else if mostFailed > 0 {
		v.Caption += " Bars below the axis show failed attempts."
	}
}

// scaleMark is a number on the vertical axis, with its line.
type scaleMark struct {
	Text       string
	Y, Percent float64 // its position in SVG units, and as a percentage of the height
}

// setScale puts round numbers on the vertical axis. up and down are the heights of one job above and below the
// horizontal axis.
func (v *historyView) setScale(up, down float64, mostFailed int64) {
	const room = 16 // the height that a number needs
	v.Height = 130
	if mostFailed > 0 {
		v.Height = 176
	}
	mark := func(n int64, y float64) {
		v.Scale = append(v.Scale, scaleMark{shortNumber(n), y, 100 * y / float64(v.Height)})
	}
	mark(0, 128)
	top := int64(math.Round(chartAbove / up))
	step := roundBelow(top / 2)
	for n := step; n <= top; n += step {
		mark(n, 126-float64(n)*up)
	}
	if n := roundBelow(int64(math.Round(chartBelow / down))); mostFailed > 0 && float64(n)*down >= room {
		mark(n, 130+float64(n)*down)
	}
}

// roundBelow returns the largest of 1, 2, 5, 10, 20, 50 and so on that is at most n, or 1.
func roundBelow(n int64) int64 {
	power := int64(1)
	for power*10 <= n {
		power *= 10
	}
	switch {
	case 5*power <= n:
		return 5 * power
	case 2*power <= n:
		return 2 * power
	}
	return power
}

// shortNumber formats a round number for an axis: 1,500, 20k, 1.5M.
func shortNumber(n int64) string {
	switch {
	case n >= 1e6:
		return fmt.Sprintf("%gM", float64(n)/1e6)
	case n >= 1e4:
		return fmt.Sprintf("%gk", float64(n)/1e3)
	}
	return number(n)
}

// sparkline returns the SVG path of a small line chart of the completed jobs, in a box of 120 by 26.
func sparkline(s historystore.Series) string {
	points := view.Map(slices.Collect(slices.Chunk(s.Slots, 2)), func(two []historystore.Counts) int64 { return historystore.Series{Slots: two}.Sum().Completed })
	if len(points) < 2 || slices.Max(points) == 0 {
		return "M0 24H120"
	}
	path, most := []byte("M"), slices.Max(points)
	for i, n := range points {
		path = fmt.Appendf(path, " %d %d", i*120/(len(points)-1), 24-20*n/most)
	}
	return string(path)
}
