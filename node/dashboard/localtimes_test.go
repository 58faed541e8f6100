package dashboard

import (
	"strings"
	"testing"
	"time"
)

func TestTheTimesOfAProblemAreInTheZoneOfTheBrowser(t *testing.T) {
	india := zone{time.FixedZone("IST", 5*3600+1800)}
	now := time.Now()
	if got, want := india.dated(now), now.In(india.Location).Format("2 Jan "); !strings.HasPrefix(got, want) {
		t.Errorf("a time of today is %s, want it to begin with %s", got, want)
	}
	for text, want := range map[string]string{
		"It was due at 2020-01-04 14:40 UTC.":                         "It was due at 4 Jan 2020 20:10.",
		"from 2020-01-04 23:00 -05:00 to 2020-01-05 01:00:20 +01:00.": "from 5 Jan 2020 09:30 to 5 Jan 2020 05:30:20.",
		"noticed on 2020-01-04 at 22:00:07 UTC.":                      "noticed on 5 Jan 2020 at 03:30.",
		"The error is “no file for 2020-01-04 14:40 UTC”.":            "The error is “no file for 2020-01-04 14:40 UTC”.",
	} {
		if got := india.local(text); got != want {
			t.Errorf("%s became %s, want %s", text, got, want)
		}
	}
}
