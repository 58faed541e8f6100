// Package table decides which lines of the crontabs a host runs, and as which schedules.
package table

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/croncmd/crontab"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/croncmd/files"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/croncmd/program"
	"github.com/kelpiehq/kelpie/internal/rules/cronqueue"
)

// State says what becomes of a line.
type State string

// The states. Bad and LeftToCron are faults.
const (
	Runs       State = "runs"
	Never      State = "never"
	Elsewhere  State = "elsewhere" // its option on names other hosts
	Ignored    State = "ignored"   // a file that is no crontab
	Bad        State = "bad"
	LeftToCron State = "cron"
)

// FaultsKind is the kind of the schedule that reports faults, so no line can have this name.
const FaultsKind = cronqueue.FaultsKind

const (
	maxName  = 100
	maxLines = 999 // a sync and a poll take 1,000, and FaultsKind is one
)

// Line is a line on one host. With the Number 0 it stands for its whole file.
type Line struct {
	crontab.Line
	File            string
	Modified        time.Time // of the file
	State           State
	Schedule, Queue string
}

// IsFault reports whether an operator must mend the line.
func (l Line) IsFault() bool { return l.State == Bad || l.State == LeftToCron }

// Place returns FILE:NUMBER.
func (l Line) Place() string { return strings.TrimSuffix(fmt.Sprint(l.File, ":", l.Number), ":0") }

// SharedApp returns the app of a line with on=any. Each has its own, since hosts have different sets of them.
func (l Line) SharedApp() string { return "cron-any." + l.Name }

// Host is a machine, or several containers that share their runs.
type Host struct {
	Name     string
	Paths    []string // absolute; files and folders
	OfCron   []string // where cron has its own
	LookUp   func(name string) (program.User, error)
	OnlyTest bool // no line will run, so the rights of this process do not matter
}

// PathsOfCron are those of Debian.
var PathsOfCron = []string{"/etc/crontab", "/etc/cron.d", "/var/spool/cron/crontabs"}

// Look is all from which the lines follow, apart from the users.
type Look struct {
	Files, OfCron []files.File
	Zone          string
}

// Times are those of the last change of a file or folder.
type Times struct{ Own, OfCron time.Time }

// Look reads the files.
func (h Host) Look() (look Look, changed Times) {
	look.Files, changed.Own = files.Look(h.Paths)
	look.OfCron, changed.OfCron = files.Look(h.OfCron)
	look.Zone = files.Zone()
	return look, changed
}

// judge is the state of Host.Lines.
type judge struct {
	Host
	zone   string
	inCron map[job][]string // the files
	users  map[string]foundUser
	names  map[string]string // the places of the lines that have them
}

// job is what makes two lines the same.
type job struct{ cron, user, command string }

type foundUser struct {
	program.User
	err error
}

func jobOf(l crontab.Line) job { return job{l.Cron, cmp.Or(l.User, program.OwnName()), l.Text} }

// Lines returns all lines of a look, in their order.
func (h Host) Lines(look Look) (all []Line) {
	j := &judge{Host: h, zone: look.Zone, inCron: map[job][]string{}, users: map[string]foundUser{}, names: map[string]string{}}
	for _, f := range look.OfCron {
		lines, _ := crontab.Parse(f.Path, f.Text) // cron does not run what cannot be read
		for _, l := range lines {
			j.inCron[jobOf(l)] = append(j.inCron[jobOf(l)], f.Path)
		}
	}
	byFile := make([][]Line, len(look.Files))
	for _, isTrusted := range []bool{true, false} { // a user's own file must not take the names of other lines
		for i, f := range look.Files {
			if files.IsTrusted(f.Owner) == isTrusted {
				byFile[i] = j.file(f)
			}
		}
	}
	return slices.Concat(byFile...)
}

func (j *judge) file(f files.File) (all []Line) {
	if f.Ignored != "" {
		return []Line{{File: f.Path, State: Ignored, Line: crontab.Line{Warnings: []string{f.Ignored}}}}
	}
	lines, err := crontab.Parse(f.Path, f.Text)
	if err == nil && crontab.SortOf(f.Path) == crontab.Personal && f.Fault == "" {
		err = j.checkOwner(f)
	}
	if err != nil {
		f.Fault = cmp.Or(f.Fault, err.Error())
	}
	if f.Fault != "" {
		all = append(all, Line{File: f.Path, State: Bad, Line: crontab.Line{Fault: f.Fault}})
		if !j.OnlyTest {
			return all
		}
	}
	for _, parsed := range lines {
		l := Line{Line: parsed, File: f.Path, Modified: f.Modified, Schedule: parsed.Name + "." + j.Name, Queue: cronqueue.Of(j.Name)}
		if l.OnAny {
			l.Schedule, l.Queue = l.Name, cronqueue.Shared
		}
		if l.OnAny && l.Fault == "" && f.Fault == "" && !j.OnlyTest && !files.IsTrusted(f.Owner) {
			l.Fault = "on=any sets a schedule of all hosts, so its file must belong to root"
		}
		l.Zone = cmp.Or(l.Zone, j.zone)
		l.State, l.Fault = j.decide(l)
		all = append(all, l)
	}
	return all
}

func (j *judge) user(name string) foundUser {
	found, isKnown := j.users[name]
	if !isKnown {
		found.User, found.err = j.LookUp(name)
		j.users[name] = found
	}
	return found
}

func (j *judge) checkOwner(f files.File) error {
	switch u := j.user(filepath.Base(f.Path)); {
	case u.err != nil:
		return fmt.Errorf("must be named after its user: %w", u.err)
	case f.Owner != u.ID && !files.IsTrusted(f.Owner):
		return errors.New("is refused, since it belongs neither to root nor to the user after whom it is named")
	}
	return nil
}

func (j *judge) decide(l Line) (_ State, fault string) {
	switch {
	case l.Fault != "":
		return Bad, l.Fault
	case !l.RunsOn(j.Name):
		return Elsewhere, ""
	case l.Cron == "":
		return Never, ""
	}
	if err := cmp.Or(j.checkUser(l.User), j.checkName(l)); err != nil {
		return Bad, err.Error()
	}
	if l.Zone == "" {
		return Bad, "the time zone of this host has no name; set TZ for the agent, or CRON_TZ above the line"
	}
	j.names[l.Name] = l.Place()
	isOther := func(path string) bool { return path != l.File }
	if at := slices.IndexFunc(j.inCron[jobOf(l.Line)], isOther); at >= 0 {
		return LeftToCron, "the line is also in " + j.inCron[jobOf(l.Line)][at] + ", so it is left to cron; delete one of the two"
	}
	return Runs, ""
}

func (j *judge) checkUser(name string) error {
	if name == "" {
		return nil
	}
	switch u := j.user(name); {
	case errors.Is(u.err, program.ErrNoUser) && strings.ContainsAny(name, "/$=["):
		return fmt.Errorf("%w; a file without a column for the user belongs into the folder crontabs", u.err)
	case u.err == nil && !j.OnlyTest && os.Geteuid() != 0 && os.Geteuid() != u.ID:
		return fmt.Errorf("only an agent that runs as root can start a line as %s", name)
	default:
		return u.err
	}
}

func (j *judge) checkName(l Line) error {
	switch {
	case l.Name == FaultsKind:
		return errors.New("the name " + FaultsKind + " is reserved")
	case len(l.Schedule) > maxName || l.OnAny && len(l.SharedApp()) > maxName:
		return errors.New("the name of its schedule is too long; give it a shorter one with the option name")
	case j.names[l.Name] != "":
		return fmt.Errorf("the line at %s has the name %s too; give one of them another name", j.names[l.Name], l.Name)
	case len(j.names) >= maxLines:
		return fmt.Errorf("a host can have at most %d lines", maxLines)
	}
	return nil
}
