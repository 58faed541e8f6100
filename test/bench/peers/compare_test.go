package main

import (
	"testing"
)

func TestARatioSaysHowManyTimesBetter(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		ours, theirs []float64
		higher       bool
		want         float64
	}{
		"twice as many":                        {[]float64{20}, []float64{10}, true, 2},
		"half as much, where less is better":   {[]float64{5}, []float64{10}, false, 2},
		"worse is below 1":                     {[]float64{5}, []float64{10}, true, 0.5},
		"a slow minute was so for both":        {[]float64{20, 2, 40}, []float64{10, 1, 20}, true, 2},
		"the median of those side by side":     {[]float64{10, 30, 20}, []float64{10, 10, 10}, true, 2},
		"nothing is told of a division by 0":   {[]float64{5}, []float64{0}, true, 0},
		"nor of what is below 0":               {[]float64{5}, []float64{-3}, false, 0},
		"nor of runs that the other lacks":     {[]float64{5}, nil, true, 0},
		"the median of two is in their middle": {[]float64{10, 30}, []float64{10, 10}, true, 2},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f := figure{Higher: tt.higher, Runs: map[string][]float64{"kelpie": tt.ours, "asynq": tt.theirs}}
			if got := f.ratio("asynq"); got != tt.want {
				t.Errorf("ratio = %v, want %v", got, tt.want)
			}
		})
	}
}

func TestACellHasTheRangeOfThePairedRatios(t *testing.T) {
	t.Parallel()
	f := figure{Higher: true, Runs: map[string][]float64{"kelpie": {400, 300, 900}, "asynq": {100, 200, 300}}}
	if got, want := f.cell("asynq"), "200 (100 to 300) 3x (1.5 to 4)"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestLimitsAreJudged(t *testing.T) {
	t.Parallel()
	of := func(measure, name string, higher bool, runs map[string][]float64) result {
		return result{Name: measure, Figures: []figure{{name, higher, runs}}}
	}
	for name, tt := range map[string]struct {
		of   result
		want []bool
	}{
		"eight times asynq is enough":         {of("drain", "jobs/s", true, map[string][]float64{"kelpie": {80}, "asynq": {10}}), []bool{true}},
		"less is not":                         {of("drain", "jobs/s", true, map[string][]float64{"kelpie": {79}, "asynq": {10}}), []bool{false}},
		"a sixth of its CPU is little enough": {of("drain", "store CPU s/100k", false, map[string][]float64{"kelpie": {1}, "asynq": {6}}), []bool{true}},
		"without asynq nothing is said":       {of("drain", "jobs/s", true, map[string][]float64{"kelpie": {80}}), nil},
		"one early job is too many":           {of("lateness", "early jobs", false, map[string][]float64{"kelpie": {1}}), []bool{false}},
		"no early job is none":                {of("lateness", "early jobs", false, map[string][]float64{"kelpie": {0}}), []bool{true}},
		"a limit is for Kelpie's own figure":  {of("memory", "bytes/job waiting", false, map[string][]float64{"asynq": {100}}), nil},
		"a measure without a limit":           {of("drain-2000", "jobs/s", true, map[string][]float64{"kelpie": {1}, "asynq": {10}}), nil},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			got := judge([]result{tt.of})
			if len(got) != len(tt.want) || len(got) == 1 && got[0].Met != tt.want[0] {
				t.Errorf("judge = %+v, want %v", got, tt.want)
			}
		})
	}
}
