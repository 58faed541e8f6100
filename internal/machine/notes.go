package machine

import (
	"errors"
	"fmt"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/internal/basics/atomicfile"
	"github.com/kelpiehq/kelpie/internal/redis/health"
)

// Notes are files in /run. They outlast the keeper, but not a boot, and need no working disk.
const (
	noteGaveWay = "gave-way" // when the keeper last stopped a slow master, and why
	noteRest    = "rest"     // when it last stopped a replica that could not write its copy, and why
	noteCrashes = "crashes"  // a line for each: when, and how Redis ended

	noteBackup         = "backup"          // when the last backup has failed, and why
	noteDeletedBackups = "deleted-backups" // when it last deleted backups early, and why
	noteFirstStart     = "first-start"     // the files with which a new master may start at once

	never = time.Duration(math.MaxInt64)
)

// A line of a note has the time, and may have a text.
func noteLine(text string) string { return fmt.Sprint(int64(uptime()), " ", text) }

func parseNote(line string) (age time.Duration, text string) {
	when, text, _ := strings.Cut(strings.TrimSpace(line), " ")
	if when == "" {
		return never, ""
	}
	return uptime() - time.Duration(number(when)), text
}

// note returns the age of a note with one line, or never.
func (h *host) note(name string) (age time.Duration, text string) {
	return parseNote(readText(h.run, name))
}

// writeNote writes a note that all users can read, whatever the umask is. systemd makes the folder of the
// notes, so a command that runs outside of a unit may find none. Its note is then dropped.
func (h *host) writeNote(name, text string) {
	path := filepath.Join(h.run, name)
	err := atomicfile.Fill(path, 0o644, func(f *os.File) error {
		_, err := f.WriteString(text)
		return errors.Join(err, f.Chmod(0o644))
	})
	if !errors.Is(err, fs.ErrNotExist) {
		h.report("write "+path, err)
	}
}

// recentCrashes returns the lines of noteCrashes that still count.
func (h *host) recentCrashes() (lines []string) {
	for line := range strings.Lines(readText(h.run, noteCrashes)) {
		if age, _ := parseNote(line); age < health.CrashWindow {
			lines = append(lines, strings.TrimSpace(line))
		}
	}
	return lines
}

// noteEnd records how Redis has ended, in the words of systemd's EXIT_CODE and EXIT_STATUS. A
// clean stop forgets earlier crashes.
func (h *host) noteEnd(code, status string) {
	if code == "" || status == "0" || status == "TERM" {
		h.writeNote(noteCrashes, "")
		return
	}
	how := "signal "
	if code == "exited" {
		how = "exit code "
	}
	h.writeNote(noteCrashes, strings.Join(append(h.recentCrashes(), noteLine(how+status)), "\n"))
}
