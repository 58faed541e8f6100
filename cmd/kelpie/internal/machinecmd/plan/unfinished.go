package plan

import (
	"slices"
	"strings"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/machinecmd/hosts/scripts"
)

// Unfinished is a command that has begun to change hosts, and has not ended. All hosts have a note of it.
type Unfinished struct {
	Kind string // the next command of this kind takes its place
	Line string // that continues it, on any computer
}

// The kinds that other commands must know.
const (
	OfApply    = "apply" // and of a restore, which an apply gives up
	OfSettings = "settings"
	OfResume   = "resume" // the end of a restore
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

// Track notes a command before its first change. At its end it deletes that note, and those of further kinds.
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

// Announce notes the command that must follow.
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

// commandNotes names the commands that run now, or have not ended.
func (all Hosts) commandNotes() (notes []string) {
	if busy := all.where(func(h Host) bool { return h.Operator != "" }); len(busy) > 0 {
		notes = append(notes, busy[0].Operator)
	}
	for _, u := range all.unfinished() {
		notes = append(notes, "a command is not finished; this continues it: "+u.Line)
	}
	return notes
}
