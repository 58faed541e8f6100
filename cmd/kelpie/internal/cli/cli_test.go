package cli

import (
	"bytes"
	"strings"
	"testing"
	"time"

	"github.com/rs/zerolog"
	"github.com/spf13/cobra"
)

func TestDurations(t *testing.T) {
	t.Parallel()
	const day = 24 * time.Hour
	for text, want := range map[string]time.Duration{
		"1d": day, "2d12h": 60 * time.Hour, "1.5d": 36 * time.Hour, "0d": 0, "36500d": 36500 * day, "90s": 90 * time.Second, "0": 0,
		"": -1, "d": -1, "1": -1, "-1d": -1, "1d-1h": -1, "1h2d": -1, "1d1d": -1, "1d5": -1, "1 d": -1,
		"36500d1ns": -1, "36501d": -1, "99999999999d": -1, "1day": -1,
	} {
		got, err := ParseDuration(text)
		if want < 0 && err == nil || want >= 0 && (err != nil || got != want) {
			t.Errorf("parseDuration(%q) = %v, %v, want %v", text, got, err, want)
		}
	}
}

func TestTimes(t *testing.T) {
	t.Parallel()
	const (
		zone      = "has no time zone: append Z for UTC, or an offset such as +01:00"
		ambiguous = "is ambiguous: write year, month and day, such as 2027-01-31T08:30:00Z"
		other     = "must be a time such as 2027-01-31T08:30:00.250Z (RFC 3339)"
	)
	for text, want := range map[string]string{
		"2027-01-31T08:30:00.250Z":         "2027-01-31T08:30:00.250Z",
		"2027-01-31 08:30:00+01:00":        "2027-01-31T07:30:00.000Z", // date --rfc-3339, Python
		"2027-01-31 08:30:00.123456+00:00": "2027-01-31T08:30:00.123Z",
		"2027-01-31 08:30:00+01":           "2027-01-31T07:30:00.000Z", // PostgreSQL
		"2027-01-31T08:30:00+0100":         "2027-01-31T07:30:00.000Z", // PHP, date +%z
		"2027-01-31T08:30Z":                "2027-01-31T08:30:00.000Z",
		"2027-01-31T08:30":                 zone,
		"2027-01-31 08:30:00.5":            zone,
		"31.01.2027 08:30":                 ambiguous,
		"01/02/2027 08:30":                 ambiguous,
		"1/2/27":                           ambiguous,
		"2027-01-31":                       other,
		"2027-02-30T08:30:00Z":             other,
		"1801384200":                       other,
		"":                                 other,
		"1969-12-31T23:59:59Z":             "must be from 1970 to 9999-12-31T23:59:59Z",
	} {
		got, err := ParseTime(text)
		result := got.UTC().Format(TimeFormat)
		if err != nil {
			result = err.Error()
		}
		if result != want {
			t.Errorf("parseTime(%q) gives %s, want %s", text, result, want)
		}
	}
}

func TestAListIsOnePageInMemoryAndOneArray(t *testing.T) {
	t.Parallel()
	var b bytes.Buffer
	cmd := &cobra.Command{}
	cmd.SetOut(&b)
	l := NewOutput(cmd, false).Listing("A")
	for range pageRows*2 + 1 {
		if err := l.Add(nil, "x"); err != nil {
			t.Fatal(err)
		}
		if len(l.rows) >= pageRows {
			t.Fatalf("%d rows in memory", len(l.rows))
		}
	}
	if err := l.End(&b, ""); err != nil {
		t.Fatal(err)
	}
	if n, headers := bytes.Count(b.Bytes(), []byte("x\n")), bytes.Count(b.Bytes(), []byte("A\n")); n != pageRows*2+1 || headers != 1 {
		t.Errorf("%d rows and %d headers", n, headers)
	}
}

// Characters that change the direction of a line, break it or begin a command are removed or
// escaped.
func TestNothingThatIsPrintedDrivesATerminal(t *testing.T) {
	const hostile = "a\u202eb\u2028c\u009bd\x7fe\u2066ü"
	if got := OneLine(hostile); got != "ab c d eü" {
		t.Errorf("a cell: %q", got)
	}
	var text bytes.Buffer
	report(&text, &cobra.Command{}, WithHint(hostile, Failedf("%s\n%s", hostile, hostile)))
	if got, want := text.String(), "kelpie: ab c d eü\nkelpie: ab c d eü\nhint: ab c d eü\n"; got != want {
		t.Errorf("an error: %q, want %q", got, want)
	}
	text.Reset()
	log := zerolog.New(console(&text))
	log.Warn().Strs("list", []string{hostile}).Str("text", hostile).Msg(hostile)
	if got := text.String(); strings.ContainsAny(got, "\u202e\u2028\u009b\x7f\u2066") || !strings.Contains(got, "ab c d eü") {
		t.Errorf("the log: %q", got)
	}
	const escapes = `"a\u202eb\u2028c\u009bd\u007fe\u2066ü"`
	if got, err := EncodeJSON(hostile); string(got) != escapes || err != nil {
		t.Errorf("JSON: %s, %v", got, err)
	}
}
