package cronhosts

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/chaos/internal/evidence"
	"github.com/kelpiehq/kelpie/internal/testkit"
)

var noon = time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC)

func TestTheProgramRecordsHowItsRunHasEnded(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		entry    string
		switches []Switch
		want     evidence.CronRun
	}{
		"it succeeds":                      {failingEntry, []Switch{Hanging}, evidence.CronRun{Succeeded: true}},
		"it fails":                         {failingEntry, []Switch{Failing}, evidence.CronRun{}},
		"it hangs until the host goes off": {hangingEntry, []Switch{Hanging, PowerOff}, evidence.CronRun{IsCutOff: true}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			h := &Hosts{o: Options{Dir: t.TempDir()}}
			testkit.Check(t, os.MkdirAll(h.folderOf("web1"), 0o700))
			for _, s := range tt.switches {
				testkit.Check(t, h.Set("web1", s, true))
			}
			cmd := exec.CommandContext(t.Context(), "sh", "-c", program, "program", tt.entry, "0")
			cmd.Env = append(os.Environ(), "HOST_FOLDER="+h.folderOf("web1"), "KELPIE_JOB_DUE_AT="+noon.Format(time.RFC3339))
			if err := cmd.Run(); (err == nil) != tt.want.Succeeded {
				t.Errorf("the program ended with %v", err)
			}
			text := string(testkit.Must(os.ReadFile(filepath.Join(h.folderOf("web1"), recordsFile))))
			records := testkit.Must(readRecords("web1", text, func(time.Time) int64 { return 7 }))
			tt.want.Start, tt.want.End = 7, 7
			if len(records) != 1 || records[0].CronRun != tt.want || !records[0].tick.Equal(noon) {
				t.Errorf("the records are %q, want one run like %+v", text, tt.want)
			}
		})
	}
}

func TestTheEvidenceHasEachDueTickAndEachRun(t *testing.T) {
	t.Parallel()
	minuteOf := func(t time.Time) int64 { return int64(t.Sub(noon) / time.Minute) }
	run := func(host string, minute time.Duration) *record {
		return &record{entry: "mirror", host: host, tick: noon.Add(minute * time.Minute)}
	}
	records := []*record{run("web1", 0), run("web1", 0), run("web2", 2), run("web1", 3), run("web1", 8)}
	var minutes, runs []int
	for _, tick := range (series{entry{name: "mirror", minutes: 2}, "web1"}).ticks(noon, noon.Add(5*time.Minute), records, minuteOf) {
		minutes, runs = append(minutes, int(tick.T)), append(runs, len(tick.Runs))
	}
	if !slices.Equal(minutes, []int{0, 2, 3, 4, 8}) || !slices.Equal(runs, []int{2, 0, 1, 0, 1}) {
		t.Errorf("the minutes %v have %v runs", minutes, runs)
	}
}

func TestDamagedRecordsAreRefused(t *testing.T) {
	t.Parallel()
	for _, text := range []string{"started dump 12 1799081400\n", "succeeded dump 2026-03-01T12:00:00Z 12 1799081400\n"} {
		if _, err := readRecords("web1", text, time.Time.UnixMicro); err == nil || !strings.Contains(err.Error(), "web1") {
			t.Errorf("%q gives the error %v", text, err)
		}
	}
}
