package health

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

// three returns healthy machines. vm1 has the master.
func three() []Seen {
	var all []Seen
	for n := 1; n <= 3; n++ {
		f := Facts{Address: fmt.Sprint("10.0.0.", n), Name: fmt.Sprint("vm", n), Fsync: "always", Disk: Disk{Size: 9 << 30, Free: 8 << 30, Needed: 1 << 30}}
		all = append(all, Seen{Facts: f, IsMaster: n == 1, Ahead: new(time.Duration)})
	}
	return all
}

var (
	stopped  = Symptom{Cause: Stopped, Text: "does not run"}
	silent   = Symptom{Cause: Silent, Text: "does not answer"}
	starting = Symptom{Cause: Starting, Text: "may not become the master yet"}
	behind   = Symptom{Cause: Behind, Text: "is behind"}
)

// afterPowerCut has two replicas that wait for vm1.
func afterPowerCut(waits Wait, second, third Rank) func([]Seen) {
	return func(m []Seen) {
		m[0].Redis, m[0].Waits = stopped, waits
		if waits == "" {
			m[0].Redis, m[0].Sentinel, m[0].Gone = silent, silent, true
		}
		m[1].Redis, m[1].Successor, m[2].Redis, m[2].Successor = starting, second, starting, third
	}
}

func TestEachTroubleHasOneCauseAndBlamesOneMachine(t *testing.T) {
	t.Parallel()
	const choose = "/usr/share/kelpie/kelpie-redis cli config set replica-priority 100"
	lossy := func(m []Seen) { m[1].Late, m[2].Late = map[string]int{"10.0.0.1": 12}, map[string]int{"10.0.0.1": 9} }
	for name, tt := range map[string]struct {
		change       func([]Seen)
		want, remedy string
	}{
		"all is well":                   {func([]Seen) {}, "", ""},
		"a machine without a keeper":    {func(m []Seen) { m[1].Facts = Facts{Address: "10.0.0.2", Gone: true} }, "10.0.0.2 no-keeper warning", "enable --now kelpie-keeper"},
		"a machine is off":              {func(m []Seen) { m[2].Redis, m[2].Sentinel, m[2].Gone = silent, silent, true }, "vm3 silent blocks", "start it"},
		"a unit is masked":              {func(m []Seen) { m[2].Redis, m[2].RedisUnit = stopped, "masked" }, "vm3 stopped blocks", "on vm3: systemctl unmask kelpie-redis && systemctl start kelpie-redis"},
		"so is the Sentinel's":          {func(m []Seen) { m[2].Sentinel, m[2].SentinelUnit = stopped, "stopped" }, "vm3 stopped blocks", "systemctl start kelpie-sentinel"},
		"nobody knows why":              {func(m []Seen) { m[2].Redis = stopped }, "vm3 stopped blocks", "journalctl -u kelpie-redis"},
		"a disk is read-only":           {func(m []Seen) { m[1].Redis, m[1].Sentinel, m[1].Disk.Error = stopped, stopped, "read-only file system" }, "vm2 disk-error blocks", "journalctl -k"},
		"a disk runs short":             {func(m []Seen) { m[1].Disk.Free = 1 << 29 }, "vm2 disk-short problem", "purge jobs"},
		"its Redis rests":               {func(m []Seen) { m[1].Disk.Free, m[1].Redis, m[1].Waits = 1, stopped, WaitsRoom }, "vm2 disk-short blocks", "du "},
		"two crashes":                   {func(m []Seen) { m[1].Crashes = 2 }, "", ""},
		"kills for memory":              {func(m []Seen) { m[1].Crashes, m[1].LastCrash, m[1].OutOfMemory = 6, "signal KILL", true }, "vm2 crashes problem", "more memory"},
		"a slow master":                 {func(m []Seen) { m[0].Pace.SlowSyncs, m[1].Redis = 20, behind }, "vm1 slow-disk blocks", "on vm1: systemctl restart kelpie-redis"},
		"a replica that syncs in 90 ms": {func(m []Seen) { m[1].Pace.SyncMS, m[2].Pace.SyncMS = 90, 8 }, "vm2 slow-disk warning", "a faster one"},
		"three that sync in 30 ms":      {func(m []Seen) { m[0].Pace.SyncMS, m[1].Pace.SyncMS, m[2].Pace.SyncMS = 25, 35, 30 }, "", ""},
		"beside a slow replica":         {func(m []Seen) { m[0].Pace.SlowSyncs, m[1].Pace.SlowishSyncs = 20, 10 }, "vm1 slow-disk problem", "a faster one"},
		"it waits for a CPU":            {func(m []Seen) { m[1].Pace = Pace{SlowSyncs: 20, SlowAnswers: 20, CPU: 2, CPUWait: 90} }, "vm2 starved problem", "top"},
		"long scripts":                  {func(m []Seen) { lossy(m); m[0].Pace = Pace{SlowAnswers: 20, CPU: 90} }, "", ""},
		"a long copy":                   {func(m []Seen) { m[1].Pace = Pace{SlowSyncs: 20, Excused: true} }, "", ""},
		"packet loss":                   {lossy, "vm1 slow-network problem", "systemctl restart kelpie-redis"},
		"a Redis that was not measured": {func(m []Seen) { lossy(m); m[0].Pace.Unmeasured = Window }, "", ""},
		"nor without its keeper":        {func(m []Seen) { lossy(m); m[0].Gone = true }, "vm1 no-keeper warning", ""},
		"a replica often catches up":    {func(m []Seen) { m[1].CatchUps = 12 }, "vm2 slow-disk warning", "nothing is needed"},
		"no inodes are left":            {func(m []Seen) { m[1].Disk.NoInodes, m[1].Disk.Error = true, "no space left on device" }, "vm2 disk-short blocks", "du --inodes"},
		"backups were deleted early":    {func(m []Seen) { m[1].Backup = Backup{Count: 3, Deleted: "Redis needed the room"} }, "vm2 few-backups warning", "room for seven"},
		"a certificate ends":            {func(m []Seen) { m[1].Certificate.Ends = "2036-11-01" }, "vm2 certificate problem", "rotate --finish"},
		"one is damaged":                {func(m []Seen) { m[1].Redis, m[1].Certificate.Error = stopped, "its file is damaged" }, "vm2 certificate blocks", "kelpie machines apply"},
		"its keeper hears no other":     {func(m []Seen) { m[0].Gone, m[1].Certificate.Error, m[2].Gone = true, "damaged", true }, "vm2 certificate blocks", ""},
		"a Sentinel has no settings":    {func(m []Seen) { m[1].Sentinel, m[1].NoSentinelConf = stopped, true }, "vm2 starting blocks", "ends by itself"},
		"and another machine is gone": {func(m []Seen) {
			m[1].Sentinel, m[1].NoSentinelConf = stopped, true
			m[2].Redis, m[2].Sentinel, m[2].Gone = silent, silent, true
		}, "vm2 damaged blocks, vm3 silent blocks", "on vm2: /usr/share/kelpie/kelpie-redis copy-sentinel"},
		"only one link has it":      {func(m []Seen) { lossy(m); m[2].Late = nil }, "", ""},
		"it has given way":          {func(m []Seen) { m[1].GaveWay = SlowDisk }, "vm2 slow-disk warning", "a faster one"},
		"one clock differs":         {func(m []Seen) { *m[0].Ahead = -time.Minute }, "vm1 clock blocks", "timedatectl"},
		"only the observer's":       {func(m []Seen) { *m[0].Ahead, *m[1].Ahead, *m[2].Ahead = time.Hour, time.Hour, time.Hour }, "", ""},
		"a copy keeps failing":      {func(m []Seen) { m[1].Redis, m[1].Copies = starting, 9 }, "vm2 copy-fails blocks, vm2 starting blocks", "journalctl"},
		"a copy has no file":        {func(m []Seen) { m[1].Stale = true }, "vm2 starting blocks", "wait"},
		"it does not sync":          {func(m []Seen) { m[0].Fsync = "everysec" }, "vm1 not-on-disk blocks", "config set appendfsync always"},
		"two disks are nearly full": {func(m []Seen) { m[0].Braking = true }, "vm1 refusing problem", "512 MiB"},
		"a copy was kept":           {func(m []Seen) { m[1].Kept = []string{"kept-0a1b", "x; reboot"} }, "vm2 kept-copy warning", "rm -r /var/lib/kelpie-redis/kept-0a1b"},
		"a backup of yesterday":     {func(m []Seen) { m[1].Backup = Backup{Count: 7, Hours: 29} }, "", ""},
		"a backup is old":           {func(m []Seen) { m[1].Backup = Backup{Count: 7, Hours: 30} }, "vm2 backup problem", "restart kelpie-backup"},
		"a backup has failed":       {func(m []Seen) { m[1].Backup.Error = "no room" }, "vm2 backup problem", "remove the cause"},
		"a right is missing":        {func(m []Seen) { m[2].Lacks = []string{"hset"} }, "vm3 rights blocks", "acl load"},

		"the master is gone":                     {afterPowerCut("", Outdated, Newest), "vm1 silent blocks", "on vm3: " + choose},
		"the better replica has not said so yet": {afterPowerCut("", Outdated, 0), "vm1 silent blocks", "start it or mend"},
		"it compares":                            {afterPowerCut(WaitsCopies, Newest, Newest), "vm1 starting blocks", "wait a minute"},
		"a replica takes over":                   {afterPowerCut(WaitsBehind, Newest, Outdated), "vm1 lost-writes blocks", "do not repair"},
		"no replica can be shown to":             {afterPowerCut(WaitsDamaged, Readable, 0), "vm1 damaged blocks", "may lack writes; on vm2: " + choose},
		"the copies are in doubt":                {afterPowerCut(WaitsDoubt, Newest, Outdated), "vm1 doubt blocks", "on vm2: " + choose},
	} {
		all := three()
		tt.change(all)
		var got, remedies []string
		for _, m := range Diagnose(all) {
			for _, found := range m.Troubles {
				got, remedies = append(got, fmt.Sprint(m.Name, " ", found.Cause, " ", found.Level)), append(remedies, found.Remedy())
			}
		}
		if strings.Join(got, ", ") != tt.want || !strings.Contains(strings.Join(remedies, "\n"), tt.remedy) {
			t.Errorf("%s: %q with %q, want %s with %q", name, got, remedies, tt.want, tt.remedy)
		}
	}
}
