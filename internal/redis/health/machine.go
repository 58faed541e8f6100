package health

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/dustin/go-humanize"
)

// "kelpie machines" shows an operator one row for each of the three machines, with its troubles and their remedies.
// This file defines these rows, and Diagnose, which builds them. Its input is a Seen for each machine: the facts
// from the machine's keeper, together with the symptoms that a client sees when it connects to the machine's Redis
// and Sentinel. The rules that find the troubles are in diagnose.go and warnings.go.

// Machine is one row of "kelpie machines".
type Machine struct {
	Name     string    `json:"name"` // its address, if the name is unknown
	Address  string    `json:"address"`
	Redis    string    `json:"redis"`    // master, replica or down
	Sentinel string    `json:"sentinel"` // ready, not ready or down
	Node     string    `json:"node"`     // running, draining, suspected, dead, none or unknown
	Keeper   bool      `json:"keeper"`
	Disk     *Disk     `json:"disk"`     // nil without a keeper
	ClockMS  *int64    `json:"clock_ms"` // how far its clock is ahead of the median clock; nil if unknown
	Troubles []Trouble `json:"troubles"` // the cause comes first
}

// Trouble is something that is wrong with a machine.
type Trouble struct {
	Cause   Cause  `json:"cause"`
	Level   Level  `json:"level"`
	Text    string `json:"text"`    // what is wrong; it is shown after the machine's name and a colon
	Advice  string `json:"advice"`  // what to do; it is shown before the command
	Command string `json:"command"` // a shell command for root, or ""
	On      string `json:"on"`      // the machine on which to run the command
}

// Level says how grave a trouble is.
type Level string

// The levels.
const (
	Blocks  Level = "blocks"  // the replicas and Sentinels that a failover needs (the reserve) are not all ready
	Problem Level = "problem" // it needs an operator, but the cluster still survives the loss of a machine
	Warning Level = "warning"
)

// Cause names a kind of trouble. docs/troubleshoot/sick-machines.md lists them.
type Cause string

// The causes.
const (
	Silent         Cause = "silent"
	Stopped        Cause = "stopped"
	Crashes        Cause = "crashes"
	DiskError      Cause = "disk-error"
	DiskShort      Cause = "disk-short"
	Refusing       Cause = "refusing"
	SlowDisk       Cause = "slow-disk"
	Starved        Cause = "starved"
	SlowNetwork    Cause = "slow-network"
	SlowMaster     Cause = "slow"
	Damaged        Cause = "damaged"
	LostWrites     Cause = "lost-writes"
	Doubt          Cause = "doubt"
	Starting       Cause = "starting"
	Behind         Cause = "behind"
	CopyFails      Cause = "copy-fails"
	NotOnDisk      Cause = "not-on-disk"
	Clock          Cause = "clock"
	Blind          Cause = "blind"
	Tilt           Cause = "tilt"
	Replaced       Cause = "replaced"
	Rights         Cause = "rights"
	NoBackup       Cause = "backup"
	FewBackups     Cause = "few-backups"
	BadCertificate Cause = "certificate"
	NoNode         Cause = "no-node"
	NodeFails      Cause = "node-fails"
	Settings       Cause = "settings"
	KeptCopy       Cause = "kept-copy"
	OldProgram     Cause = "old-program"
	NoKeeper       Cause = "no-keeper"
	Other          Cause = "other"
)

// Remedy returns the advice with its command.
func (t Trouble) Remedy() string {
	if t.Command == "" {
		return t.Advice
	}
	return fmt.Sprintf("%s; on %s: %s", t.Advice, t.On, t.Command)
}

// Symptom is what a client sees of a server or a Sentinel. It is zero if all is well.
type Symptom struct {
	Cause Cause
	Text  string // follows "its Redis" or "its Sentinel"

	Advice, Command string // set only if they differ from the usual remedy of the cause
}

// IsDown reports that the process gave no answer.
func (s Symptom) IsDown() bool { return s.Cause == Silent || s.Cause == Stopped }

// Seen is all that is known about a machine.
type Seen struct {
	Facts
	IsMaster        bool // the Sentinels name it as the master
	Redis, Sentinel Symptom
	Ahead           *time.Duration // how far its Redis's clock is ahead of the observer's clock
}

func (m Seen) name() string { return cmp.Or(m.Name, m.Address) }

// Diagnose returns one row for each machine, sorted by name.
func Diagnose(all []Seen) (rows []Machine) {
	for i, m := range all {
		d := diagnosis{Seen: m, others: slices.Delete(slices.Clone(all), i, i+1)}
		row := Machine{
			Name: m.name(), Address: m.Address, Redis: "replica", Sentinel: "ready", Node: "unknown",
			Keeper: !m.Gone, Troubles: d.troubles(),
		}
		if m.Redis.IsDown() {
			row.Redis = "down"
		} else if m.IsMaster {
			row.Redis = "master"
		}
		if m.Sentinel.IsDown() {
			row.Sentinel = "down"
		} else if m.Sentinel.Cause != "" {
			row.Sentinel = "not ready"
		}
		if m.Disk.Size > 0 {
			row.Disk = &m.Disk
		}
		if m.Ahead != nil {
			row.ClockMS = new(d.clockError().Milliseconds())
		}
		rows = append(rows, row)
	}
	slices.SortFunc(rows, func(a, b Machine) int { return strings.Compare(a.Name, b.Name) })
	return rows
}

// Named returns the machine under another name.
func (m Machine) Named(name string) Machine {
	m.Troubles = slices.Clone(m.Troubles)
	for i, t := range m.Troubles {
		if t.On == m.Name {
			m.Troubles[i].On = name
		}
	}
	m.Name = name
	return m
}

// Has reports whether the machine has a trouble with this cause.
func (m Machine) Has(cause Cause) bool {
	return slices.ContainsFunc(m.Troubles, func(t Trouble) bool { return t.Cause == cause })
}

// Describe returns a trouble with the name of its machine.
func (m Machine) Describe(t Trouble) string { return m.Name + ": " + t.Text }

// DiskText returns a text such as "12.0 GiB free", or "unknown".
func (m Machine) DiskText() string {
	if m.Disk == nil {
		return "unknown"
	}
	return humanize.IBytes(uint64(m.Disk.Free)) + " free"
}

// ClockText returns "right", a text such as "1m0s behind", or "unknown".
func (m Machine) ClockText() string {
	if m.ClockMS == nil {
		return "unknown"
	}
	return clockText(time.Duration(*m.ClockMS) * time.Millisecond)
}

func clockText(ahead time.Duration) string {
	switch {
	case ahead >= 2*time.Second: // a smaller difference may only be the delay of the answer
		return ahead.Round(time.Second).String() + " ahead"
	case ahead <= -2*time.Second:
		return (-ahead).Round(time.Second).String() + " behind"
	}
	return "right"
}
