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

// A moved line can come back to cron, for example when Ansible or a package writes the old file again.
// Both would then run it. An exact copy stops the moved line. A copy that only looks similar is reported
// and stops nothing, because a wrong guess would lose work.

// inCron has the lines that cron runs.
type inCron struct {
	exact   map[job][]cronLine
	similar map[origin][]cronLine
}

// job is what makes two lines the same.
type job struct {
	cron, user, command string
	atBoot              bool
}

// origin is what a line keeps when a tool writes it again.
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

// exactCopy returns the fault of a line of the file f that cron runs too, or "".
func (c inCron) exactCopy(f files.File, l crontab.Line) string {
	for _, other := range c.exact[jobOf(l)] {
		if other.isInOtherFile(f) {
			return "the line is also in " + other.file + ", so it is left to cron; delete one of the two"
		}
	}
	return ""
}

// changedCopy returns the fault of a line that cron seems to run in another form, or "".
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
