// Package health describes the state of the three machines: what their keepers have found, and what
// that means for an operator. Its functions do no I/O, apart from ReadFile.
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
	Gone    bool   `json:"gone,omitempty"` // the keeper is not heard, so only address and name are known

	Disk    Disk     `json:"disk,omitzero"`
	Braking bool     `json:"braking,omitempty"` // this master refuses new jobs, since the disks are nearly full
	Stale   bool     `json:"stale,omitempty"`   // Redis has copied the data, but has no file of them yet
	Fsync   string   `json:"fsync,omitempty"`   // the setting appendfsync
	Copies  int      `json:"copies,omitempty"`  // whole copies that the master has begun since this replica lost its link
	Kept    []string `json:"kept,omitempty"`    // names of the folders with copies that were set aside

	Backup      Backup      `json:"backup,omitzero"`
	Certificate Certificate `json:"certificate,omitzero"`

	CatchUps int `json:"catch_ups,omitempty"` // how often the keeper has closed this replica's link within the window

	Pace    Pace           `json:"pace,omitzero"`
	GaveWay Cause          `json:"gave_way,omitempty"` // why the keeper has stopped this master within the last hour
	Late    map[string]int `json:"late,omitempty"`     // by address: in how many seconds of the window another Redis answered late

	Waits     Wait   `json:"waits,omitempty"`     // why Redis does not start
	Damage    string `json:"damage,omitempty"`    // with WaitsDamaged
	Successor Rank   `json:"successor,omitempty"` // of a replica, while no master serves

	Crashes      int    `json:"crashes,omitempty"`       // ends of Redis within CrashWindow that nobody asked for
	LastCrash    string `json:"last_crash,omitempty"`    // such as "signal KILL"
	OutOfMemory  bool   `json:"out_of_memory,omitempty"` // the kernel has killed a process within CrashWindow
	RedisUnit    string `json:"redis_unit,omitempty"`    // masked or stopped
	SentinelUnit string `json:"sentinel_unit,omitempty"`

	NodeUnit NodeUnit `json:"node_unit,omitzero"`

	NoSentinelConf bool `json:"no_sentinel_conf,omitempty"` // the Sentinel does not run, and its settings are missing or damaged

	Lacks        []string `json:"lacks,omitempty"` // commands that the user of the nodes may not run
	Users        []string `json:"users,omitempty"` // that can log in at the master, but not here
	OldProgram   bool     `json:"old_program,omitempty"`
	NoOvercommit bool     `json:"no_overcommit,omitempty"`
}

// Disk is the file system of Redis's data, in bytes.
type Disk struct {
	Size   int64  `json:"size"`
	Free   int64  `json:"free"`            // with the temporary files of Redis
	Needed int64  `json:"needed"`          // free, for a rewrite and a whole copy
	Error  string `json:"error,omitempty"` // of a test write

	NoInodes bool `json:"no_inodes,omitempty"`
}

// NodeUnit describes the unit kelpie, which runs the machine's own node. It is zero if all is well, and also if
// an operator has stopped the unit.
type NodeUnit struct {
	Restarts  int  `json:"restarts,omitempty"` // by systemd within CrashWindow, if the node keeps crashing
	HasFailed bool `json:"failed,omitempty"`   // the node has ended with an error, and systemd does not start it again
}

// Certificate describes the one that Kelpie has made for a machine's Redis. It is zero if all is well.
type Certificate struct {
	Error string `json:"error,omitempty"` // why the other machines would refuse it
	Ends  string `json:"ends,omitempty"`  // the date, if that is within a year
}

// Backup describes the daily backups of a machine.
type Backup struct {
	Count int    `json:"count,omitempty"`
	Hours int    `json:"hours,omitempty"` // the age of the newest; without one, how long there has been none
	Error string `json:"error,omitempty"` // of the last attempt

	Deleted string `json:"deleted,omitempty"` // why some were deleted early
}

// DiskHangs is the error of a test write that does not end.
const DiskHangs = "a write hangs"

// IsShort reports that too little is free.
func (d Disk) IsShort() bool { return d.Free < d.Needed }

// Pace says how the machine's own Redis has worked within the window.
type Pace struct {
	SlowSyncs    int  `json:"slow_syncs,omitempty"`    // seconds with a write or sync of 100 ms or more
	SlowishSyncs int  `json:"slowish_syncs,omitempty"` // the same for 50 ms
	SyncMS       int  `json:"sync_ms,omitempty"`       // that a sync has taken in most seconds; 0 below 10 ms
	SlowAnswers  int  `json:"slow_answers,omitempty"`  // seconds with an answer that took 100 ms or more
	CPU          int  `json:"cpu,omitempty"`           // percent of the window that it ran
	CPUWait      int  `json:"cpu_wait,omitempty"`      // percent that it waited for a CPU
	Excused      bool `json:"excused,omitempty"`       // it loads, copies or rewrites, or just has
	Unmeasured   int  `json:"unmeasured,omitempty"`    // seconds of which nothing is known, as before its start
}

const (
	// Window is the number of seconds that Pace and Facts.Late look back.
	Window = 20
	// Slow, Often and Rarely are numbers of seconds in the window.
	Slow, Often, Rarely = 15, 8, 5

	// ManyCopies is the number of Facts.Copies that shows a copy which keeps failing.
	ManyCopies = 4

	// ManyCrashes is the number of crashes within CrashWindow that shows a program which keeps crashing.
	ManyCrashes = 3

	// CrashWindow is how long a crash counts.
	CrashWindow = 5 * time.Minute

	// Brake is the maxmemory with which the keeper refuses new jobs. No operator chooses this value.
	Brake = 1000001
)

// Sickness returns SlowDisk, Starved or "". Long scripts also delay answers, but they use the CPU.
// A Redis that mostly waits for a CPU also measures long syncs.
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
	WaitsDamaged   Wait = "damaged"   // its files are, and no other master serves
	WaitsRole      Wait = "role"      // redis.conf is, and fewer than two Sentinels answer
	WaitsDisk      Wait = "disk"      // it cannot write
	WaitsRoom      Wait = "room"      // a replica rests before it copies the data
	WaitsSentinels Wait = "sentinels" // a former master asks whether it was replaced
	WaitsCopies    Wait = "copies"    // a former master compares its copy
	WaitsBehind    Wait = "behind"    // its copy has lost writes
	WaitsDoubt     Wait = "doubt"     // its copy cannot be compared, so the operator decides
)

// StandsBack reports that a former master lets a replica take its place.
func (w Wait) StandsBack() bool {
	return w == WaitsEmpty || w == WaitsDamaged || w == WaitsDisk || w == WaitsBehind
}

// Rank says how well a replica's copy suits a new master.
type Rank int

// The ranks. A copy that is damaged, empty or not read has none.
const (
	Outdated Rank = iota + 1 // the other replica has more
	Readable                 // it cannot be compared with that of the other replica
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

// Parse returns nil for text that has no facts.
func Parse(text []byte) (all []Facts) {
	if json.Unmarshal(text, &all) != nil {
		return nil
	}
	return all
}

// ReadFile returns the facts that this machine's keeper has just written, or nil.
func ReadFile() []Facts {
	const fresh = 10 * time.Second
	if info, err := os.Stat(File()); err != nil || time.Since(info.ModTime()).Abs() > fresh {
		return nil
	}
	text, _ := os.ReadFile(File()) // Parse refuses a part
	return Parse(text)
}
