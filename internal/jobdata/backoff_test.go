package jobdata

import (
	"errors"
	"math"
	"testing"
	"time"
)

// Cases C039, C040.
func TestBackoff(t *testing.T) {
	t.Parallel()
	spent := []int{-1, 0, 1, 2, 3, 35, 37, 40, 62, 63, 64, 65, 100, 1000, 1 << 31, math.MaxInt}
	for _, b := range []Backoff{{}, {Quadratic, time.Millisecond, time.Hour}, {Exponential, time.Second, time.Hour}, {Exponential, 24 * time.Hour, 0}, {Constant, 3 * time.Second, 0}} {
		last := time.Duration(0)
		for _, n := range spent {
			d, f := b.Delay(n), FillBackoff(b)
			if d < f.Base || d > f.Max || d < last {
				t.Errorf("%+v after %d attempts: %v after %v", b, n, d, last)
			}
			for range 20 {
				if j := JitteredDelay(b, n); j < d || j > d+d/10 && j > f.Max || j > f.Max {
					t.Errorf("%+v after %d attempts: %v with jitter, want %v to +10 %%", b, n, j, d)
				}
			}
			last = d
		}
		if got, err := parseBackoff(b.String()); err != nil || FillBackoff(got) != FillBackoff(b) {
			t.Errorf("%+v came back as %+v, %v", b, got, err)
		}
	}
	for i, want := range []time.Duration{1, 4, 9, 16, 25} {
		if got := (Backoff{}).Delay(i + 1); got != want*time.Second {
			t.Errorf("default after %d attempts: %v", i+1, got)
		}
	}
	for _, b := range []Backoff{{Base: time.Microsecond}, {Base: 25 * time.Hour}, {Max: time.Millisecond}, {Growth: "x"}, {Base: -1}} {
		if err := CheckBackoff(b); !errors.Is(err, ErrBadInput) {
			t.Errorf("%+v: %v", b, err)
		}
	}
}
