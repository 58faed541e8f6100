// Package cron computes the ticks of a schedule: the times at which its cron expression, such as "30 2 * * *",
// starts a job in a given time zone.
//
// A library parses the fields and finds the matching times. This package adds what Kelpie's schedules need beyond
// that. Its errors name the wrong field and say what is allowed. "@every 15m" counts from a fixed start, so all
// nodes compute the same ticks. A job at 02:30 runs only once on the night when the clocks go back. And Last finds
// the ticks that were missed during an outage.
package cron

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"time"
	_ "time/tzdata" // for hosts and containers without a zone database

	gocron "github.com/netresearch/go-cron"
)

const (
	maxLength = 500
	maxEvery  = 10 * 365 * 24 * time.Hour
	allHours  = 1<<24 - 1 // a bit for each of the 24 hours

	// As in classic cron, a day matches if its day of the month or its weekday matches.
	// After a + before the weekday, both must match.
	syntax = gocron.SecondOptional | gocron.Minute | gocron.Hour | gocron.Dom | gocron.Month | gocron.Dow |
		gocron.Descriptor | gocron.DowOrDom | gocron.StepWildcard | gocron.Extended
)

// Expression is a parsed cron expression.
type Expression struct {
	zone   *time.Location
	fields *gocron.SpecSchedule // nil for @every
	every  int64                // seconds
	start  int64                // Unix time from which @every counts
}

// Parse reads an expression. An empty zone is UTC. @every counts from the whole second of start.
func Parse(text, zone string, start time.Time) (*Expression, error) {
	location, err := loadZone(zone)
	if err != nil {
		return nil, err
	}
	if len(text) > maxLength { // check this first, so that a huge text is never split
		return nil, fmt.Errorf("cron %.80q: must be at most %d characters", text, maxLength)
	}
	e := &Expression{zone: location, start: start.Unix()}
	if err := e.parse(text); err != nil {
		words := strings.Fields(text)
		if advice := cmp.Or(fromAWS(words), fromQuartz(words)); advice != "" {
			err = fmt.Errorf("%w; %s", err, advice)
		}
		return nil, fmt.Errorf("cron %.80q: %w", text, err)
	}
	return e, nil
}

func (e *Expression) parse(text string) error {
	words := strings.Fields(strings.ToLower(text))
	switch {
	case strings.Contains(strings.ToUpper(text), "TZ="):
		return errors.New("must not contain TZ=; set the zone of the schedule instead")
	case len(words) > 0 && words[0] == "@every":
		return e.parseEvery(strings.Join(words[1:], " "))
	case len(words) > 0 && words[0][0] == '@':
		if e.parseFields(words, syntax) != nil {
			return errors.New("the short forms are @hourly, @daily, @midnight, @weekly, @monthly, @yearly, @annually and @every DURATION")
		}
		return nil
	case len(words) != 5 && len(words) != 6:
		return fmt.Errorf("needs 5 fields (minute hour day month weekday), or 6 with seconds first, but has %d", len(words))
	}
	options := syntax
	if weekday, needsBoth := strings.CutPrefix(words[len(words)-1], "+"); needsBoth {
		words[len(words)-1], options = weekday, syntax&^gocron.DowOrDom
	}
	if err := e.parseFields(words, options); err != nil {
		return nameField(words, err)
	}
	if e.Next(time.Unix(e.start, 0)).IsZero() {
		return ErrNever
	}
	return nil
}

// ErrNever is the error of an expression such as "0 0 31 2 *".
var ErrNever = errors.New("never fires: no date in the next 5 years has this day and month")

var (
	leadingDays = regexp.MustCompile(`^(\d{1,4})d(\d.*)?$`)
	lastWeekday = regexp.MustCompile(`\b(\d|sun|mon|tue|wed|thu|fri|sat)l\b`) // the parser knows 5L only as 5#L
)

func (e *Expression) parseEvery(text string) error {
	if m := leadingDays.FindStringSubmatch(text); m != nil {
		days, _ := strconv.Atoi(m[1])
		text = fmt.Sprintf("%dh%s", 24*days, m[2])
	}
	d, err := time.ParseDuration(text)
	if err != nil || d < time.Second || d > maxEvery || d%time.Second != 0 {
		return errors.New("@every needs whole seconds from 1s to 10 years, such as 15s, 5m, 36h or 2d")
	}
	e.every = int64(d / time.Second)
	return nil
}

func (e *Expression) parseFields(words []string, options gocron.ParseOption) error {
	if strings.Contains(","+strings.Join(words, ",")+",", ",,") { // the library would ignore an empty item
		return errors.New("a list has an empty item")
	}
	parser, err := gocron.TryNewParser(options)
	if err != nil {
		return err
	}
	parsed, err := parser.Parse(lastWeekday.ReplaceAllString(strings.Join(words, " "), "${1}#l"))
	if e.fields, _ = parsed.(*gocron.SpecSchedule); e.fields == nil && err == nil {
		return errors.ErrUnsupported
	}
	return err
}

// nameField replaces the error err of the library with one that names the first invalid field. It finds that field
// by parsing each field alone, with * in all others.
func nameField(words []string, err error) error {
	fields := [][2]string{
		{"second", "0 to 59"}, {"minute", "0 to 59"}, {"hour", "0 to 23"}, {"day", "1 to 31, L, 15W"},
		{"month", "1 to 12 or JAN to DEC"}, {"weekday", "0 to 7 or SUN to SAT, FRI#3, FRI#L"},
	}[6-len(words):]
	for i, word := range words {
		alone := strings.Fields(strings.Repeat("* ", len(words)))
		alone[i] = word
		switch {
		case new(Expression).parseFields(alone, syntax) == nil:
		case new(Expression).parseFields(alone, syntax|gocron.LenientSteps) == nil:
			return fmt.Errorf("%s %.40q: the step is too large for its range; write a single value, or an interval such as @every 90m or @every 2d", fields[i][0], word)
		default:
			return fmt.Errorf("%s %.40q: must be *, %s, or a list (1,3), range (1-3) or step (*/2) within these", fields[i][0], word, fields[i][1])
		}
	}
	return err
}

var zones sync.Map // name -> *time.Location; time.LoadLocation reads a file each time

func loadZone(name string) (*time.Location, error) {
	if zone, ok := zones.Load(name); ok {
		return zone.(*time.Location), nil
	}
	zone, err := time.LoadLocation(name)
	if err != nil || name == "Local" || name == "localtime" { // these two can mean different zones on different nodes
		return nil, fmt.Errorf("zone %.80q: must be an IANA time zone, such as Europe/Berlin or UTC", name)
	}
	zones.Store(name, zone)
	return zone, nil
}

// Zone returns the time zone of the expression.
func (e *Expression) Zone() *time.Location { return e.zone }

// Next returns the first tick after t, in the zone of the expression. It returns the zero time if there is none.
//
// When the clocks go back and an hour is repeated, "30 2 * * *" fires only in the first pass of that hour. An
// expression that matches every hour, such as "30 * * * *", fires in both.
func (e *Expression) Next(t time.Time) time.Time {
	if e.fields == nil {
		passed := max(t.Unix()-e.start, 0) / e.every
		return time.Unix(e.start+(passed+1)*e.every, 0).In(e.zone)
	}
	for {
		t = e.fields.Next(t.In(e.zone))
		if t.IsZero() || e.fields.Hour&allHours == allHours || !repeated(t) {
			return t
		}
	}
}

// repeated reports whether t is in the second pass of an hour that the clocks repeat.
func repeated(t time.Time) bool {
	start, _ := t.ZoneBounds()
	if start.IsZero() {
		return false
	}
	_, offset := t.Zone()
	_, before := start.Add(-time.Nanosecond).Zone()
	return t.Before(start.Add(time.Duration(before-offset) * time.Second))
}

// Ticks returns the first n ticks after t.
func (e *Expression) Ticks(t time.Time, n int) (ticks []time.Time) {
	for t = e.Next(t); !t.IsZero() && len(ticks) < n; t = e.Next(t) {
		ticks = append(ticks, t)
	}
	return ticks
}

// MaxCount limits the count of Last, so that a gap of years takes little time.
const MaxCount = 10_000

// Last returns the last n ticks that are after from and not after to. count is the number of all ticks in that
// interval, up to MaxCount. To find the last ticks of a long interval quickly, Last searches a window that ends at
// to, and doubles the window until it has n ticks.
func (e *Expression) Last(from, to time.Time, n int) (ticks []time.Time, count int) {
	for t := e.Next(from); !t.IsZero() && !t.After(to) && count < MaxCount; t = e.Next(t) {
		count++
	}
	n = min(n, count)
	for seconds := int64(1); len(ticks) < n; seconds *= 2 {
		ticks = ticks[:0]
		for t := e.Next(time.Unix(max(to.Unix()-seconds, from.Unix()), 0)); !t.IsZero() && !t.After(to); t = e.Next(t) {
			ticks = append(ticks, t)
		}
	}
	return ticks[len(ticks)-n:], count
}
