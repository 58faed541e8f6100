package jobdata

import (
	"errors"
	"strings"
	"testing"
	"time"
)

func TestARateIsReadAndWritten(t *testing.T) {
	t.Parallel()
	for text, tt := range map[string]struct {
		want    Rate
		written string
	}{
		"0":                   {Rate{}, "0"},
		"50/s":                {Rate{50, time.Second, 6}, "50/s"},
		"100/m":               {Rate{100, time.Minute, 1}, "100/m"},
		"5/10s":               {Rate{5, 10 * time.Second, 1}, "5/10s"},
		"100/m,burst=20":      {Rate{100, time.Minute, 20}, "100/m,burst=20"},
		"50/s,burst=6":        {Rate{50, time.Second, 6}, "50/s"},
		"50/s,burst=1":        {Rate{50, time.Second, 1}, "50/s,burst=1"},
		"1/d":                 {Rate{1, 24 * time.Hour, 1}, "1/d"},
		"100000/s":            {Rate{100_000, time.Second, 10_001}, "100000/s"},
		"1/ms":                {Rate{1, time.Millisecond, 101}, "1/ms"},
		"3/60s":               {Rate{3, time.Minute, 1}, "3/m"},
		"3/1m30s":             {Rate{3, 90 * time.Second, 1}, "3/90s"},
		"3/1.5s":              {Rate{3, 1500 * time.Millisecond, 1}, "3/1500ms"},
		" 7 / 2 Hours":        {Rate{7, 2 * time.Hour, 1}, "7/2h"},
		"10/minute, burst= 2": {Rate{10, time.Minute, 2}, "10/m,burst=2"},
	} {
		got, err := ParseRate("rate", text)
		if err != nil || got != tt.want || got.String() != tt.written {
			t.Errorf("%q is %#v, written %q, %v; want %#v and %q", text, got, got, err, tt.want, tt.written)
		}
		if again, err := ParseRate("rate", tt.written); again != tt.want || DecodeRate(EncodeRate(tt.want)) != tt.want {
			t.Errorf("%q comes back as %#v, %v, and from Redis as %#v", tt.written, again, err, DecodeRate(EncodeRate(tt.want)))
		}
	}
	if got := (Rate{Jobs: 50}).String(); got != "50/s" {
		t.Errorf("a rate with the defaults is written %q", got)
	}
}

func TestABadRateNamesItsRule(t *testing.T) {
	t.Parallel()
	for rule, texts := range map[string][]string{
		"must be like 50/s":                  {"", "5", "5/", "/s", "x/s", "1.5/s", "5/x", "5/0s", "5/s/s", "5/s,burst=", "5/s,b=2", "99999999999999999999/s"},
		"the number of jobs must be at":      {"0/s", "-1/s"},
		"the period must be 1ms to 1 year":   {"5/-1s", "1/100us", "1/1500us", "1000/367d", "1/9999999999999999d"},
		"must be 1 a day to 100000 a second": {"1/25h", "100001/s", "101/ms"},
		"the burst must be at least 1":       {"5/s,burst=0", "5/s,burst=-2", "1/d,burst=4000"},
	} {
		for _, text := range texts {
			got, err := ParseRate("--rate", text)
			if !errors.Is(err, BadInput) || got != (Rate{}) || !strings.HasPrefix(err.Error(), `--rate "`+text+`": `+rule) {
				t.Errorf("%q is %#v, %v; want the rule %q", text, got, err, rule)
			}
		}
	}
}
