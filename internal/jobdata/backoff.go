package jobdata

import (
	"cmp"
	"fmt"
	"math"
	"math/rand/v2"
	"strconv"
	"strings"
	"time"
)

// A job whose attempt has failed must not run again at once, because the cause, such as a server that is down,
// usually lasts for a while. Its Backoff says how long the job waits, and how that wait grows with each failure.
// The backoff is stored in the job's header, so that any node which runs the job follows the same rule.

// Backoff sets how long a job waits after a failed attempt before it is retried. The zero value waits 1, 4, 9, ...
// seconds. Kelpie adds a random jitter of up to 10 %, so that jobs which failed together do not run again together.
type Backoff struct {
	Growth Growth        // how the delay grows with each attempt; default Quadratic
	Base   time.Duration // the delay after the first attempt; default 1 s
	Max    time.Duration // the longest delay, including jitter; the default and the upper limit are 24 h
}

// MaxBackoff is the default of Backoff.Max, and the upper limit of both Base and Max.
const MaxBackoff = 24 * time.Hour

// MaxDelay is the longest delay of a job.
const MaxDelay = 100 * 365 * 24 * time.Hour

// Growth selects how the retry delay of a Backoff grows from one attempt to the next.
type Growth string

// The values of Growth. Each comment gives the delay after attempt n, and the first delays for a Base of 1 s.
const (
	Quadratic   Growth = "q" // Base·n²: 1, 4, 9, 16 s
	Exponential Growth = "e" // Base·2^(n-1): 1, 2, 4, 8 s
	Constant    Growth = "c" // Base: 1, 1, 1, 1 s
)

// GrowthNames are the names that users write for the values of Growth. The first letter of each name is its
// Growth.
var GrowthNames = []string{"quadratic", "exponential", "constant"}

// FillBackoff returns b with each zero field replaced by its default.
func FillBackoff(b Backoff) Backoff {
	return Backoff{cmp.Or(b.Growth, Quadratic), cmp.Or(b.Base, time.Second), cmp.Or(b.Max, MaxBackoff)}
}

// CheckBackoff returns an ErrBadInput that names the first invalid field of b, or nil.
func CheckBackoff(b Backoff) error {
	b = FillBackoff(b)
	switch {
	case b.Growth != Quadratic && b.Growth != Exponential && b.Growth != Constant:
		return fmt.Errorf("backoff growth %q: must be q, e or c%w", b.Growth, BadInput)
	case b.Base < time.Millisecond || b.Base > MaxBackoff:
		return fmt.Errorf("backoff base %v: must be 1ms to 24h%w", b.Base, BadInput)
	case b.Max < b.Base || b.Max > MaxBackoff:
		return fmt.Errorf("backoff max %v: must be the base %v to 24h%w", b.Max, b.Base, BadInput)
	}
	return nil
}

// Delay returns the retry delay, without jitter, for a job that has used spent attempts. The delay never exceeds
// Max, and does not overflow for a large number of attempts.
func (b Backoff) Delay(spent int) time.Duration {
	b = FillBackoff(b)
	n, factor := float64(max(spent, 1)), 1.0
	switch b.Growth {
	case Quadratic:
		factor = n * n
	case Exponential:
		factor = math.Pow(2, n-1)
	}
	if d := float64(b.Base) * factor; d < float64(b.Max) {
		return time.Duration(d)
	}
	return b.Max
}

// JitteredDelay returns b.Delay plus a random jitter of up to 10 %. The sum never exceeds b.Max.
func JitteredDelay(b Backoff, spent int) time.Duration {
	d := b.Delay(spent)
	return min(d+rand.N(d/10+1), FillBackoff(b).Max)
}

// String returns the backoff as a job's header stores it: the letter of the Growth, then Base and Max in
// milliseconds, such as "e500,60000". It returns "" for the default backoff.
func (b Backoff) String() string {
	if IsDefaultBackoff(b) {
		return ""
	}
	return b.text()
}

// IsDefaultBackoff reports whether b gives the same delays as the zero value, even if its fields are set.
func IsDefaultBackoff(b Backoff) bool { return FillBackoff(b) == FillBackoff(Backoff{}) }

// text is like String, but also writes out the default backoff.
func (b Backoff) text() string {
	b = FillBackoff(b)
	return fmt.Sprintf("%s%d,%d", b.Growth, Millis(b.Base), Millis(b.Max))
}

// parseBackoff is the inverse of Backoff.String.
func parseBackoff(s string) (Backoff, error) {
	if s == "" {
		return Backoff{}, nil
	}
	base, most, ok := strings.Cut(s[1:], ",")
	b, errBase := strconv.ParseInt(base, 10, 40)
	m, errMax := strconv.ParseInt(most, 10, 40)
	out := Backoff{Growth(s[:1]), time.Duration(b) * time.Millisecond, time.Duration(m) * time.Millisecond}
	if !ok || errBase != nil || errMax != nil || CheckBackoff(out) != nil {
		return Backoff{}, fmt.Errorf("backoff %q: not understood", s)
	}
	return out, nil
}
