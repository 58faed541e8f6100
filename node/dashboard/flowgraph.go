package dashboard

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/kelpiehq/kelpie/internal/features/flows"
)

// The page of a flow draws its steps as boxes, with arrows from each step to the steps that wait for it. The server
// computes this layout, and flow.html prints it as SVG.
//
// Each step goes into the column after the last step that it waits for. The columns are filled from left to right.
// A line that skips a column gets a slot of its own in that column, so that it never crosses a box. If six or more
// lines leave or reach one box, that box is a hub, and its lines share one vertical trunk.

// The sizes of a flow's graph, in pixels. flow.html places the texts of a box.
const (
	boxWidth    = 184
	boxHeight   = 48
	batchHeight = 74 // the height of a box that shows counts and a progress bar
	columnGap   = 52
	rowGap      = 18
	graphMargin = 20
	lineOffset  = boxHeight / 2 // the distance from the top of a box to its lines
	labelLength = 20            // the most characters of a step's name
)

// graph is the picture of a flow. Its layout depends only on the definitions of the steps, so
// nothing moves while the flow runs.
type graph struct {
	Width, Height int
	Boxes         []*stepBox // in the order of the steps
	Lines, Dashed string     // SVG paths: solid for after, dashed for adds_to
	Arrows        string
}

// IsLarge reports whether the graph is so large that a screen shows only a small part of it.
func (g graph) IsLarge() bool { return g.Width > 2000 || g.Height > 1000 }

type stepBox struct {
	flows.StepInfo
	X, Y, Height int
	column, last int // "last" is the column of the last step that waits for this step
	followers    int // how many steps wait for it
	exit         int // the y at which its line leaves the column that was placed last

	Edges string // SVG path: the lines to it and from it
	trail string // the part of its line that passes through the columns placed so far
}

// Label returns the step's name, with its middle left out if it is long.
func (b *stepBox) Label() string {
	if len(b.Name) <= labelLength { // names are ASCII
		return b.Name
	}
	return b.Name[:labelLength/2] + "…" + b.Name[len(b.Name)-labelLength/2+1:]
}

// HasCounts reports whether the step can have several jobs.
func (b *stepBox) HasCounts() bool { return b.Batch || slices.Contains(b.AddsTo, b.Name) }

// Percent returns the share of n jobs in the step's progress bar. It is at least 3 for any n above 0, so that a
// single job stays visible.
func (b *stepBox) Percent(n int) int {
	if n <= 0 {
		return 0
	}
	return max(100*n/max(b.Jobs, n), 3)
}

// slot is a place in a column: for a box, or for the line of an earlier box that passes through.
type slot struct {
	box       *stepBox
	passes    bool
	top, mean int // the smallest and the average y of the lines that arrive
}

// graphOf lays out the steps of a flow. Each step must come after the steps that it waits for.
func graphOf(steps []flows.StepInfo) (g graph) {
	byName, columns := map[string]*stepBox{}, 0
	for _, s := range steps {
		b := &stepBox{StepInfo: s, Height: boxHeight}
		if b.HasCounts() {
			b.Height = batchHeight
		}
		for _, name := range s.After {
			b.column = max(b.column, byName[name].column+1)
		}
		for _, name := range s.After {
			byName[name].last = max(byName[name].last, b.column)
			byName[name].followers++
		}
		byName[s.Name], g.Boxes, columns = b, append(g.Boxes, b), max(columns, b.column+1)
	}
	var d drawing
	for column := range columns {
		x, slots := graphMargin+column*(boxWidth+columnGap), slotsOf(g.Boxes, byName, column)
		d.hubs = nil
		exits, free := make([]int, len(slots)), graphMargin
		for i, s := range slots {
			if s.passes {
				exits[i] = max(s.top, free)
				free = exits[i] + rowGap
				d.pass(s.box, x, exits[i])
				continue
			}
			s.box.X, s.box.Y = x, max(s.top-lineOffset, free)
			exits[i], free = s.box.Y+lineOffset, s.box.Y+s.box.Height+rowGap
			d.connect(s.box, byName)
		}
		for i, s := range slots {
			s.box.exit = exits[i]
		}
		g.Width, g.Height = x+boxWidth+graphMargin, max(g.Height, free-rowGap+graphMargin)
	}
	g.Lines, g.Dashed, g.Arrows = d.lines.String(), d.dashed.String(), d.arrows.String()
	return g
}

// slotsOf returns the slots of a column from top to bottom, in an order with few crossings.
func slotsOf(boxes []*stepBox, byName map[string]*stepBox, column int) (slots []slot) {
	for _, b := range boxes {
		if b.column != column {
			continue
		}
		s := slot{box: b}
		for _, name := range b.After {
			y := byName[name].exit
			s.top, s.mean = min(cmp.Or(s.top, y), y), s.mean+y
		}
		s.mean /= max(len(b.After), 1)
		slots = append(slots, s)
	}
	for _, b := range boxes {
		if b.column < column && column < b.last {
			slots = append(slots, slot{b, true, b.exit, b.exit})
		}
	}
	slices.SortStableFunc(slots, func(a, b slot) int { return a.mean - b.mean })
	return slots
}

// drawing collects the paths of a graph.
type drawing struct {
	lines, dashed, arrows strings.Builder
	hubs                  []*stepBox // the hubs whose trunks are in the gap before the current column
}

const (
	arrowLength = 7
	edgeBytes   = 4 << 10 // once Edges is this long, it gets only the last part of further long lines
	hubLines    = 6       // with this many lines a box is a hub; as curves they would fill the gap
)

// curve draws a line across the gap before the column at x, from the height from to the height to.
func curve(path *strings.Builder, x, from, to int) {
	const width = columnGap - arrowLength
	fmt.Fprintf(path, "M%d %dc%d 0 %d %d %d %d", x-columnGap, from, width/2, width/2, to-from, width, to-from)
}

// branch is like curve, but leads the line along the vertical trunk of a hub.
func (d *drawing) branch(path *strings.Builder, hub *stepBox, x, from, to int) {
	if !slices.Contains(d.hubs, hub) {
		d.hubs = append(d.hubs, hub)
	}
	trunk, r := x-columnGap+[]int{22, 30, 14, 38}[slices.Index(d.hubs, hub)%4], 6*cmp.Compare(to, from)
	fmt.Fprintf(path, "M%d %dH%dq6 0 6 %dV%dq0 %d 6 %dH%d", x-columnGap, from, trunk-6, r, to-r, r, r, x-arrowLength)
}

// pass leads the line of a box through the column at x, so that it crosses no box.
func (d *drawing) pass(b *stepBox, x, to int) {
	start := d.lines.Len()
	curve(&d.lines, x, b.exit, to)
	fmt.Fprintf(&d.lines, "H%d", x+boxWidth)
	part := d.lines.String()[start:]
	b.trail, b.Edges = b.trail+part, b.Edges+part
}

// connect draws the lines that end at a box.
func (d *drawing) connect(b *stepBox, byName map[string]*stepBox) {
	for _, name := range b.After {
		path, from := &d.lines, byName[name]
		if slices.Contains(from.AddsTo, b.Name) {
			path = &d.dashed
		}
		start := path.Len()
		switch {
		case from.followers >= hubLines:
			d.branch(path, from, b.X, from.exit, b.Y+lineOffset)
		case len(b.After) >= hubLines:
			d.branch(path, b, b.X, from.exit, b.Y+lineOffset)
		default:
			curve(path, b.X, from.exit, b.Y+lineOffset)
		}
		part := path.String()[start:]
		if from.Edges, b.Edges = from.Edges+part, b.Edges+part; len(b.Edges) < edgeBytes {
			b.Edges += from.trail
		}
	}
	if len(b.After) > 0 {
		fmt.Fprintf(&d.arrows, "M%d %dl-%d-4v8z", b.X, b.Y+lineOffset, arrowLength)
	}
	if slices.Contains(b.AddsTo, b.Name) {
		fmt.Fprintf(&d.dashed, "M%d %dc0-16-36-18-36-%d", b.X+boxWidth-20, b.Y, arrowLength)
		fmt.Fprintf(&d.arrows, "M%d %dl-4-%dh8z", b.X+boxWidth-56, b.Y, arrowLength)
	}
}
