package check

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/chaos/internal/evidence"
)

// playCrontab records the entry dump on web1, with a letter for each minute: s succeeds, f fails, - does not run,
// 2 runs twice, e starts early, h hangs for 150 s and then succeeds, and H never ends. A message is written
// "SECOND EVENT KEY WORDS", and its second counts from the first tick.
func (w *world) playCrontab(ticks string, change func(*evidence.CronTick), messages ...string) {
	begin := w.t
	for i, letter := range ticks {
		tick := evidence.CronTick{T: begin + int64(i)*60*second, Entry: "dump", Host: "web1", File: "backups", Period: time.Minute}
		run := evidence.CronRun{Start: tick.T, End: tick.T + 5*second, Succeeded: letter != 'f'}
		switch letter {
		case 'e':
			run.Start -= second
		case 'h':
			run.End = tick.T + 150*second
		case 'H':
			run.End, run.Succeeded = 0, false
		case '2':
			tick.Runs = append(tick.Runs, run)
		}
		if letter != '-' {
			tick.Runs = append(tick.Runs, run)
		}
		if change != nil {
			change(&tick)
		}
		w.h.CronTicks = append(w.h.CronTicks, tick)
	}
	for _, text := range messages {
		m := evidence.Message{Text: text}
		if _, err := fmt.Sscan(text, &m.T, &m.Event, &m.Key); err != nil {
			panic(err)
		}
		m.T = begin + m.T*second
		w.h.Messages = append(w.h.Messages, m)
	}
}

func TestEachTickOfACrontabRunsOnceOrIsReported(t *testing.T) {
	t.Parallel()
	serial := func(tick *evidence.CronTick) { tick.IsSerial = true }
	isSlow := func(tick *evidence.CronTick) { tick.Runs[0].IsOnTime = true }
	onAny := func(tick *evidence.CronTick) { tick.Host = "" }
	for name, tt := range map[string]struct {
		ticks    string
		change   func(*evidence.CronTick)
		messages []string
		want     string // in the violation; "" if there is none
	}{
		"all succeed":                            {"sss", nil, nil, ""},
		"a message excuses no second run":        {"s2s", nil, []string{"80 appeared line:dump web1"}, "ran 2 times"},
		"nor an early start":                     {"ses", nil, []string{"80 appeared line:dump web1"}, "1 s early"},
		"a failure is reported":                  {"sfs", nil, []string{"80 appeared line:dump web1"}, ""},
		"a failure is not reported":              {"sfs", nil, nil, "ran without success"},
		"the message is about another host":      {"sfs", nil, []string{"80 appeared line:dump web2 web10"}, "ran without success"},
		"the message is about another entry":     {"sfs", nil, []string{"80 appeared line:upload web1 dump"}, "ran without success"},
		"an open problem covers a later failure": {"fsfs", nil, []string{"20 appeared line:dump web1"}, ""},
		"an ended problem does not":              {"fsfs", nil, []string{"20 appeared line:dump web1", "100 ended line:dump"}, "ran without success"},
		"a run never ends":                       {"sHs", nil, nil, "ran without success"},
		"ticks are skipped behind a run":         {"h--s", serial, nil, ""},
		"but not after its end":                  {"h------s", serial, nil, "did not run"},
		"and not if overlaps are allowed":        {"h--s", nil, nil, "did not run"},
		"a reboot leaves a short gap":            {"s-s", nil, nil, "did not run"},
		"a summary names it":                     {"s-s", nil, []string{"300 summary short-gaps dump.web1 (01:01)"}, ""},
		"a late summary omits it":                {"s-s", nil, []string{"400 summary short-gaps dump.web2 (01:01) upload.web1 (01:01)"}, "did not run"},
		"the summary of the day came before":     {"s--s", nil, []string{"30 summary short-gaps upload.web1 (01:00)"}, ""},
		"a longer gap cannot wait for the next":  {"s---s", nil, []string{"30 summary short-gaps upload.web1 (01:00)"}, "did not run"},
		"a summary excuses no failure":           {"sfs", nil, []string{"300 summary short-gaps dump.web1 (01:01)"}, "ran without success"},
		"a slow run is still in progress":        {"sH", isSlow, nil, ""},
		"a blank file is reported":               {"s----", nil, []string{"40 appeared line:crontab web1 backups"}, ""},
		"another file is blank":                  {"s----", nil, []string{"40 appeared line:crontab web1 other"}, "did not run"},
		"a longer gap is not reported":           {"s----s", nil, nil, "did not run"},
		"a gap is reported as missed":            {"s----s", nil, []string{"430 appeared missed dump.web1"}, ""},
		"the gaps of others do not count":        {"s----s", nil, []string{"430 appeared missed upload.web1"}, "did not run"},
		"the host is reported as away":           {"s----s", nil, []string{"250 appeared unserved:kelpie.cron.web1"}, ""},
		"an entry of any host is missed":         {"s----s", onAny, []string{"430 appeared missed dump"}, ""},
		"an absent host does not explain that":   {"s----s", onAny, []string{"250 appeared unserved:kelpie.cron.web1"}, "did not run"},
		"an all-clear follows a success":         {"ffss", nil, []string{"20 appeared line:dump web1", "190 ended line:dump"}, ""},
		"an all-clear comes before the success":  {"fs", nil, []string{"20 appeared line:dump web1", "50 ended line:dump"}, "got an all-clear"},
		"an earlier success does not count":      {"sf-", nil, []string{"80 appeared line:dump web1", "170 ended line:dump"}, "got an all-clear"},
		"a late run ends in success":             {"h--", serial, []string{"80 appeared line:dump web1", "170 ended line:dump"}, ""},
		"a late run still hangs":                 {"h--", serial, []string{"80 appeared line:dump web1", "140 ended line:dump"}, "got an all-clear"},
		"a host is cleared while it is away":     {"s--", nil, []string{"90 appeared unserved:kelpie.cron.web1", "170 ended unserved:kelpie.cron.web1"}, "got an all-clear"},
		"a false alarm may end":                  {"s", nil, []string{"20 appeared line:dump web1", "50 ended line:dump"}, ""},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w := newWorld()
			w.once("x", "n1-a")
			w.playCrontab(tt.ticks, tt.change, tt.messages...)
			got := strings.Join(ruled(t, Judge(w.history()), crontabRule).Details, "\n")
			if (got == "") != (tt.want == "") || !strings.Contains(got, tt.want) {
				t.Errorf("the violations are %q, want %q", got, tt.want)
			}
		})
	}
}
