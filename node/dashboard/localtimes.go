package dashboard

import (
	"regexp"
	"strings"
	"time"
)

// The texts of problems are the same for the command line, the notifications and all browsers, so they name the zone
// of each time: "It was due at 2027-01-04 14:40 UTC." The rest of a page is in the zone of the browser. This file
// converts the times in such a text, so that a reader in Berlin does not see 14:40 beside 15:40 for the same run.

// timeOrQuote matches a time with its zone. It also matches a quotation, such as a job's error, so that local can
// leave the times in a user's own text alone.
var timeOrQuote = regexp.MustCompile(`“[^”]*”|(\d{4}-\d\d-\d\d) (at )?(\d\d:\d\d)(:\d\d)? (UTC|[+-]\d\d:\d\d)`)

// local rewrites the times in the text of a problem for the zone of the browser.
func (z zone) local(text string) string {
	return timeOrQuote.ReplaceAllStringFunc(text, func(found string) string {
		parts := timeOrQuote.FindStringSubmatch(found)
		date, at, minute, second, offset := parts[1], parts[2], parts[3], parts[4], parts[5]
		if second == "" {
			second = ":00"
		}
		t, err := time.Parse(time.RFC3339, date+"T"+minute+second+strings.Replace(offset, "UTC", "Z", 1))
		switch {
		case err != nil: // a quotation
			return found
		case at != "": // the sentence reads "on DAY at TIME", so it needs the day even if that is today
			return t.In(z.Location).Format("2 Jan 2006 at 15:04")
		}
		return z.dated(t)
	})
}

// dated is tick, but with the date of today too. In a sentence, "from 6 Jan 03:00 to 03:00" would read as one day.
func (z zone) dated(t time.Time) string {
	text := z.tick(t)
	if isToday := !strings.Contains(text, " "); isToday {
		return t.In(z.Location).Format("2 Jan ") + text
	}
	return text
}

// tick is clock, but with the seconds if the time has any. A schedule can have several ticks in one minute.
func (z zone) tick(t time.Time) string {
	if t.Second() != 0 {
		return z.seconds(t)
	}
	return z.clock(t)
}
