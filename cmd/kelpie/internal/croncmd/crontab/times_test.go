package crontab

import (
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/rules/cron"
	"github.com/kelpiehq/kelpie/internal/testkit"
)

// column is a field of times as text, and as the values that it was made from. So the second
// implementation below shares neither the parser nor the cron library.
type column struct {
	text string
	has  [60]bool
}

func randomColumn(r *rand.Rand, low, high int, names string) (c column) {
	word := func(n int) string {
		if at := 3 * (n - low); at < len(names) && r.IntN(2) == 0 {
			return names[at : at+3]
		}
		return fmt.Sprintf("%0*d", 1+r.IntN(2), n)
	}
	var items []string
	for range 1 + r.IntN(5)/3 {
		from, to, step, text := low, high, 1, "*"
		form := r.IntN(6)
		if form >= 3 {
			from = low + r.IntN(high-low+1)
			to, text = from, word(from)
		}
		if form >= 4 {
			to = max(low, from-1+r.IntN(high-from+2)) // now and then backwards
			text += "-" + word(to)
		}
		if form == 2 || form == 5 {
			step = 1 + r.IntN(high+2)
			text += "/" + strconv.Itoa(step)
		}
		for n := from; n <= to; n += step {
			c.has[n] = true
		}
		items = append(items, text)
	}
	c.text = strings.Join(items, ",")
	return c
}

// matchesDay follows crontab(5).
func matchesDay(day, month, weekday column, at time.Time) bool {
	isDay, isWeekday := day.has[at.Day()], weekday.has[at.Weekday()] || at.Weekday() == time.Sunday && weekday.has[7]
	if day.text[0] == '*' || weekday.text[0] == '*' {
		return month.has[at.Month()] && isDay && isWeekday
	}
	return month.has[at.Month()] && (isDay || isWeekday)
}

func TestTheMinutesOfAYearAgreeWithASecondImplementation(t *testing.T) {
	t.Parallel()
	count := 200
	if testing.Short() {
		count = 30
	}
	r := rand.New(rand.NewPCG(7, 7))
	begin := time.Date(2028, 1, 1, 0, 0, 0, 0, time.UTC)
	end := begin.AddDate(1, 0, 0)
	for range count {
		minute, hour, day := randomColumn(r, 0, 59, ""), randomColumn(r, 0, 23, ""), randomColumn(r, 1, 31, "")
		month, weekday := randomColumn(r, 1, 12, "JanFebMarAprMayJunJulAugSepOctNovDec"), randomColumn(r, 0, 7, "sunmontuewedthufrisat")
		times := []string{minute.text, hour.text, day.text, month.text, weekday.text}
		expression := testkit.Must(translate(times))
		next := func(time.Time) time.Time { return end }
		if expression != "" {
			next = testkit.Must(cron.Parse(expression, "UTC", time.Unix(0, 0))).Next
		}
		tick := next(begin.Add(-time.Second))
		for date := begin; date.Before(end); date = date.AddDate(0, 0, 1) {
			for n := 0; n < 24*60 && matchesDay(day, month, weekday, date); n++ {
				if !hour.has[n/60] || !minute.has[n%60] {
					continue
				}
				if want := date.Add(time.Duration(n) * time.Minute); !tick.Equal(want) {
					t.Fatalf("%q as %q fires at %v, want %v", times, expression, tick, want)
				}
				tick = next(tick)
			}
		}
		if !tick.IsZero() && tick.Before(end) {
			t.Fatalf("%q as %q also fires at %v", times, expression, tick)
		}
	}
}

func TestEvenlySpacedDaysStillFireBesideAWeekday(t *testing.T) {
	t.Parallel()
	monday := time.Date(2028, 1, 10, 0, 0, 0, 0, time.UTC)
	for days, want := range map[string]int{"1-31/2": 11, "1,11,21,31": 11, "*/2": 17} {
		expression := testkit.Must(translate([]string{"0", "0", days, "*", "1"}))
		if got := testkit.Must(cron.Parse(expression, "UTC", monday)).Next(monday); got.Day() != want {
			t.Errorf("days %s as %q next fire at %v, want day %d", days, expression, got, want)
		}
	}
}
