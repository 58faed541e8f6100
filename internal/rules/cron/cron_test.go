package cron

import (
	"strings"
	"testing"
	"time"
)

var start = time.Date(2026, 3, 1, 12, 0, 0, 500e6, time.UTC) // a Sunday

func parse(t *testing.T, text, zone string) *Expression {
	t.Helper()
	e, err := Parse(text, zone, start)
	if err != nil {
		t.Fatal(err)
	}
	return e
}

// C053, C054
func TestClockChanges(t *testing.T) {
	for _, tt := range []struct {
		cron, zone, dayBefore string
		runs                  int
		first                 string
	}{
		{"30 1 * * *", "America/New_York", "2025-11-01", 1, "01:30-04:00"},
		{"0 * * * *", "America/New_York", "2025-11-01", 25, "00:00-04:00"},
		{"*/15 * * * *", "Europe/Berlin", "2025-10-25", 100, "00:00+02:00"},
		{"30 2 * * *", "Europe/Berlin", "2025-10-25", 1, "02:30+02:00"},
		{"0 2 * * *", "America/Los_Angeles", "2025-03-08", 1, "03:00-07:00"},
		{"30 2 * * *", "Europe/Berlin", "2025-03-29", 1, "03:30+02:00"},
		{"15 2 * * *", "Australia/Lord_Howe", "2025-10-04", 1, "02:45+11:00"},
		{"45 1 * * *", "Australia/Lord_Howe", "2025-04-05", 1, "01:45+11:00"},
		{"0 0 * * *", "America/Sao_Paulo", "2018-11-03", 1, "01:00-02:00"},
		{"30 0 * * *", "Africa/Cairo", "2024-04-25", 1, "01:30+03:00"},
		{"@hourly", "Europe/Berlin", "2025-03-29", 23, "00:00+01:00"},
		{"0 0-23 * * *", "Europe/Berlin", "2025-10-25", 25, "00:00+02:00"},
	} {
		e := parse(t, tt.cron, tt.zone)
		from, _ := time.ParseInLocation(time.DateTime, tt.dayBefore+" 23:59:59", e.zone)
		ticks, runs := e.Last(from, from.AddDate(0, 0, 1), 200)
		if runs != tt.runs || ticks[0].Format("15:04Z07:00") != tt.first {
			t.Errorf("%+v: got %v", tt, ticks)
		}
		for _, tick := range ticks { // a sweeper that starts at any time finds the same ticks
			for ; from.Before(tick); from = from.Add(7 * time.Minute) {
				if got := e.Next(from); !got.Equal(tick) {
					t.Errorf("%+v: Next(%v) = %v, want %v", tt, from, got, tick)
				}
			}
		}
	}
}

// C071
func TestTicks(t *testing.T) {
	for text, want := range map[string]string{
		"*/20 * * * * *":    "26-03-01 12:00:20, 26-03-01 12:00:40",
		" 0\t9 * * MON-fri": "26-03-02 09:00:00, 26-03-03 09:00:00",
		"0 0 3 * 5":         "26-03-03 00:00:00, 26-03-06 00:00:00",
		"0 0 * * 7":         "26-03-08 00:00:00, 26-03-15 00:00:00",
		"0 0 * * 5-1":       "26-03-02 00:00:00, 26-03-06 00:00:00",
		"0 0 29 FEB ?":      "28-02-29 00:00:00, 32-02-29 00:00:00",
		"0 0 0 L * ?":       "26-03-31 00:00:00, 26-04-30 00:00:00",
		"0 0 L-2 * *":       "26-03-29 00:00:00, 26-04-28 00:00:00",
		"0 0 LW 5,6 *":      "26-05-29 00:00:00, 26-06-30 00:00:00",
		"0 0 15W * *":       "26-03-16 00:00:00, 26-04-15 00:00:00",
		"0 0 15,L JUL *":    "26-07-15 00:00:00, 26-07-31 00:00:00",
		"0 0 * * FRI#3":     "26-03-20 00:00:00, 26-04-17 00:00:00",
		"0 0 * * FRI#L":     "26-03-27 00:00:00, 26-04-24 00:00:00",
		"0 0 ? * 5L":        "26-03-27 00:00:00, 26-04-24 00:00:00",
		"0 0 L * FRI#3":     "26-03-20 00:00:00, 26-03-31 00:00:00",
		"@every 1d":         "26-03-02 12:00:00, 26-03-03 12:00:00",
		"@every 1d12h":      "26-03-03 00:00:00, 26-03-04 12:00:00",
		"@Daily":            "26-03-02 00:00:00, 26-03-03 00:00:00",
		"@every 1s":         "26-03-01 12:00:01, 26-03-01 12:00:02",
		"@every 8760h":      "27-03-01 12:00:00, 28-02-29 12:00:00",
	} {
		ticks := parse(t, text, "").Ticks(start, 2)
		if got := ticks[0].Format("06-01-02 15:04:05, ") + ticks[1].Format("06-01-02 15:04:05"); got != want {
			t.Errorf("%q: %s, want %s", text, got, want)
		}
	}
}

// C056, C058, C071
func TestBadExpressions(t *testing.T) {
	for want, texts := range map[string][]string{
		"never fires":   {"0 0 31 4 *", "0 0 30 2 *", "0 0 31 2,4,6,9,11 *", "0 0 31W 2 *"},
		"contain TZ=":   {"TZ=", "TZ=0", "CRON_TZ=UTC", "TZ= * * * * *", "TZ=Nope/City 0 2 * * *"},
		"5 fields":      {"", " ", "* * * *", "* * * * * * *"},
		"at most 500":   {strings.Repeat("*", 100_000)},
		"short forms":   {"@", "@reboot", "@daily 5", "@triggered", "@every_aligned 5s"},
		"whole seconds": {"@every", "@every 0s", "@every -5s", "@every 1ns", "@every 999ms", "@every 1.5s", "@every 300000h", "@every 0d", "@every 3651d", "@every 1d-1h", "@every 1d5", "@every 5", "@every 5 m"},
		`second "`:      {"60 * * * * *"},
		`minute "`:      {"60 * * * *", "0-70 * * * *", "*/0 * * * *", "1/0 * * * *", "*/90 * * * *", ", * * * *"},
		`hour "`:        {"0 24 * * *"},
		` day "`:        {"0 0 L-31 * *", "0 0 32W * *", "0 0 0 * *", "0 0 5L * *"},
		`weekday "`:     {"0 0 * * 5#6", "0 0 * * 8", "0 0 * * L"},
		"too large for its range; write a single value, or an interval such as @every": {"*/60 * * * *", "0 */24 * * *", "0-5/10 * * * *"},
		`write "0 18 * * MON-FRI"`:                         {"0 18 ? * MON-FRI *", "0 18 ? * 2-6 2027"},
		`the year, so write "0 0/5 * * * *"`:               {"0 0/5 * * * ? *"},
		`write "0 0 8 * * MON-FRI"; that fires every year`: {"0 0 8 ? * 2-6 2099"},
	} {
		for _, text := range texts {
			if _, err := Parse(text, "", start); err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("%.40q: %v, want %q", text, err, want)
			}
		}
	}
	for _, zone := range []string{"Nope/City", "Local", "../UTC", "+02:00"} {
		if _, err := Parse("@daily", zone, start); err == nil || !strings.Contains(err.Error(), "IANA") {
			t.Errorf("zone %q: %v", zone, err)
		}
	}
}

func TestLastTicksOfALongGap(t *testing.T) {
	end := start.AddDate(50, 0, 0).Truncate(time.Second)
	ticks, count := parse(t, "* * * * * *", "").Last(start, end, 100)
	if count != MaxCount || len(ticks) != 100 || !ticks[99].Equal(end) {
		t.Errorf("%d ticks, the last are %v", count, ticks)
	}
}

func TestExpressionsOfOtherSchedulersGetAWarning(t *testing.T) {
	for text, want := range map[string]string{
		"0 2 * * ? *":      `write "0 2 * * *"`,
		"0/15 * * * ? *":   `write "0/15 * * * *"`,
		"0 8 1 * ? *":      `write "0 8 1 * *"`,
		"0 18 ? * 2-6 *":   `write "0 18 * * MON-FRI"`,
		"0 0 12 ? * 6":     "6 is SAT here, but FRI in Quartz",
		"0 12 ? * 1,7":     "MON,SUN here, but SUN,SAT in Quartz",
		"0 0 12 ? * 6#3":   "SAT#3 here, but FRI#3 in Quartz",
		"0 9 1-7 * tue":    "TUE#1",
		"0 0 9 15-21 * 5":  "FRI#3",
		"0 9 2-8 * WED":    "write + before the weekday",
		"0 9 2-8 * +WED":   "",
		"0 9 1-7 * *":      "",
		"30 4 1,15 * 5":    "",
		"? 2 * * *":        "? is read as *",
		"0 0 2 * * ?":      "",
		"0 2 * * ?":        "",
		"0 0 12 ? * FRI#3": "",
		"0 0 12 ? * */2":   "",
		"0 0 12 ? * 0":     "",
		"0 0 12 * * 6":     "",
		"@daily":           "",
	} {
		parse(t, text, "")
		isRefused := want != "" && strings.Contains(text, "?")
		if err := CheckNew(text, "@daily"); (err != nil) != isRefused || CheckNew(text, text) != nil {
			t.Errorf("%q as a new expression: %v; as the stored one: %v", text, err, CheckNew(text, text))
		}
		if got := Warning(text); !strings.Contains(got, want) || want == "" && got != "" {
			t.Errorf("%q: %q, want %q", text, got, want)
		}
	}
}
