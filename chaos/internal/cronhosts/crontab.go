package cronhosts

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/chaos/history"
	"github.com/kelpiehq/kelpie/chaos/internal/evidence"
)

// To judge Kelpie's reports about crontabs, the judge must know independently of Kelpie what has really run. So
// every entry of the hosts' crontab runs the same shell program, which records its own start and end in a file.
// This file defines the entries and that program. At the end of a run it joins the records with the ticks (the
// times at which each entry was due), and writes them into the history.

const (
	programFile = "program"
	recordsFile = "records" // in the folder of each host

	failingEntry = "invoices"
	hangingEntry = "upload"
	blankEntry   = "dump"

	firstFile, blankFile = "first", "second" // the two crontabs of each host
)

// entry is one job of the crontab.
type entry struct {
	name     string
	minutes  int           // the time between two ticks
	seconds  int           // how long a run takes
	isSerial bool          // the entry has overlap=skip, so a tick is skipped while the last run goes on
	expect   time.Duration // the entry's option "expect"; 0 for the default
	onAny    bool          // the entry has on=any, so a tick runs on one host and not on each
}

// file returns the name of the entry's crontab.
func (e entry) file() string {
	if e.name == blankEntry {
		return blankFile
	}
	return firstFile
}

// longestRun returns how long a healthy run takes at most. Its program counts seconds, which stretch on a busy machine.
func (e entry) longestRun() time.Duration { return time.Duration(e.seconds) * time.Second * 5 / 4 }

// The judge recognizes an entry in the text of a message by its name. So no name is a word that Kelpie's messages
// use, and there are at most five entries, since a message names no more.
var entries = []entry{
	{name: failingEntry, minutes: 1, seconds: 2},
	{name: hangingEntry, minutes: 1, isSerial: true, expect: time.Minute}, // a hang is reported within the run
	{name: blankEntry, minutes: 1, seconds: 20, isSerial: true},           // long enough for a fault to hit it
	{name: "mirror", minutes: 2, seconds: 150},                            // it outlasts its period, and still runs at each tick
	{name: "digest", minutes: 1, expect: 2 * time.Minute, onAny: true},    // an outage costs this entry its ticks
}

// program is what each entry runs. It appends a line to the host's records when it starts, and another when it ends.
// It prints nothing, so it outlives an agent that is killed.
const program = `name=$1 left=$2
record() { echo "$1 $name $KELPIE_JOB_DUE_AT $$ $(date +%s)" >>"$HOST_FOLDER/` + recordsFile + `"; }
record started
while [ "$left" -gt 0 ] || [ -e "$HOST_FOLDER/$name.hang" ]; do
	sleep 1
	left=$((left - 1))
	if [ -e "$HOST_FOLDER/` + string(PowerOff) + `" ]; then record cut-off; exit 1; fi
done
if [ -e "$HOST_FOLDER/$name.fail" ]; then record failed; exit 1; fi
record succeeded
`

// writeCrontabs writes the two files of a host. The second has only blankEntry, and is empty if isBlank is true.
func writeCrontabs(folder string, isBlank bool) error {
	texts := map[string]string{firstFile: "MAILTO=\"\"\n", blankFile: "MAILTO=\"\"\n"}
	for _, e := range entries {
		options := "name=" + e.name
		if e.isSerial {
			options += " overlap=skip"
		}
		if e.expect > 0 {
			options += " expect=" + e.expect.String()
		}
		if e.onAny {
			options += " on=any"
		}
		texts[e.file()] += fmt.Sprintf("# kelpie: %s\n*/%d * * * * sh \"$PROGRAM\" %s %d\n", options, e.minutes, e.name, e.seconds)
	}
	if isBlank {
		texts[blankFile] = ""
	}
	first := filepath.Join(folder, firstFile)
	if _, err := os.Stat(first); err != nil { // it never changes, so its entry with on=any keeps its revision
		if err := os.WriteFile(first, []byte(texts[firstFile]), 0o600); err != nil {
			return err
		}
	}
	return os.WriteFile(filepath.Join(folder, blankFile), []byte(texts[blankFile]), 0o600)
}

// series is an entry on one host, or an entry with on=any. Kelpie has one schedule for each.
type series struct {
	entry
	host string
}

func (s series) schedule() string { return strings.TrimSuffix(s.name+"."+s.host, ".") }

func allSeries() (all []series) {
	for _, e := range entries {
		if e.onAny {
			all = append(all, series{entry: e})
			continue
		}
		for _, host := range evidence.CronHosts {
			all = append(all, series{e, host})
		}
	}
	return all
}

// record is a run of an entry's program, with the tick for which it was started.
type record struct {
	entry, host string
	tick        time.Time
	evidence.CronRun
}

// readRecords parses the records of a host. toT converts a time to the clock of the history.
func readRecords(host, text string, toT func(time.Time) int64) (all []*record, _ error) {
	byProcess := map[string]*record{}
	for line := range strings.Lines(text) {
		var event, name, due, pid string
		var unix int64
		_, errFields := fmt.Sscan(line, &event, &name, &due, &pid, &unix)
		tick, err := time.Parse(time.RFC3339, due)
		if err := errors.Join(errFields, err); err != nil {
			return nil, fmt.Errorf("the records of %s: %q: %w", host, line, err)
		}
		at := toT(time.Unix(unix, 0))
		switch r := byProcess[pid]; {
		case event == "started":
			r = &record{name, host, tick, evidence.CronRun{Start: at}}
			byProcess[pid] = r
			all = append(all, r)
		case r == nil:
			return nil, fmt.Errorf("the records of %s: %q ends a run that has not started", host, line)
		default:
			r.End = at
			r.Succeeded, r.IsCutOff = event == "succeeded", event == "cut-off"
		}
	}
	return all, nil
}

// writeTicks writes each tick from the first one until the time end, with its runs. It also writes each later tick
// that has a run, because such a run has started early.
func (h *Hosts) writeTicks(end time.Time) error {
	offset := history.Now() - time.Now().UnixMicro()
	toT := func(t time.Time) int64 { return t.UnixMicro() + offset }
	var records []*record
	for _, host := range evidence.CronHosts {
		text, err := os.ReadFile(filepath.Join(h.folderOf(host), recordsFile))
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		some, err := readRecords(host, string(text), toT)
		if err != nil {
			return err
		}
		records = append(records, some...)
	}
	file, err := history.Append(filepath.Join(h.o.Dir, evidence.CronTicksFile))
	if err != nil {
		return err
	}
	for _, s := range allSeries() {
		for _, tick := range s.ticks(h.first, end, records, toT) {
			err = errors.Join(err, file.Write(tick))
		}
	}
	return errors.Join(err, file.Close())
}

// ticks returns the evidence of one series in the order of its ticks.
func (s series) ticks(first, end time.Time, records []*record, toT func(time.Time) int64) (all []evidence.CronTick) {
	runs, last := map[int64][]evidence.CronRun{}, end
	for _, r := range records {
		isOfHost := s.onAny || r.host == s.host
		if r.entry == s.name && isOfHost {
			r.IsOnTime = r.End == 0 && toT(end)-r.Start < s.longestRun().Microseconds()
			runs[r.tick.Unix()] = append(runs[r.tick.Unix()], r.CronRun)
			if r.tick.After(last) {
				last = r.tick
			}
		}
	}
	for tick := first; !tick.After(last); tick = tick.Add(time.Minute) {
		isDue := tick.UTC().Minute()%s.minutes == 0 && !tick.After(end)
		if isDue || runs[tick.Unix()] != nil {
			all = append(all, evidence.CronTick{
				T: toT(tick), Entry: s.name, Host: s.host, File: s.file(), Runs: runs[tick.Unix()],
				Period: time.Duration(s.minutes) * time.Minute, IsSerial: s.isSerial,
			})
		}
	}
	return all
}
