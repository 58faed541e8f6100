package dashboard

import (
	"fmt"
	"image"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/kelpiehq/kelpie/internal/features/flows"
)

func TestNothingInAGraphCoversABox(t *testing.T) {
	for seed := range uint64(20) {
		random, steps := rand.New(rand.NewPCG(seed, 0)), make([]flows.StepInfo, 1+seed*seed*199/361)
		for i := range steps {
			steps[i] = flows.StepInfo{Name: fmt.Sprint(i), Batch: random.IntN(4) == 0}
			for _, before := range firstOf(random.Perm(i), random.IntN(4)) {
				steps[i].After = append(steps[i].After, fmt.Sprint(before))
			}
		}
		g, taken := graphOf(steps), []image.Rectangle{}
		for _, part := range strings.Split(g.Lines, "M") {
			var x, y, width, height, end, skip int
			if n, _ := fmt.Sscanf(part, "%d %dc%d 0 %d %d %d %dH%d", &x, &y, &skip, &skip, &skip, &width, &height, &end); n == 8 {
				taken = append(taken, image.Rect(x+width, y+height-1, end, y+height+1))
			}
		}
		left := map[string]int{}
		for _, b := range g.Boxes {
			box := image.Rect(b.X, b.Y, b.X+boxWidth, b.Y+b.Height)
			if covers := where(taken, box.Overlaps); len(covers) > 0 || !box.In(image.Rect(0, 0, g.Width, g.Height)) {
				t.Fatalf("seed %d: step %s at %v is outside the picture or under %v", seed, b.Name, box, covers)
			}
			if late := where(b.After, func(name string) bool { return left[name]+boxWidth >= b.X }); len(late) > 0 {
				t.Fatalf("seed %d: step %s is not to the right of %v", seed, b.Name, late)
			}
			taken, left[b.Name] = append(taken, box), b.X
		}
	}
}

func TestAStepMarksOnlyItsOwnLines(t *testing.T) {
	g := graphOf([]flows.StepInfo{{Name: "a"}, {Name: "b", After: []string{"a"}}, {Name: "c", After: []string{"a", "b"}}, {Name: "alone"}})
	for i, want := range []int{3, 2, 3, 0} { // the line from a to c has two parts
		if b := g.Boxes[i]; strings.Count(b.Edges, "M") != want {
			t.Errorf("step %s has the lines %q, want %d", b.Name, b.Edges, want)
		}
	}
}
