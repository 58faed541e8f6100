package jobdata

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"
	"time"
)

// A queue or a group can have a rate limit, for example because its jobs call an API that allows 100 requests a
// minute. The scripts in Redis enforce the limit for all nodes together. This file validates a rate, and converts
// it to and from its two texts: "100/m,burst=20" for people, and "100/60000/20" for Redis.

// Rate limits how fast attempts start, as a token bucket. With 100 Jobs per minute and a Burst of 20, 20 attempts
// can start at once, and at most 120 in any minute. In general, at most Burst + t·Jobs/Per attempts start in any
// time t. The zero value means no limit.
type Rate struct {
	Jobs int           // how many attempts may start in each period
	Per  time.Duration // the length of the period, in whole milliseconds; default 1 s
	// Burst is how many attempts may start at once after an idle time. The default is 1 plus what the rate allows
	// in 100 ms, rounded down. For 50 jobs a second, that is 6.
	Burst int
}

// Limits of a rate.
const (
	maxRate   = 100_000 // attempts in a second
	maxPeriod = 366 * 24 * time.Hour
	maxRefill = 10 * maxPeriod // the longest time to refill an empty bucket, so that times in µs stay exact in Lua
)

// filled returns r with the defaults for Per and Burst in place of zeros.
func (r Rate) filled() Rate {
	if r.Jobs > 0 && r.Per >= 0 {
		r.Per = cmp.Or(r.Per, time.Second)
		r.Burst = cmp.Or(r.Burst, 1+int(float64(r.Jobs)*float64(100*time.Millisecond)/float64(r.Per)))
	}
	return r
}

// CheckRate returns an ErrBadInput that names the rule which r breaks, or nil. what is the name of the rate in that
// error.
func CheckRate(what string, r Rate) error {
	if rule := r.brokenRule(); rule != "" {
		return fmt.Errorf("%s %d per %v: %s%w", what, r.Jobs, cmp.Or(r.Per, time.Second), rule, BadInput)
	}
	return nil
}

// brokenRule returns the first rule that r breaks, worded for an error message, or "" if r is valid.
func (r Rate) brokenRule() string {
	r = r.filled()
	switch {
	case r == Rate{}:
		return ""
	case r.Jobs < 1:
		return "the number of jobs must be at least 1"
	case r.Per < time.Millisecond || r.Per > maxPeriod || r.Per%time.Millisecond != 0:
		return "the period must be 1ms to 1 year, in whole milliseconds"
	}
	switch every := float64(r.Per) / float64(r.Jobs); {
	case every > float64(24*time.Hour) || every < float64(time.Second/maxRate):
		return "must be 1 a day to 100000 a second"
	case r.Burst < 1 || every*float64(r.Burst) > float64(maxRefill):
		return "the burst must be at least 1, and at most the jobs of 10 years"
	}
	return ""
}

// periods are the units of a rate, the longest first.
var periods = []struct {
	unit   string
	length time.Duration
}{{"d", 24 * time.Hour}, {"h", time.Hour}, {"m", time.Minute}, {"s", time.Second}, {"ms", time.Millisecond}}

// String formats the rate in the syntax of the command line, such as "5/10s" or "100/m,burst=20". It returns "0"
// for the zero value.
func (r Rate) String() string {
	if r.Jobs == 0 {
		return "0"
	}
	r = r.filled()
	period := r.Per.String()
	for _, p := range periods {
		if r.Per%p.length == 0 {
			period = p.unit
			if r.Per != p.length {
				period = fmt.Sprint(int64(r.Per/p.length), p.unit)
			}
			break
		}
	}
	text := fmt.Sprintf("%d/%s", r.Jobs, period)
	if r.Burst != (Rate{Jobs: r.Jobs, Per: r.Per}).filled().Burst {
		text += fmt.Sprint(",burst=", r.Burst)
	}
	return text
}

// periodWords are other spellings of units.
var periodWords = map[string]string{"sec": "s", "second": "s", "min": "m", "minute": "m", "hour": "h", "day": "d"}

// ParseRate parses a rate as people write it: 50/s, 100/m, 5/10s, 100/m,burst=20, or 0 for no limit. what is the
// name of the rate in an error.
func ParseRate(what, text string) (r Rate, err error) {
	plain := strings.ToLower(strings.Join(strings.Fields(text), ""))
	if plain == "0" {
		return Rate{}, nil
	}
	plain, burst, hasBurst := strings.Cut(plain, ",burst=")
	jobs, period, _ := strings.Cut(plain, "/")
	r.Jobs, err = strconv.Atoi(jobs)
	r.Per = parsePeriod(period)
	if err == nil && hasBurst {
		r.Burst, err = strconv.Atoi(burst)
		r.Burst = cmp.Or(r.Burst, -1) // refuse burst=0, which would otherwise select the default
	}
	rule := r.brokenRule()
	if err != nil || r.Per == 0 {
		rule = "must be like 50/s, 100/m, 5/10s or 100/m,burst=20, or 0 for no limit"
	}
	if rule != "" {
		return Rate{}, fmt.Errorf("%s %q: %s%w", what, Shorten(text, 60), rule, BadInput)
	}
	return r.filled(), nil
}

// parsePeriod parses the part of a rate after the slash: a unit ("m"), a whole number and a unit ("10s"), or a Go
// duration ("1m30s"). It returns 0 for anything else.
func parsePeriod(text string) time.Duration {
	unit := strings.TrimLeft(text, "0123456789")
	count, err := strconv.ParseInt(cmp.Or(text[:len(text)-len(unit)], "1"), 10, 64)
	unit = cmp.Or(periodWords[strings.TrimSuffix(unit, "s")], unit)
	for _, p := range periods {
		if p.unit == unit && err == nil {
			return time.Duration(min(count, int64(maxRefill/p.length))) * p.length
		}
	}
	d, _ := time.ParseDuration(text) // 0 after an error
	return d
}

// EncodeRate returns a valid rate as Redis stores it.
func EncodeRate(r Rate) string {
	r = r.filled()
	if r.Jobs == 0 {
		return "0"
	}
	return fmt.Sprintf("%d/%d/%d", r.Jobs, r.Per.Milliseconds(), r.Burst)
}

// DecodeRate is the inverse of EncodeRate. A text without three parts, such as "0", gives the zero Rate, which
// means no limit.
func DecodeRate(text string) (r Rate) {
	parts := strings.Split(text, "/")
	if len(parts) != 3 {
		return r
	}
	return Rate{int(ParseInt(parts[0])), time.Duration(ParseInt(parts[1])) * time.Millisecond, int(ParseInt(parts[2]))}
}
