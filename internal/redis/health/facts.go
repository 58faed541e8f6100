// Package health tells an operator what is wrong with the three machines that run a highly available Redis, and
// what to do about it. On each machine, a program called the keeper measures the disk, Redis and the systemd units.
// The keepers publish these Facts as JSON, in Redis and in a local file. Diagnose combines them with what a client
// sees from outside, and returns the rows of "kelpie machines".
//
// The functions of this package do no I/O, apart from ReadFile.
package health

import (
	"encoding/json"
	"os"
	"path/filepath"
	"time"
)

// Facts are what the keeper of one machine has found.
type Facts struct {
	Address string `json:"address"`
	Name    string `json:"name,omitempty"`
	Gone    bool   `json:"gone,omitempty"` // the keeper does not report, so only the address and name are known

	Disk    Disk `json:"disk,omitzero"`
	Braking bool `json:"braking,omitempty"` // this master refuses new jobs, since the disks are nearly full
	// Stale is true if Redis has copied the master's data, but has not written them to a file yet.
	Stale  bool     `json:"stale,omitempty"`
	Fsync  string   `json:"fsync,omitempty"`  // the setting appendfsync
	Copies int      `json:"copies,omitempty"` // full copies that the master has begun since this replica lost its link
	Kept   []string `json:"kept,omitempty"`   // names of the folders with copies that were set aside

	Backup      Backup      `json:"backup,omitzero"`
	Certificate Certificate `json:"certificate,omitzero"`

	CatchUps int `json:"catch_ups,omitempty"` // how often the keeper has closed this replica's link within Window

	Pace    Pace           `json:"pace,omitzero"`
	GaveWay Cause          `json:"gave_way,omitempty"` // why the keeper has stopped this master within the last hour
	Late    map[string]int `json:"late,omitempty"`     // by address: in how many seconds of the window another Redis answered late

	Waits  Wait   `json:"waits,omitempty"`  // why Redis does not start
	Damage string `json:"damage,omitempty"` // what is damaged, with WaitsDamaged
	// Successor says how well this replica would do as the next master. It is set while no master serves.
	Successor Rank `json:"successor,omitempty"`

	Crashes      int    `json:"crashes,omitempty"`       // ends of Redis within CrashWindow that nobody asked for
	LastCrash    string `json:"last_crash,omitempty"`    // such as "signal KILL"
	OutOfMemory  bool   `json:"out_of_memory,omitempty"` // the kernel has killed a process within CrashWindow
	RedisUnit    string `json:"redis_unit,omitempty"`    // masked or stopped
	SentinelUnit string `json:"sentinel_unit,omitempty"`

	NodeUnit NodeUnit `json:"node_unit,omitzero"`

	NoSentinelConf bool `json:"no_sentinel_conf,omitempty"` // the Sentinel does not run, and its settings are missing or damaged

	Lacks        []string `json:"lacks,omitempty"` // commands that the user of the nodes may not run
	Users        []string `json:"users,omitempty"` // users that can log in at the master, but not here
	OldProgram   bool     `json:"old_program,omitempty"`
	NoOvercommit bool     `json:"no_overcommit,omitempty"`
}

// Disk is the file system of Redis's data, in bytes.
type Disk struct {
	Size int64 `json:"size"`
	Free int64 `json:"free"` // including the space of Redis's temporary files
	// the free space that Redis needs to rewrite its append-only file, and for a full copy
	Needed int64  `json:"needed"`
	Error  string `json:"error,omitempty"` // why the keeper's test write has failed

	NoInodes bool `json:"no_inodes,omitempty"`
}

// NodeUnit describes the unit kelpie, which runs the machine's own node. It is zero if all is well, and also if
// an operator has stopped the unit.
type NodeUnit struct {
	// how often systemd has restarted it within CrashWindow, if it keeps crashing
	Restarts  int  `json:"restarts,omitempty"`
	HasFailed bool `json:"failed,omitempty"` // the node has ended with an error, and systemd does not start it again
}

// Certificate describes the TLS certificate that Kelpie has made for a machine's Redis. It is zero if all is well.
type Certificate struct {
	Error string `json:"error,omitempty"` // why the other machines would refuse it
	Ends  string `json:"ends,omitempty"`  // the date of its expiry, if that is within a year
}

// Backup describes the daily backups of a machine.
type Backup struct {
	Count int    `json:"count,omitempty"`
	Hours int    `json:"hours,omitempty"` // the age of the newest backup; without any, how long there has been none
	Error string `json:"error,omitempty"` // why the last backup has failed

	Deleted string `json:"deleted,omitempty"` // why some backups were deleted early
}

// DiskHangs is the error of a test write that does not end.
const DiskHangs = "a write hangs"

// IsShort reports whether less space is free than Redis needs.
func (d Disk) IsShort() bool { return d.Free < d.Needed }

// Pace says how fast the machine's own Redis has worked in the last Window seconds.
type Pace struct {
	SlowSyncs    int  `json:"slow_syncs,omitempty"`    // seconds with a write or sync of 100 ms or more
	SlowishSyncs int  `json:"slowish_syncs,omitempty"` // the same for 50 ms
	SyncMS       int  `json:"sync_ms,omitempty"`       // how long a sync has taken in most seconds; 0 below 10 ms
	SlowAnswers  int  `json:"slow_answers,omitempty"`  // seconds with an answer that took 100 ms or more
	CPU          int  `json:"cpu,omitempty"`           // percent of the window that it ran
	CPUWait      int  `json:"cpu_wait,omitempty"`      // percent that it waited for a CPU
	Excused      bool `json:"excused,omitempty"`       // it loads, copies or rewrites its data, or has just done so
	Unmeasured   int  `json:"unmeasured,omitempty"`    // seconds of which nothing is known, as before its start
}

const (
	// Window is the number of seconds that Pace and Facts.Late look back.
	Window = 20
	// Slow, Often and Rarely are thresholds for the number of seconds within Window in which a sync or an answer
	// was slow.
	Slow, Often, Rarely = 15, 8, 5

	// ManyCopies is the number of Facts.Copies that shows a copy which keeps failing.
	ManyCopies = 4

	// ManyCrashes is the number of crashes within CrashWindow that shows a program which keeps crashing.
	ManyCrashes = 3

	// CrashWindow is how long a crash counts.
	CrashWindow = 5 * time.Minute

	// Brake is the maxmemory that the keeper sets to make Redis refuse new jobs. No operator would choose this
	// value, so it shows that the keeper has set it.
	Brake = 1000001
)

// Sickness returns why the machine is slow: SlowDisk, Starved (of CPU), or "" if it is not slow. It needs slow
// syncs or answers in 15 of the last 20 seconds. Long scripts also delay answers, but they use the CPU, so a busy
// Redis does not count as starved. A Redis that mostly waits for a CPU also measures long syncs, so its disk is not
// blamed.
func (p Pace) Sickness() Cause {
	const littleCPU, muchWait = 25, 50 // percent
	switch {
	case p.Excused:
		return ""
	case p.SlowSyncs >= Slow && p.CPUWait < muchWait:
		return SlowDisk
	case max(p.SlowAnswers, p.SlowSyncs) >= Slow && p.CPU < littleCPU:
		return Starved
	}
	return ""
}

// IsQuick reports that disk and answers were measured, and were rarely slow.
func (p Pace) IsQuick() bool { return max(p.SlowishSyncs, p.SlowAnswers, p.Unmeasured) <= Rarely }

// Wait is a reason why Redis does not start.
type Wait string

// The reasons.
const (
	WaitsEmpty     Wait = "empty"     // it has no data, and no other master serves
	WaitsDamaged   Wait = "damaged"   // its files are damaged, and no other master serves
	WaitsRole      Wait = "role"      // redis.conf is damaged, and fewer than two Sentinels answer
	WaitsDisk      Wait = "disk"      // it cannot write
	WaitsRoom      Wait = "room"      // a replica pauses before it copies the data again
	WaitsSentinels Wait = "sentinels" // a former master asks whether it was replaced
	WaitsCopies    Wait = "copies"    // a former master compares its copy with the replicas' copies
	WaitsBehind    Wait = "behind"    // its copy has lost writes
	WaitsDoubt     Wait = "doubt"     // its copy cannot be compared, so the operator decides
)

// StandsBack reports whether a former master that waits for this reason lets a replica take its place.
func (w Wait) StandsBack() bool {
	return w == WaitsEmpty || w == WaitsDamaged || w == WaitsDisk || w == WaitsBehind
}

// Rank says how suitable a replica is as the new master, judged by its copy of the data.
type Rank int

// The ranks. A copy that is damaged, empty or not yet read has the rank 0.
const (
	Outdated Rank = iota + 1 // the other replica has more
	Readable                 // it cannot be compared with the other replica's copy
	Newest                   // it has all that the other replica has
)

// Key returns the hash in Redis whose field FactsField has the facts of all machines, as JSON.
func Key(prefix string) string { return prefix + ":{cluster}:machines" }

// FactsField is a field of Key.
const FactsField = "facts"

// Root returns the folder that stands for / on this machine. Chaos runs set it.
func Root() string { return os.Getenv("MACHINE_ROOT") }

// File returns the path where a keeper writes the facts of all machines.
func File() string { return filepath.Join(Root(), "/run/kelpie-redis/machines.json") }

// Parse decodes the facts of all machines from JSON. It returns nil if the text is not valid.
func Parse(text []byte) (all []Facts) {
	if json.Unmarshal(text, &all) != nil {
		return nil
	}
	return all
}

// ReadFile returns the facts that this machine's keeper has written within the last 10 s, or nil.
func ReadFile() []Facts {
	const fresh = 10 * time.Second
	if info, err := os.Stat(File()); err != nil || time.Since(info.ModTime()).Abs() > fresh {
		return nil
	}
	text, _ := os.ReadFile(File()) // after an error, Parse refuses the incomplete text
	return Parse(text)
}
