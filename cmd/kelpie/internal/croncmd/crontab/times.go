package crontab

import (
	"errors"
	"fmt"
	"math/bits"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/internal/rules/cron"
)

// This file translates the times of a crontab entry into an expression for Kelpie's package cron, which
// computes the ticks. The times cannot be passed on unchanged: Debian's cron accepts fields that package cron
// rejects, such as */24, and reads other fields differently. So each field is expanded into its set of values,
// and then written again. For example, "0 */24 * * *" becomes "0 0 * * *".

// field is one of the five columns of times.
type field struct {
	name      string
	low, high int
	names     []string // of its values, from low on
}

var fields = [5]field{
	{"minute", 0, 59, nil},
	{"hour", 0, 23, nil},
	{"day", 1, 31, nil},
	{"month", 1, 12, strings.Fields("JANUARY FEBRUARY MARCH APRIL MAY JUNE JULY AUGUST SEPTEMBER OCTOBER NOVEMBER DECEMBER")},
	{"weekday", 0, 7, strings.Fields("SUNDAY MONDAY TUESDAY WEDNESDAY THURSDAY FRIDAY SATURDAY")},
}

const day, weekday = 2, 4 // the indexes of these two columns in the array "fields"

var shortForms = map[string]string{
	"@hourly": "0 * * * *", "@daily": "0 0 * * *", "@midnight": "0 0 * * *", "@weekly": "0 0 * * 0",
	"@monthly": "0 0 1 * *", "@yearly": "0 0 1 1 *", "@annually": "0 0 1 1 *",
}

// cutTimes splits the times from the start of an entry: a short form such as @daily, or five words.
func cutTimes(text string) (times []string, rest string) {
	count := len(fields)
	if strings.HasPrefix(text, "@") {
		count = 1
	}
	for rest = text; len(times) < count && rest != ""; {
		var word string
		word, rest = cutWord(rest)
		times = append(times, word)
	}
	return times, rest
}

// isJob reports whether a text begins with valid times, and so looks like a crontab entry.
func isJob(text string) bool {
	times, _ := cutTimes(text)
	_, err := translate(times)
	return err == nil
}

func isReboot(times []string) bool { return len(times) == 1 && strings.EqualFold(times[0], "@reboot") }

// translate returns the expression for package cron, or "" if the times never match or are @reboot.
func translate(times []string) (string, error) {
	if isReboot(times) {
		return "", nil
	}
	if len(times) == 1 && strings.HasPrefix(times[0], "@") {
		form := strings.ToLower(times[0])
		times = strings.Fields(shortForms[form])
		if len(times) == 0 {
			return "", fmt.Errorf("%s: the short forms are @hourly, @daily, @midnight, @weekly, @monthly, @yearly, @annually and @reboot", Quote(form))
		}
	}
	if len(times) == 0 || !strings.ContainsAny(times[0][:1], "*0123456789") {
		return "", errors.New("it is neither a job, which begins with its minute, nor a setting such as NAME=value with matching quotes")
	}
	var sets [len(fields)]set
	for i, word := range times {
		var err error
		if sets[i], err = fields[i].read(word); err != nil {
			return "", err
		}
	}
	if len(times) < len(fields) {
		return "", errors.New("it needs five fields of times: minute, hour, day, month and weekday")
	}
	return write(sets, times[day][0] == '*' || times[weekday][0] == '*'), nil
}

// write returns the expression for package cron that matches the given sets, or "" if they never match. It
// keeps cron's rule for the fields day and weekday: a date must match one of the two fields, but both fields if
// either was written with a leading * (needsBoth).
func write(sets [len(fields)]set, needsBoth bool) string {
	allDays, allWeekdays := fields[day].every(1), fields[weekday].every(1)
	switch {
	case needsBoth:
	case sets[day] == allDays || sets[weekday] == allWeekdays:
		sets[day], sets[weekday] = allDays, allWeekdays
	case sets[day] == 0:
		sets[day] = allDays
	case sets[weekday] == 0:
		sets[weekday] = allWeekdays
	}
	if slices.Contains(sets[:], 0) {
		return ""
	}
	var words []string
	for i, s := range sets {
		words = append(words, fields[i].write(s))
	}
	switch {
	case sets[day] == allDays || sets[weekday] == allWeekdays:
	case needsBoth:
		words[weekday] = "+" + words[weekday]
	default: // package cron would need both to match, too, if the days began with *
		words[day] = strings.Replace(words[day], "*", "1-31", 1)
	}
	expression := strings.Join(words, " ")
	if _, err := cron.Parse(expression, "", time.Now()); errors.Is(err, cron.ErrNever) {
		return ""
	}
	return expression
}

// set has a bit for each value of a field.
type set uint64

func (f field) span(from, to, step int) (s set) {
	for value := from; value <= to; value += step {
		s |= 1 << value
	}
	const secondSunday = 1 << 7
	if f.name == fields[weekday].name && s&secondSunday != 0 {
		s = s&^secondSunday | 1
	}
	return s
}

func (f field) every(step int) set { return f.span(f.low, f.high, step) }

// item is *, a value or a range. Only * and a range can have a step.
var item = regexp.MustCompile(`^(?:(\w+)|(?:\*|(\w+)-(\w+))(?:/0*([1-9]\d{0,5}))?)$`)

func (f field) read(word string) (s set, _ error) {
	for text := range strings.SplitSeq(word, ",") {
		from, to, step := -1, -1, 1
		switch m := item.FindStringSubmatch(text); {
		case m == nil:
		case m[1] != "":
			from, to = f.value(m[1]), f.value(m[1])
		default:
			from, to = f.low, f.high
			if m[2] != "" {
				from, to = f.value(m[2]), f.value(m[3])
			}
			if m[4] != "" {
				step, _ = strconv.Atoi(m[4]) // it has only digits
			}
		}
		if from < 0 || to < 0 {
			return 0, fmt.Errorf("%s %s: must be *, %d to %d, or a list (1,3), range (1-3) or step (*/2) within these", f.name, Quote(word), f.low, f.high)
		}
		s |= f.span(from, to, step)
	}
	return s, nil
}

// value returns -1 for a word that is no value of the field.
func (f field) value(word string) int {
	if n, err := strconv.Atoi(word); err == nil && f.low <= n && n <= f.high {
		return n
	}
	for i, name := range f.names {
		if len(word) >= len("JAN") && strings.HasPrefix(name, strings.ToUpper(word)) {
			return f.low + i
		}
	}
	return -1
}

func (f field) write(s set) string {
	if s == f.every(1) {
		return "*"
	}
	for step := 2; f.names == nil && step <= (f.high-f.low)/2; step++ {
		if s == f.every(step) {
			return fmt.Sprint("*/", step)
		}
	}
	var items []string
	for s != 0 {
		from := bits.TrailingZeros64(uint64(s))
		to := from + bits.TrailingZeros64(^uint64(s>>from)) - 1
		text := f.word(from)
		if to > from {
			text += "-" + f.word(to)
		}
		items = append(items, text)
		s &^= f.span(from, to, 1)
	}
	return strings.Join(items, ",")
}

func (f field) word(value int) string {
	if f.names == nil {
		return strconv.Itoa(value)
	}
	return f.names[value-f.low][:len("JAN")]
}
