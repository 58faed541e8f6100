package crontab

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	"golang.org/x/text/encoding/unicode"

	"github.com/kelpiehq/kelpie/internal/rules/cron"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/queue"
)

func sample(name string) []byte { return testkit.Must(os.ReadFile("../testdata/" + name)) }

func parse(text string) []Line { return testkit.Must(Parse("/etc/cron.d/test", []byte(text))) }

// describe has all of a line but its variables.
func describe(l Line) string {
	if l.Fault != "" {
		return "bad: " + l.Fault
	}
	return fmt.Sprintf("%s [%s] %s as %s: %q < %q; any=%v on=%v %v %s %v %v; warnings %q",
		l.Name, l.Cron, l.Zone, l.User, l.Command, l.Input, l.OnAny, l.On, l.Expect, l.Overlap, l.Expires, l.Timeout, l.Warnings)
}

func TestTheSamples(t *testing.T) {
	t.Parallel()
	const quiet, defaults = "warnings []", "any=false on=[] -1ns allow 1h0m0s 8760h0m0s"
	for file, lines := range map[string]map[int][]string{
		"cron.d/shop": {
			5:  {"shop.pg_dump-0ecb [30 2 * * *]  as postgres", "$(date +%F).gz", "only gzip can fail"},
			6:  {"shop.expire-carts-php-429f [5,35 * * * *]", "all output is redirected"},
			9:  {"shop.prune-8844 [0 0 * * SUN]", "8 # two months", quiet},
			10: {"shop.remind-e04b", `"/opt/shop/remind" < "Dear team,\n\nthe stock list is due.\n"`, quiet},
		},
		"crontabs/deploy": {
			5:  {"deploy.task-7841", "as deploy", " allow ", "PATH keeps its $"},
			6:  {"deploy.task-5386", quiet},
			7:  {"deploy.digest-sh-ef86 [0 8 * * MON-FRI]"},
			8:  {"deploy.digest-sh-99a5 [0 10 * * SUN,SAT]"},
			11: {"deploy.close-month-sh-463d [15 0 1 * *] Asia/Tokyo", "cron has ignored it"},
		},
		"cron.d/fleet": {
			3:  {"fleet.clean-tmp-9a74", defaults},
			7:  {"backup [", "on=[db1] 6h0m0s allow 1h0m0s 12h0m0s"},
			10: {"fleet.warm-cache-79d1 [*/5 * * * *]", "on=[web*] -1ns allow"},
			13: {"invoices [", "any=true on=[] -1ns allow 12h0m0s"},
			16: {"fleet.follow-feed-cad4", "-2ns skip"},
		},
		"cron.d/traps": {
			2:  {`"tar -czf /srv/etc-$(date +"`, `write \\%`},
			3:  {"if TEST"},
			4:  {"[0 0 * * *]"},
			5:  {"[]  as root"},
			6:  {"[0 5 */2 * +MON]"},
			7:  {"[]  as root", quiet},
			8:  {`bad: minute "61"`},
			9:  {"as /opt/ops/no-user"}, // package table knows the users
			11: {"bad: ", "did you mean expect?"},
			12: {`restart-agent &"`, quiet},
			13: {`"/opt/ops/last"`},
		},
		"cron.d/windows": {1: {"windows.from-windows-ef05", `"/opt/ops/from-windows" <`}},
	} {
		got := testkit.Must(Parse("/etc/"+file, sample(file)))
		if len(got) != len(lines) {
			t.Errorf("%s has %d lines, want %d", file, len(got), len(lines))
		}
		for _, l := range got {
			for _, part := range lines[l.Number] {
				if !strings.Contains(describe(l), part) {
					t.Errorf("%s:%d lacks %q: %s", file, l.Number, part, describe(l))
				}
			}
		}
	}
}

func TestAVariableCountsForTheLinesBelowIt(t *testing.T) {
	t.Parallel()
	lines := testkit.Must(Parse("/etc/cron.d/shop", sample("cron.d/shop")))
	get := func(l Line, name string) string { return fmt.Sprint(l.Getenv(name)) }
	got := []string{get(lines[0], "DUMPS"), get(lines[0], "MAILTO"), get(lines[0], "SHELL"), get(lines[2], "MAILTO"), get(lines[2], "SHELL")}
	if want := []string{"/srv/dumpstrue", "ops@example.comtrue", "false", "true", "/bin/bashtrue"}; !reflect.DeepEqual(got, want) {
		t.Errorf("%q, want %q", got, want)
	}
}

func TestTheLastLineOfATextReadsAs(t *testing.T) {
	t.Parallel()
	const job = "\n0 1 * * * root x"
	for text, want := range map[string]string{
		"0 1 * * root x":                      `bad: weekday "root"`,
		"0 1 *":                               "bad: it needs five fields",
		"0 1 * * * root":                      "bad: the command is missing",
		"5/10 * * * * root x":                 `bad: minute "5/10"`,
		"*/0 * * * * root x":                  `bad: minute "*/0"`,
		"0\u00a01 * * * root x":               "bad: this line has a no-break space",
		"0 1 * * * root\u202fx y":             "bad: this line has a no-break space or a similar character (U+202F)",
		"0 1 * * * root x\u00a0-v":            "the command has a no-break space",
		"A=\u00a0b" + job:                     "the setting has a no-break space",
		"0 0 L * * root x":                    `bad: day "L"`,
		"@every 5m root x":                    "bad: \"@every\": the short forms",
		`A="open`:                             "bad: it is neither a job",
		"export A=1":                          "bad: it is neither a job",
		`0 1 * * * root rm -r /tmp/old \`:     "bad: it ends with a backslash",
		"0 1 * * * root x # kelpie: on=db1":   "bad: the options are part of its command",
		"CRON_TZ=Berlin" + job:                `bad: CRON_TZ: zone "Berlin"`,
		job + "\n# kelpie: on=db1":            "bad: no line follows",
		"# kelpie: on=any" + job:              "bad: on=any needs the option name",
		"# kelpie: on = db1" + job:            "bad: option on: needs a value",
		"# kelpie: on=a on=b" + job:           "bad: option on: is given twice",
		"# kelpie: on=[a" + job:               "bad: option on",
		"# kelpie: expect=soon" + job:         "bad: option expect",
		"# kelpie: timeout=0s" + job:          "bad: option timeout",
		"# kelpie: name=a/b" + job:            "bad: option name",
		"# kelpie: moved here in May" + job:   `bad: "moved" is no option`,
		"#Kelpie on=DB1,web*" + job:           "on=[db1 web*]",
		"# kelpie: name=a, expires=2d" + job:  "a [0 1 * * *]",
		"# kelpie is a dog" + job:             "test.x-",
		"# kelpie: on=db1\n#@daily a b" + job: "on=[]", // the options belong to the line that is turned off
		"* * * * * root run-one x":            " skip ",
		"0-59 */1 * * * root x":               " allow ",
		"0 0 * * Friday,7 root x":             "[0 0 * * SUN,FRI]",
		"0 0 1-31 * 1 root x":                 "[0 0 * * *]",
		"0 0 * * 5-1 root x":                  "[]",
		`0 0 * * * root a \\ \% \n%b\%%`:      `"a \\ % \\n" < "b%\n"`,
		"0 0 * * * root a &>/dev/null":        "never fails",
		"0 0 * * * root a || b 'c|d' 2>&1":    "warnings []",
		"0 0 * * * root a >/dev/null":         "warnings []",
		job + job + job:                       "-2 [",
	} {
		lines := parse(text)
		if got := describe(lines[len(lines)-1]); !strings.Contains(got, want) {
			t.Errorf("%q: %s\nwant %q", text, got, want)
		}
	}
}

func TestOnComparesTheWholeNameAndItsFirstPart(t *testing.T) {
	t.Parallel()
	l := parse("# kelpie: on=db1,*.eu\n@daily root x")[0]
	for host, want := range map[string]bool{"db1": true, "DB1.example.com": true, "web1.eu": true, "db10": false, "web.db1": false} {
		if l.RunsOn(host) != want {
			t.Errorf("%s: want %v", host, want)
		}
	}
}

func TestAFileReadsTheSameHoweverItIsSaved(t *testing.T) {
	t.Parallel()
	clean := string(sample("cron.d/fleet")) + string(sample("cron.d/shop"))
	windows := strings.ReplaceAll(clean, "\n", "\r\n")
	for how, text := range map[string]string{
		"Windows":         windows,
		"with a mark":     "\ufeff" + windows,
		"UTF-16":          testkit.Must(unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().String(windows)),
		"old Mac":         strings.ReplaceAll(clean, "\n", "\r"),
		"no last newline": strings.TrimSpace(clean),
		"indented":        "\t" + strings.ReplaceAll(clean, "\n", "\n  "),
		"Latin-1":         strings.Replace(clean, "The same", "Gr\xfc\xdfe", 1),
	} {
		if !reflect.DeepEqual(parse(text), parse(clean)) {
			t.Errorf("%s: %+v", how, parse(text))
		}
	}
}

func TestAFileThatIsNoCrontabIsRefused(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{
		strings.Repeat("#", MaxBytes+1):        "larger than 1 MiB",
		strings.Repeat("#\n", maxLines+1):      "more than 10,000 lines",
		"0\x00 \x001\x00":                      "NUL bytes",
		strings.Repeat("@daily a b\n", 10_000): "<nil>",
	} {
		if _, err := Parse("/a", []byte(text)); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%.20q: %v, want %q", text, err, want)
		}
	}
}

// checkAnyText holds for all input: a line without a fault makes a schedule that a node accepts.
func checkAnyText(t *testing.T, text []byte) {
	lines, _ := Parse("/etc/cron.d/test", text)
	for _, l := range lines {
		if l.Fault != "" || l.Cron == "" {
			continue
		}
		s := queue.Schedule{Name: l.Name, Cron: l.Cron, Zone: l.Zone, Overlap: l.Overlap, Expect: l.Expect}
		s.Job.Kind, s.Job.Expires, s.Job.Timeout = l.Name, l.Expires, l.Timeout
		if _, err := cron.Parse(l.Cron, l.Zone, time.Unix(0, 0)); err != nil {
			t.Fatalf("%q: %v", text, err)
		}
		if err := s.Check(); err != nil && !strings.Contains(err.Error(), cron.ErrNever.Error()) {
			t.Fatalf("%q: %v", text, err)
		}
		if strings.Contains(l.Command, "\n") {
			t.Fatalf("%q: the command has two lines", text)
		}
	}
}

func allSamples() (all [][]byte) {
	for _, path := range testkit.Must(filepath.Glob("../testdata/*/*")) {
		all = append(all, testkit.Must(os.ReadFile(path)))
	}
	return all
}

func FuzzParse(f *testing.F) {
	for _, text := range allSamples() {
		f.Add(text)
	}
	f.Fuzz(checkAnyText)
}

func TestDamagedSamplesGiveFaultsOrValidSchedules(t *testing.T) {
	t.Parallel()
	const marks = "*/,-0179 \t\n\r%\\\"'=#@:\xff\x00a"
	random := rand.New(rand.NewPCG(1, 2))
	for _, text := range allSamples() {
		for range 200 {
			damaged := []byte(string(text))
			for range 1 + random.IntN(8) {
				damaged[random.IntN(len(damaged))] = marks[random.IntN(len(marks))]
			}
			checkAnyText(t, damaged)
		}
	}
}
