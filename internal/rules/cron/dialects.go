package cron

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// People copy cron expressions from other schedulers, where the same text can mean something else. AWS EventBridge
// has a year as its sixth field, while six fields begin with seconds here. Quartz and AWS number Sunday as 1, and
// not as 0. Celery requires both the day of the month and the weekday to match, while either is enough here.
//
// Such an expression is often valid, and would silently run jobs at the wrong times. The functions below recognize
// the typical cases, and tell the user what to write instead.

// Warning explains why an expression probably does not mean what its author wants, or returns "". A question mark
// in the expression is the sign that it comes from AWS or Quartz.
func Warning(text string) string {
	words := strings.Fields(text)
	if len(words) != 5 && len(words) != 6 {
		return ""
	}
	day, weekday := len(words)-3, len(words)-1
	here, quartz := nameWeekdays(words[weekday], 0), nameWeekdays(words[weekday], 1)
	var why string
	switch aws := fromAWS(words); {
	case !strings.Contains(text, "?"):
		if why = fromCelery(words[day], here); why == "" {
			return ""
		}
	case aws != "":
		why = "its first field is read as seconds; " + aws
	case strings.Contains(strings.Join(words[:day], "")+words[day+1], "?"):
		why = "? is read as *, which means every value of its field"
	case words[day] == "?" && here != quartz && !strings.HasPrefix(words[weekday], "0"): // Quartz has no 0
		why = fmt.Sprintf("weekday %s is %s here, but %s in Quartz and AWS; write the name", words[weekday], here, quartz)
	default:
		return ""
	}
	return fmt.Sprintf("cron %.80q: %s", text, why)
}

// CheckNew refuses an expression with a ? that means something else here than in the scheduler that it comes
// from. For example, "0 12 * * ? *" fires once a day in AWS, but would fire each hour here.
//
// stored is the expression that the schedule has so far, or "". Earlier releases have accepted such
// expressions, so a schedule may keep the one that it has.
func CheckNew(text, stored string) error {
	if warning := Warning(text); warning != "" && text != stored && strings.Contains(text, "?") {
		return errors.New(warning + "; to keep the meaning that it has here, write * for ?")
	}
	return nil
}

// fromCelery returns a warning if an expression has both a range of days and a weekday, and otherwise "". In
// Celery, the days 1-7 with MON mean the first Monday of the month. Here they mean each of the first seven days,
// and also every Monday.
func fromCelery(days, weekdays string) string {
	if !dayRange.MatchString(days) || strings.HasPrefix(weekdays, "*") || strings.HasPrefix(weekdays, "+") {
		return ""
	}
	why := fmt.Sprintf("it fires on each of the days %.40s, and also on every %.40s; ", days, weekdays)
	if week := 1 + slices.Index([]string{"1-7", "8-14", "15-21", "22-28"}, days); week > 0 && len(weekdays) == len("TUE") {
		return why + fmt.Sprintf("if both must match, as in Celery, write * as the day and %s#%d as the weekday", strings.ToUpper(weekdays), week)
	}
	return why + "if both must match, as in Celery, write + before the weekday"
}

var dayRange = regexp.MustCompile(`\d-\d|(\d+,){6}`) // a range, or a list of at least seven days

// fromAWS returns advice with the translated expression if words look like an expression of AWS EventBridge, and
// otherwise "". The fields of AWS are minute, hour, day, month, weekday and year, and either the day or the weekday
// is a question mark.
func fromAWS(words []string) string {
	if len(words) != 6 || (words[2] == "?") == (words[4] == "?") {
		return ""
	}
	five := slices.Clone(words[:5])
	five[4] = nameWeekdays(five[4], 1)
	return fmt.Sprintf("if it comes from AWS, which has minutes first and the year last, write %.80q", strings.ReplaceAll(strings.Join(five, " "), "?", "*"))
}

// fromQuartz returns advice with the translated expression if there are seven fields, as in Quartz with seconds and
// a year, and otherwise "".
func fromQuartz(words []string) string {
	if len(words) != 7 {
		return ""
	}
	six := slices.Clone(words[:6])
	six[5] = nameWeekdays(six[5], 1)
	advice := fmt.Sprintf("in Quartz the last one is the year, so write %.80q", strings.ReplaceAll(strings.Join(six, " "), "?", "*"))
	if year := words[6]; year != "*" && year != "?" {
		advice += "; that fires every year, so if the year was meant to turn it off, pause the schedule"
	}
	return advice
}

// weekdayNumber matches the numbers of weekdays in a field, but not the numbers after # and /.
var weekdayNumber = regexp.MustCompile(`(^|[,-])[0-7]`)

// nameWeekdays replaces the numbers in a weekday field with names. sunday is the number of Sunday.
func nameWeekdays(field string, sunday int) string {
	names := []string{"SUN", "MON", "TUE", "WED", "THU", "FRI", "SAT"}
	return weekdayNumber.ReplaceAllStringFunc(field, func(m string) string {
		last := len(m) - 1
		return m[:last] + names[(int(m[last]-'0')+7-sunday)%7]
	})
}
