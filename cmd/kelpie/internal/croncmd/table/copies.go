package table

import (
	"cmp"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/croncmd/crontab"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/croncmd/files"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/croncmd/program"
)

// This file detects crontab entries that both cron and Kelpie would run. An entry that was moved to Kelpie can
// come back to cron, for example when Ansible or a package writes the old file again.
//
// If cron has an exact copy, the agent leaves the entry to cron. If the copy only looks similar, for example
// with --quiet added, the agent reports it and keeps running its own entry, because a wrong guess would lose
// work.

// inCron contains the entries of cron's own files, indexed for both kinds of comparison.
type inCron struct {
	exact   map[job][]cronLine
	similar map[origin][]cronLine
}

// job contains the fields that must be equal for an exact copy of an entry.
type job struct {
	cron, user, command string
	atBoot              bool
}

// origin contains the fields that an entry keeps when a tool writes it again with changes.
type origin struct{ fileName, user string }

type cronLine struct {
	crontab.Line
	file, realFile string
	words          []string
}

func userOf(l crontab.Line) string { return cmp.Or(l.User, program.OwnName()) }
func jobOf(l crontab.Line) job     { return job{l.Cron, userOf(l), l.Text, l.AtBoot} }

func readCron(all []files.File) inCron {
	c := inCron{map[job][]cronLine{}, map[origin][]cronLine{}}
	for _, f := range all {
		if f.Ignored != "" {
			continue
		}
		lines, _ := crontab.Parse(f.Path, f.Text) // cron does not run what cannot be read
		for _, l := range lines {
			found, from := cronLine{l, f.Path, f.RealPath, strings.Fields(l.Text)}, origin{filepath.Base(f.Path), userOf(l)}
			c.exact[jobOf(l)] = append(c.exact[jobOf(l)], found)
			if l.Fires() && l.Text != "" && !l.IsNotMoved {
				c.similar[from] = append(c.similar[from], found)
			}
		}
	}
	return c
}

func (l cronLine) isInOtherFile(f files.File) bool {
	return l.file != f.Path && l.realFile != f.RealPath
}

// exactCopy returns a fault if cron runs an exact copy of the entry l from the file f, and otherwise "".
func (c inCron) exactCopy(f files.File, l crontab.Line) string {
	for _, other := range c.exact[jobOf(l)] {
		if other.isInOtherFile(f) {
			return "the line is also in " + other.file + ", so it is left to cron; delete one of the two"
		}
	}
	return ""
}

// changedCopy returns a fault if cron seems to run the entry l in a changed form, and otherwise "". The copy
// must have the same file name and user. It must also have the same times and program, or one of the two
// commands must contain all words of the other.
func (c inCron) changedCopy(f files.File, l crontab.Line) string {
	words := strings.Fields(l.Text)
	for _, other := range c.similar[origin{filepath.Base(f.Path), userOf(l)}] {
		if !other.isInOtherFile(f) {
			continue
		}
		isSameProgram := other.Cron == l.Cron && other.Program == l.Program
		if isSameProgram || containsAll(words, other.words) || containsAll(other.words, words) {
			return fmt.Sprintf(`%s:%d looks like a changed copy of this line, and both run; delete one of the two, and let tools such as Ansible write to the new folder; `+
				`or if both are meant, write "# not moved" above the line in cron`, other.file, other.Number)
		}
	}
	return ""
}

func containsAll(words, some []string) bool {
	return !slices.ContainsFunc(some, func(word string) bool { return !slices.Contains(words, word) })
}
