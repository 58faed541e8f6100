package webhook

import (
	"bytes"
	"io"
	"net/http"
	"strconv"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/kelpiehq/kelpie/queue"
	"github.com/kelpiehq/kelpie/queue/queuetest"
)

func TestTenAttemptsTakeADay(t *testing.T) {
	t.Parallel()
	r := receive(t, status(404))
	h := handler(t, Options{})
	s := queuetest.New(t)
	job, err := Kind.Enqueue(t.Context(), s.Client(), Request{URL: r.URL}, queue.JobOptions{MaxAttempts: 12})
	if err != nil {
		t.Fatal(err)
	}
	for i, want := range []time.Duration{
		5 * time.Second, time.Minute, 5 * time.Minute, 15 * time.Minute, time.Hour, 2 * time.Hour, 4 * time.Hour, 7 * time.Hour, 10 * time.Hour,
		10 * time.Hour, 10 * time.Hour,
	} {
		o := queuetest.Work(t, s, Kind, h.Deliver)
		if o.ID != job || o.State != queue.Delayed || o.Delay < want || o.Delay > want+want/10 {
			t.Fatalf("after attempt %d: %v; want a wait of %v", i+1, o, want)
		}
		s.Advance(o.Delay)
	}
	if o := queuetest.Work(t, s, Kind, h.Deliver); o.State != queue.Dead {
		t.Errorf("the last attempt: %v", o)
	}
}

func TestOtherWebhooksWaitByTheirBackoff(t *testing.T) {
	t.Parallel()
	asks := receive(t, func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Retry-After", "30")
		w.WriteHeader(503)
	})
	r := receive(t, status(500))
	h := handler(t, Options{})
	for name, tt := range map[string]struct {
		url  string
		o    queue.JobOptions
		want time.Duration
	}{
		"fewer attempts":             {r.URL, queue.JobOptions{MaxAttempts: 9}, time.Second},
		"a backoff of its own":       {r.URL, queue.JobOptions{Backoff: queue.Backoff{Growth: queue.Constant, Base: 2 * time.Second}}, 2 * time.Second},
		"the receiver asks for more": {asks.URL, queue.JobOptions{}, 30 * time.Second},
	} {
		s := queuetest.New(t)
		if _, err := Kind.Enqueue(t.Context(), s.Client(), Request{URL: tt.url}, tt.o); err != nil {
			t.Fatal(err)
		}
		if o := queuetest.Work(t, s, Kind, h.Deliver); o.Delay < tt.want || o.Delay > tt.want+tt.want/10 {
			t.Errorf("%s: %v; want a wait of %v", name, o, tt.want)
		}
	}
}

var noon = time.Date(2030, 1, 2, 12, 0, 0, 0, time.UTC)

func TestRetryAfter(t *testing.T) {
	t.Parallel()
	const day = 24 * time.Hour
	date := func(d time.Duration) string { return noon.Add(d).Format(http.TimeFormat) }
	for name, tt := range map[string]struct {
		values []string
		date   string // the answer's own
		want   time.Duration
		ok     bool
	}{
		"seconds":                               {[]string{"5"}, "", 5 * time.Second, true},
		"zero":                                  {[]string{"0"}, "", 0, true},
		"leading zeros":                         {[]string{"0005"}, "", 5 * time.Second, true},
		"more than a day is a day":              {[]string{"99999999"}, "", day, true},
		"more than fits is a day":               {[]string{"99999999999999999999999"}, "", day, true},
		"negative":                              {[]string{"-1"}, "", 0, false},
		"with a plus":                           {[]string{"+5"}, "", 0, false},
		"a fraction":                            {[]string{"1.5"}, "", 0, false},
		"an exponent":                           {[]string{"1e12"}, "", 0, false},
		"letters":                               {[]string{"abc"}, "", 0, false},
		"digits of another script":              {[]string{"٥"}, "", 0, false},
		"empty":                                 {[]string{""}, "", 0, false},
		"absent":                                {nil, "", 0, false},
		"a date by our clock":                   {[]string{date(10 * time.Second)}, "", 10 * time.Second, true},
		"a date counts from the answer's date":  {[]string{date(-time.Hour)}, date(-time.Hour - 10*time.Second), 10 * time.Second, true},
		"a clock that is ahead changes nothing": {[]string{date(time.Hour)}, date(time.Hour - 10*time.Second), 10 * time.Second, true},
		"an unreadable date of the answer":      {[]string{date(10 * time.Second)}, "yesterday", 10 * time.Second, true},
		"a date in the past":                    {[]string{date(-10 * time.Second)}, date(0), 0, true},
		"a date next year is a day":             {[]string{date(365 * day)}, date(0), day, true},
		"the old form of dates":                 {[]string{noon.Add(10 * time.Second).Format("Monday, 02-Jan-06 15:04:05 GMT")}, date(0), 10 * time.Second, true},
		"the oldest form of dates":              {[]string{noon.Add(10 * time.Second).Format(time.ANSIC)}, date(0), 10 * time.Second, true},
		"of two the longer":                     {[]string{"5", "7"}, "", 7 * time.Second, true},
		"of two the one that can be read":       {[]string{"soon", "7"}, "", 7 * time.Second, true},
		"seconds and a date":                    {[]string{"5", date(10 * time.Second)}, date(0), 10 * time.Second, true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			h := http.Header{"Retry-After": tt.values}
			if tt.date != "" {
				h.Set("Date", tt.date)
			}
			if got, ok := retryAfter(h, noon, day); got != tt.want || ok != tt.ok {
				t.Errorf("got %v, %v; want %v, %v", got, ok, tt.want, tt.ok)
			}
		})
	}
}

// Case C156.
func TestRetryAfterIsHonouredOnEveryAnswerThatIsTriedAgain(t *testing.T) {
	t.Parallel()
	date := func(d time.Duration) string { return noon.Add(d).Format(http.TimeFormat) }
	for name, tt := range map[string]struct {
		values []string
		wait   time.Duration // 0: the backoff alone
	}{
		"five seconds":       {[]string{"5"}, 5 * time.Second},
		"a date in 10 s":     {[]string{date(10 * time.Second)}, 10 * time.Second},
		"a date in the past": {[]string{date(-10 * time.Second)}, 0},
		"-1":                 {[]string{"-1"}, 0},
		"0":                  {[]string{"0"}, 0},
		"abc":                {[]string{"abc"}, 0},
		"1e12":               {[]string{"1e12"}, 0},
		"99999999":           {[]string{"99999999"}, 24 * time.Hour},
		"two headers":        {[]string{"5", "9"}, 9 * time.Second},
	} {
		for code, want := range map[int]fate{408: again, 425: again, 429: again, 500: again, 503: again, 404: again, 200: delivered, 410: discarded} {
			t.Run(name+" on "+strconv.Itoa(code), func(t *testing.T) {
				t.Parallel()
				r := receive(t, func(w http.ResponseWriter, _ *http.Request) {
					w.Header()["Retry-After"] = tt.values
					w.Header().Set("Date", date(0)) // years from our clock
					w.WriteHeader(code)
				})
				v := try(t, handler(t, Options{}), Request{URL: r.URL})
				wait := tt.wait
				if want != again {
					wait = 0
				}
				if v.fate != want || v.wait != wait {
					t.Errorf("fate %v after %v, want %v after %v", v.fate, v.wait, want, wait)
				}
			})
		}
	}
}

func FuzzRetryAfter(f *testing.F) {
	for _, seed := range []string{"5", "-1", "1e12", "99999999999999999999", noon.Format(http.TimeFormat), noon.Format(time.ANSIC), "Sunday, 06-Nov-94 08:49:37 GMT", ""} {
		f.Add(seed, noon.Format(http.TimeFormat))
		f.Add("7", seed)
	}
	f.Fuzz(func(t *testing.T, value, date string) {
		h := http.Header{"Retry-After": {value}, "Date": {date}}
		wait, ok := retryAfter(h, noon, time.Hour)
		if wait < 0 || wait > time.Hour || !ok && wait != 0 {
			t.Errorf("%q from %q: %v, %v", value, date, wait, ok)
		}
		if n, err := strconv.ParseUint(value, 10, 16); err == nil && (!ok || wait != min(time.Duration(n)*time.Second, time.Hour)) {
			t.Errorf("%q: %v, %v", value, wait, ok)
		}
	})
}

func TestFailureKeepsStatusAndBeginning(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct{ body, want string }{
		"no body":            {"", "answer 500 Internal Server Error"},
		"a short one":        {" no such\ntable\n", "answer 500 Internal Server Error: no such\ntable"},
		"control characters": {"a\x00b\x1b[31mc\u0085", "answer 500 Internal Server Error: a\ufffdb\ufffd[31mc\ufffd"},
		"no UTF-8":           {"gr\xfc\xdf", "answer 500 Internal Server Error: gr\ufffd"},
		"cut in the middle":  {strings.Repeat("é", 600), "answer 500 Internal Server Error: " + strings.Repeat("é", 512) + " ... (cut at 1 KiB)"},
		"exactly 1 KiB":      {strings.Repeat("x", 1024), "answer 500 Internal Server Error: " + strings.Repeat("x", 1024)},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := receive(t, func(w http.ResponseWriter, _ *http.Request) {
				w.WriteHeader(500)
				io.WriteString(w, tt.body)
			})
			if v := try(t, handler(t, Options{}), Request{URL: r.URL}); v.err.Error() != tt.want {
				t.Errorf("%q\nwant %q", v.err, tt.want)
			}
		})
	}
}

func TestAnswerIsReadByItsCharsetAndCoding(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct{ mime, coding, length, body, want string }{
		"Latin-1":                       {"text/html; charset=ISO-8859-1", "", "", "gr\xfc\xdf", ": grüß"},
		"charset in quotes":             {`text/html; charset="windows-1252"`, "", "", "5 \x80", ": 5 €"},
		"Japanese":                      {"text/plain; charset=Shift_JIS", "", "", "\x93\xfa\x96{", ": 日本"},
		"Latin-1 becomes longer":        {"text/html; charset=latin1", "", "", strings.Repeat("\xe9", 1024), ": " + strings.Repeat("é", 512) + " ... (cut at 1 KiB)"},
		"unknown charset":               {"text/html; charset=klingon", "", "", "gr\xfc\xdf", ": gr\ufffd"},
		"gzip":                          {"text/html", "gzip", "12000", strings.Repeat("\x1f", 12000), ": (gzip, 12 KiB)"},
		"gzip of unknown length":        {"text/html", "gzip", "", strings.Repeat("\x1f", 30<<10), ": (gzip, 30 KiB)"},
		"a long one of unknown length":  {"text/html", "br", "", strings.Repeat("\x1f", 100<<10), ": (br, more than 64 KiB)"},
		"a short one":                   {"text/html", "gzip", "", "\x1f\x8b", ": (gzip, 2 B)"},
		"no coding by name":             {"text/plain", "identity", "", "plain", ": plain"},
		"compressed, and nothing in it": {"text/html", "gzip", "", "", ""},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := receive(t, func(w http.ResponseWriter, _ *http.Request) {
				w.Header().Set("Content-Type", tt.mime)
				if tt.coding != "" {
					w.Header().Set("Content-Encoding", tt.coding)
				}
				if tt.length != "" {
					w.Header().Set("Content-Length", tt.length)
				}
				w.WriteHeader(500)
				_ = http.NewResponseController(w).Flush() // without a length of its own
				io.WriteString(w, tt.body)
			})
			if v := try(t, handler(t, Options{}), Request{URL: r.URL}); v.err.Error() != "answer 500 Internal Server Error"+tt.want {
				t.Errorf("%q\nwant %q", v.err, tt.want)
			}
		})
	}
}

// Case C094.
func TestEndlessErrorPageIsCut(t *testing.T) {
	t.Parallel()
	page := bytes.Repeat([]byte("<p>\xff\x00\n"), 10_000)
	sent := make(chan int, 1)
	r := receive(t, func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(500)
		total := 0
		for total < 100<<20 {
			n, err := w.Write(page)
			if total += n; err != nil {
				break
			}
		}
		sent <- total
	})
	v := try(t, handler(t, Options{}), Request{URL: r.URL})
	if text := v.err.Error(); v.fate != again || len(text) > 2<<10 || !utf8.ValidString(text) || !strings.HasSuffix(text, "(cut at 1 KiB)") {
		t.Errorf("fate %v, %d bytes: %.100q", v.fate, len(text), text)
	}
	if n := <-sent; n >= 100<<20 {
		t.Errorf("all of its %d bytes were read", n)
	}
}
