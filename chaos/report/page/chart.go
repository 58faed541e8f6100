package page

import (
	"fmt"
	"math"
	"strings"
)

// The result pages of "kelpie chaos" and "kelpie bench" contain no scripts, so their charts are plain SVG, drawn by
// the template page.html. A template cannot do much arithmetic, so the methods here compute the positions for it.
// There are two kinds of charts: a Chart compares things as horizontal bars, and a Timeline shows figures over
// time.

// Chart has one row for each thing that is compared, all on one axis.
type Chart struct {
	Title string
	Text  string   // says what is drawn
	Log   bool     // the axis is logarithmic: a row then has a thin line instead of a bar
	Marks []string // the names of the marks, if each has its own meaning
	Rows  []Row
}

// Row is a bar from zero, with marks on it.
type Row struct {
	Label string
	Value string // the text after the bar
	Bar   float64
	Marks []float64
}

// Positions in a chart, in units of its SVG.
const (
	chartWidth = 960
	plotLeft   = 330
	plotRight  = 840
	rowHeight  = 30
	plotTop    = 8
	axisHeight = 26
)

// plot is a Chart with the range of its axis.
type plot struct {
	Chart
	from, to float64
}

func newPlot(c Chart) plot {
	p := plot{Chart: c}
	least := math.Inf(1)
	for _, r := range c.Rows {
		p.to = max(p.to, r.Bar)
		for _, v := range r.Marks {
			least, p.to = min(least, v), max(p.to, v)
		}
	}
	if c.Log {
		p.from = math.Pow(10, math.Floor(math.Log10(min(max(least, 0.01), 1e9))))
		p.to = max(10*p.from, math.Pow(10, math.Ceil(math.Log10(max(p.to, p.from)))))
	} else if p.to <= 0 {
		p.to = 1
	}
	return p
}

// The sizes of the drawing. Y is the vertical middle of a row.

func (p plot) Width() int        { return chartWidth }
func (p plot) Bottom() int       { return plotTop + len(p.Rows)*rowHeight }
func (p plot) Height() int       { return p.Bottom() + axisHeight }
func (p plot) Y(row int) float64 { return plotTop + (float64(row)+0.5)*rowHeight }

// X returns the horizontal position of a value.
func (p plot) X(v float64) float64 {
	part := (v - p.from) / (p.to - p.from)
	if p.Log {
		part = math.Log(max(v, p.from)/p.from) / math.Log(p.to/p.from)
	}
	return math.Round((plotLeft+min(max(part, 0), 1)*(plotRight-plotLeft))*10) / 10
}

// Start returns the left end of a row's bar or line.
func (p plot) Start(r Row) float64 {
	if p.Log && len(r.Marks) > 0 {
		return p.X(r.Marks[0])
	}
	return p.X(p.from)
}

// Says returns the tooltip of a mark.
func (p plot) Says(i int, v float64) string {
	if i < len(p.Marks) {
		return p.Marks[i] + " " + Decimal(v, 3)
	}
	return Decimal(v, 3)
}

// Ticks returns the values to label on the axis: powers of ten if it is logarithmic, and otherwise two to five
// round numbers.
func (p plot) Ticks() (ticks []float64) {
	if p.Log {
		for v := p.from; v <= p.to*1.001; v *= 10 {
			ticks = append(ticks, v)
		}
		return ticks
	}
	step := roundUp(p.to / 4)
	for i := 0; float64(i)*step <= p.to*1.001; i++ {
		ticks = append(ticks, float64(i)*step)
	}
	return ticks
}

// TickLabel formats a value of the axis.
func (p plot) TickLabel(v float64) string {
	if v >= 1 {
		return Count(int64(math.Round(v)))
	}
	return fmt.Sprintf("%.3g", v)
}

// roundUp returns the next of 1, 2, 5, 10, 20 ... that is not below v.
func roundUp(v float64) float64 {
	power := math.Pow(10, math.Floor(math.Log10(v)))
	for _, n := range []float64{1, 2, 5} {
		if n*power >= v*0.999 {
			return n * power
		}
	}
	return 10 * power
}

// Timeline shows figures over time, one panel each, with bands behind all of them.
type Timeline struct {
	Length int64 // µs
	Bands  []Band
	Panels []Panel
}

// Band is a coloured period behind the panels, such as a fault. Class names its colour in the style sheet, and Says
// is its tooltip.
type Band struct {
	From, To int64
	Class    string
	Says     string
}

// Panel is one figure over time.
type Panel struct {
	Title  string
	Points []Point // in the order of time
}

// Point gives a panel's value from the time At on. Gap means that the value is unknown.
type Point struct {
	At    int64
	Value float64
	Gap   bool
}

const panelHeight = 70

// The sizes of the drawing.

func (t *Timeline) Width() int           { return chartWidth }
func (t *Timeline) Bottom() int          { return len(t.Panels) * panelHeight }
func (t *Timeline) Height() int          { return t.Bottom() + axisHeight }
func (t *Timeline) Top(panel int) int    { return panel * panelHeight }
func (t *Timeline) Base(panel int) int   { return t.Top(panel + 1) }
func (t *Timeline) Seconds() string      { return Decimal(float64(t.Length)/1e6, 0) + " s" }
func (t *Timeline) BandWidth(b Band) int { return max(t.X(b.To)-t.X(b.From), 2) }

// X returns the horizontal position of a time.
func (t *Timeline) X(at int64) int {
	return int(min(max(at, 0), t.Length) * chartWidth / max(t.Length, 1))
}

// Most returns the highest value of a panel.
func (p Panel) Most() float64 {
	most := 0.0
	for _, v := range p.Points {
		most = max(most, v.Value)
	}
	return most
}

// MostLabel formats the highest value.
func (p Panel) MostLabel() string { return Decimal(p.Most(), 1) }

// Path returns the SVG path that draws a panel as a line of steps. Where several points fall into one column of the
// drawing, it keeps the highest, so that the path does not grow with the length of the run.
func (t *Timeline) Path(panel int) string {
	var b strings.Builder
	points := t.Panels[panel].Points
	scale := (panelHeight - 20) / max(t.Panels[panel].Most(), 1)
	pen := "M"
	for i := 0; i < len(points); {
		x, value, gap := t.X(points[i].At), points[i].Value, points[i].Gap
		for i++; i < len(points) && t.X(points[i].At) == x; i++ {
			value, gap = max(value, points[i].Value), gap || points[i].Gap
		}
		if gap {
			pen = "M"
			continue
		}
		end := chartWidth
		if i < len(points) {
			end = t.X(points[i].At)
		}
		fmt.Fprintf(&b, "%s%d %.1fH%d", pen, x, float64(t.Base(panel))-value*scale, end)
		pen = "L"
	}
	return b.String()
}
