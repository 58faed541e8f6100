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

// Some things must be remembered across a restart of the keeper, or passed between the processes on a machine. For
// example, the keeper may stop a slow master only once an hour, and must know how often Redis has crashed. Such
// facts are stored as notes: small files in /run. That folder is in memory, so notes also work while the disk is
// full or broken, and a boot deletes them.

// The file names of the notes.
const (
	noteGaveWay = "gave-way" // when the keeper last stopped a slow master, and why
	noteRest    = "rest"     // when the keeper last stopped a replica that could not write its copy, and why
	noteCrashes = "crashes"  // a line for each crash of Redis: when, and how it ended

	noteBackup         = "backup"          // when the last backup failed, and why
	noteDeletedBackups = "deleted-backups" // when backups were last deleted early, and why
	noteFirstStart     = "first-start"     // describes the files with which a new master may start at once

	never = time.Duration(math.MaxInt64)
)

// noteLine returns a line for a note: the present uptime, followed by text.
func noteLine(text string) string { return fmt.Sprint(int64(uptime()), " ", text) }

func parseNote(line string) (age time.Duration, text string) {
	when, text, _ := strings.Cut(strings.TrimSpace(line), " ")
	if when == "" {
		return never, ""
	}
	return uptime() - time.Duration(number(when)), text
}

// note returns the age and the text of a note with one line. The age is never if the note does not exist.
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

// noteEnd records a crash of Redis. code and status are systemd's variables EXIT_CODE and EXIT_STATUS. After a
// clean stop it clears the list of crashes instead.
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
