package plan

import (
	"slices"
	"strings"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/machinecmd/hosts/scripts"
)

// A command may be interrupted halfway, and the next person to look at the cluster may be another operator on
// another computer. So before its first change, a command such as apply or restart writes its own command line into
// a note on every host, and it deletes the note at its end. While such a note exists, "kelpie machines" warns that
// a command is unfinished, and prints the line that continues it.

// Unfinished is the note of a command that has begun to change hosts, and has not ended.
type Unfinished struct {
	Kind string // a host keeps one note of each kind, so the next command of this kind replaces it
	Line string // the command line that continues it, from any computer
}

// Some kinds of notes. Other commands use their own name, or define a kind themselves.
const (
	OfApply    = "apply" // also used by a restore, because a later apply gives the restore up
	OfSettings = "settings"
	OfResume   = "resume" // "restore --resume", which must follow a restore
)

// ParseUnfinished reads the notes of a host.
func ParseUnfinished(notes string) (all []Unfinished) {
	for note := range strings.Lines(notes) {
		if kind, line, ok := strings.Cut(strings.TrimSpace(note), " "); ok {
			all = append(all, Unfinished{kind, line})
		}
	}
	return all
}

func (all Hosts) note(u Unfinished) (steps []Step) {
	for _, h := range all {
		steps = append(steps, h.step("note the command", scripts.Note, scripts.UnfinishedPrefix+u.Kind, u.Kind+" "+u.Line).quiet())
	}
	return steps
}

// Track adds the steps that write the note u before the plan's first change, and that delete it at the end. The end
// also deletes the notes of the kinds in alsoEnds.
func (p *Plan) Track(all Hosts, u Unfinished, alsoEnds ...string) {
	at := p.begunAt
	for at < len(p.Steps) && p.Steps[at].onlyLooks() {
		at++
	}
	p.Steps = slices.Insert(p.Steps, at, all.note(u)...)
	forget := []string{scripts.Forget}
	for _, kind := range append(alsoEnds, u.Kind) {
		forget = append(forget, scripts.UnfinishedPrefix+kind)
	}
	for _, h := range all {
		p.addLast(h.step("end the command", forget...).quiet())
	}
}

// Announce adds final steps that leave the note of another command, which the operator must run next.
func (p *Plan) Announce(all Hosts, next Unfinished) { p.addLast(all.note(next)...) }

func (p *Plan) addLast(steps ...Step) {
	p.add(steps...)
	if p.Held != nil {
		p.Held = append(p.Held, steps...)
	}
}

func (s Step) onlyLooks() bool {
	return slices.Contains([]Action{Wait, AwaitReserve, AwaitOthers, Watch, CheckSettings}, s.Action)
}

func (all Hosts) unfinished() (found []Unfinished) {
	for _, h := range all {
		for _, u := range h.Unfinished {
			if !slices.Contains(found, u) {
				found = append(found, u)
			}
		}
	}
	return found
}

// commandNotes returns warnings about the command that holds the lock now, and about each unfinished command.
func (all Hosts) commandNotes() (notes []string) {
	if busy := all.where(func(h Host) bool { return h.Operator != "" }); len(busy) > 0 {
		notes = append(notes, busy[0].Operator)
	}
	for _, u := range all.unfinished() {
		notes = append(notes, "a command is not finished; this continues it: "+u.Line)
	}
	return notes
}
