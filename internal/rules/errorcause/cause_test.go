package errorcause

import (
	"strings"
	"testing"
)

const (
	python = "Traceback (most recent call last):\n  File \"/srv/sync.py\", line 9, in <module>\n    main()\n    ~~~~^^\n"
	node   = "/srv/sync.js:3\n  throw err;\n  ^\n\n"
	frames = "\n    at main (/srv/sync.js:3:9)\n    at node:internal/main/run_main_module:28:49"
	golang = "\n\ngoroutine 1 [running]:\nmain.failOver()\n\t/srv/errors/main.go:8 +0x1d"
)

// In each output, WHO stands for what differs from job to job, and WHY for what tells the causes apart.
func TestOutputsWithTheSameCauseGetTheSameText(t *testing.T) {
	for name, output := range map[string]string{
		"the last line":              "starting sync of WHO\nsync failed: WHY",
		"a line without a signal":    "starting sync\nWHY",
		"an indented line":           "starting sync\n  WHY",
		"a general last line":        "starting sync of WHO\nerror: WHY\nsync failed",
		"a clean-up":                 "starting sync of WHO\ncannot sync: WHY\nremoving the lock\ndone",
		"buffered standard output":   "WHY\nstarting sync",
		"a usage after the error":    "sync: invalid input: WHY\n" + strings.Repeat("  --flag\n", 9) + "  --timeout",
		"an early trouble":           "starting\nfailed to cache WHO\n" + strings.Repeat("copying\n", 9) + "fatal: WHY",
		"an error without a trace":   "starting sync of WHO\nError: the cache is cold\nWHY",
		"a long output":              "starting sync of WHO\ncopyi\n[5120 bytes left out]\nror WHO\nfatal: WHY",
		"line ends of Windows":       "starting sync of WHO\r\nfatal: WHY\r\n",
		"Python":                     "starting sync of WHO\n" + python + "ValueError: WHY",
		"Python, any class":          "starting sync of WHO\n" + python + "shop.Declined: WHY\nsynced WHO",
		"Python, details":            python + "psycopg.errors.CheckViolation: WHY\nDETAIL:  Failing row contains (WHO).",
		"Python, the inner cause":    python + "OSError: WHY\n\nThe above exception was the direct cause of the following exception:\n\n" + python + "SyncError: gave up",
		"Python, the outer cause":    python + "KeyError: 'a'\n\nDuring handling of the above exception, another exception occurred:\n\n" + python + "SyncError: WHY",
		"Python, caught before":      python + "OSError: the cache is cold\nsyncing WHO\nsync failed: WHY",
		"Python in a crontab":        "Traceback (most recent call last):\n…\nrun()\nValueError: WHY\nDETAIL: Key (WHO) exists.",
		"Node.js":                    "starting sync of WHO\n" + node + "Error: WHY" + frames + " {\n  user: WHO\n}\n\nNode.js v22.1.0",
		"Node.js, the inner cause":   node + "TypeError: fetch failed" + frames + " {\n  [cause]: Error: WHY" + frames + "\n}\n\nNode.js v22.1.0",
		"Node.js throws a string":    "/srv/sync.js:3\nthrow why\n^\nWHY\n(Use `node --trace-uncaught ...` to show where the exception was thrown)\n\nNode.js v22.1.0",
		"Go":                         "starting sync of WHO\npanic: WHY" + golang + "\nexit status 2",
		"Java":                       "starting sync of WHO\nException in thread \"main\" java.lang.RuntimeException: gave up\n\tat Sync.main(Sync.java:3)\nCaused by: java.io.IOException: WHY\n\t... 1 more",
		"Ruby":                       "starting sync of WHO\nsync.rb:3:in 'run': WHY (RuntimeError)\n\tfrom sync.rb:9:in '<main>'",
		"Rust":                       "starting sync of WHO\nthread 'main' panicked at src/main.rs:2:5:\nWHY\nnote: run with `RUST_BACKTRACE=1` environment variable to display a backtrace",
		"a long line before the end": "error: " + strings.Repeat("long ", 100) + "\nWHY",
	} {
		for _, exit := range []string{"exit 1: ", "signal 6 (aborted): ", "run sync: exit status 3: "} {
			errorOf := func(who, why string) string {
				return exit + strings.NewReplacer("WHO", who, "WHY", why).Replace(output)
			}
			text := Text(errorOf("ada", "disk 7 is full"))
			if same := Text(errorOf("bob", "disk 12 is full")); same != text || !strings.HasPrefix(text, exit[:6]) {
				t.Errorf("%s: one cause has the texts %q and %q", name, text, same)
			}
			if Text(errorOf("ada", "over the quota")) == text {
				t.Errorf("%s: two causes have the text %q", name, text)
			}
			if line := Line(errorOf("ada", "disk 7 is full")); !strings.Contains(line, "disk 7 is full") || strings.Contains(line, "\n") || len(line) > 250 {
				t.Errorf("%s: the line is %q", name, line)
			}
		}
	}
}

func TestAnHTTPStatusTellsCausesApart(t *testing.T) {
	for _, form := range []string{
		"exit 1: " + python + "urllib.error.HTTPError: HTTP Error NNN: ", "HTTPError: HTTP Error NNN:", "HTTP NNN", "HTTP/1.1 NNN", "HTTPError: NNN",
		"NNN Server Error: None for url: https://example.org/ID", "curl: (22) The requested URL returned error: NNN", "order ID: status=NNN",
		"order ID: status_code=NNN", `{"statusCode":NNN,"order":ID}`, "Error code: NNN - order ID", "Response code NNN (order ID)",
		"the shop responded with NNN.", "answer NNN", "answer NNN: order ID", "answer NNN (asks to wait IDs)",
	} {
		text := func(status, id string) string {
			return Text(strings.NewReplacer("NNN", status, "ID", id).Replace(form))
		}
		if got := text("520", "17"); !strings.Contains(got, "520") || got != text("520", "404") {
			t.Errorf("%q has the texts %q and %q", form, got, text("520", "404"))
		}
	}
	for _, other := range []string{"order 503 failed", "error: 503.5 s", "error 503-a7", "error 5031", "got 503,000 rows", "barcode 503"} {
		if got := Text(other); strings.Contains(got, "503") {
			t.Errorf("%q has the text %q", other, got)
		}
	}
}

// Silences contain the codes of these texts.
func TestErrorsThatNameTheirCauseFirstKeepTheirText(t *testing.T) {
	for text, want := range map[string]string{
		"exit 1: " + python + "ValueError: no order 7":                   "exit 1: Traceback (most recent call last): ValueError: no order #",
		"exit 1: " + node + "Error: no order 7" + frames:                 "exit 1: /srv/sync.js:# Error: no order #",
		"exit 2: panic: no order 7" + golang:                             "exit 2: panic: no order #",
		"panic: no order 7" + golang:                                     "panic: no order #",
		"ValueError: no order 7\n\n" + python + "ValueError: no order 7": "ValueError: no order #",
		"answer 502 Bad Gateway: <html>\n<p>ray ada</p>":                 "answer # Bad Gateway: <html>",
		"signal 9 (killed): starting\ncopying ada":                       "signal # (killed): starting",
		"cut short, exit 143: time is up: starting\ncopying ada":         "cut short, exit 143: time is up: starting",
		"exit 1: 17\n18": "exit 1: #",
	} {
		if got := Text(text); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func FuzzAnyErrorHasOneLine(f *testing.F) {
	f.Add("exit 1: \n\n")
	f.Add("exit 1:   File \"a\nb")
	f.Add("exit 1: a\n[1 bytes left out]\nb")
	f.Fuzz(func(t *testing.T, text string) {
		if got := Line(text) + Text(text); strings.Contains(got, "\n") {
			t.Errorf("%q gives %q", text, got)
		}
	})
}
