package agent

import (
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/croncmd/crontab"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/croncmd/files"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/croncmd/program"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/croncmd/table"
	"github.com/kelpiehq/kelpie/internal/basics/atomicfile"
)

// This file starts the crontab entries with @reboot. Such an entry has no schedule and no job, and needs no
// node. It may be a daemon, so the agent never terminates it, and does not wait for it at a stop.
//
// The agent must tell a boot from its own restart. For that, systemd or a container's entrypoint creates a boot
// file at each boot. If the host boots at 06:00, the agent deletes that file and starts the entries. If the
// agent is restarted at 09:00, it finds no boot file and starts nothing, while a daemon from 06:00 keeps
// running.
//
// Soon after a boot, an entry may be unable to start for a reason that passes: a directory server does not know
// its user yet, or its home folder does not answer. The agent then tries again every 5 s for 5 minutes.

const (
	// looksAfterBoot limits how long the agent tries to start an entry: for 60 of its readings of the crontabs,
	// which are 5 s apart.
	looksAfterBoot = 60

	bootFaultsFile = "faults.json"
	bootLogSuffix  = ".log"

	// Once the log file of an entry is larger than maxBootOutput, it is cut to its last keptBootOutput bytes.
	maxBootOutput  = 512 << 10
	keptBootOutput = 64 << 10
)

// boot contains what the agent knows about the @reboot entries since the host's last boot.
type boot struct {
	mu     sync.Mutex
	folder string // contains their log files and their faults; "" until it exists
	faults []bootFault
}

// bootFault says that a @reboot entry has failed or could not start. No later run can clear such a fault, so it
// lasts until the next boot, or until the entry's crontab is edited.
type bootFault struct {
	File   string `json:"file"`
	Digest string `json:"digest"` // a hash of the crontab at the boot, to detect an edit
	Text   string `json:"text"`

	// isPending is true while this agent still tries to start the entry, and so does not report the fault. The
	// field is not saved: if the agent ends meanwhile, the next agent reports that the entry has not started.
	isPending bool
}

func digestOf(f files.File) string { return fmt.Sprintf("%.8x", sha256.Sum256(f.Text)) }

// startBootLines starts the @reboot entries if it can delete the boot file. If there is no boot file, the agent
// has only restarted, and takes over the files of the previous agent. If the file cannot be deleted, the
// entries become faults and do not start, because each restart of the agent would start them again.
//
// The boot file is deleted even if there are no such entries, so that an entry which is added later waits for
// the next boot.
func (a *Agent) startBootLines() {
	folder := ""
	if a.StateFile != "" {
		folder = filepath.Join(filepath.Dir(a.StateFile), "boot")
	}
	removal := os.Remove(a.BootFile)
	if errors.Is(removal, fs.ErrNotExist) {
		a.boot.resume(folder)
		return
	}
	if removal == nil && folder != "" {
		_ = os.RemoveAll(folder) // files of the previous boot that cannot be deleted only take up space
	}
	applied := a.applied.Load()
	for _, f := range applied.look.Files {
		for _, l := range a.bootLinesOf(f, applied.all) {
			switch {
			case l.State == table.Bad && !mayPass(f, l):
				a.noteBootFault(folder, f, l, "has not started at the boot: "+l.Fault)
			case removal != nil:
				a.noteBootFault(folder, f, l, "has not started, since the agent cannot delete its boot file: "+removal.Error())
			default:
				go a.keepStarting(folder, f, l) // it can wait for a home folder that hangs, which must not delay other entries
			}
		}
	}
}

// bootLinesOf returns the @reboot entries of the file f that are meant for this host. It includes bad entries,
// so that the caller can report that they have not started.
func (a *Agent) bootLinesOf(f files.File, all []table.Line) (found []table.Line) {
	for _, l := range all {
		switch isDue := l.State == table.AtBoot || l.State == table.Bad; {
		case l.File != f.Path || !isDue:
		case l.AtBoot && l.RunsOn(a.Host.Name):
			found = append(found, l)
		// l stands for a file that is refused as a whole, so the list "all" lacks the file's entries. Parse the
		// file to see whether a @reboot entry is affected.
		case l.Number == 0:
			parsed, _ := crontab.Parse(f.Path, f.Text)
			for _, entry := range parsed {
				if entry.AtBoot && entry.RunsOn(a.Host.Name) {
					entry.Fault = l.Fault
					found = append(found, table.Line{Line: entry, File: f.Path, State: table.Bad})
				}
			}
		}
	}
	return found
}

// mayPass reports whether a bad entry can become good without a change to its file f. That is so if the file is
// trusted and the entry is valid, because the fault then lies with the account of the entry's user.
func mayPass(f files.File, l table.Line) bool {
	parsed, _ := crontab.Parse(f.Path, f.Text)
	isValid := slices.ContainsFunc(parsed, func(p crontab.Line) bool { return p.Number == l.Number && p.Fault == "" })
	return f.Fault == "" && isValid && l.User != "" && !l.OnAny
}

// keepStarting tries to start a @reboot entry until it has started, and records a fault if that has not
// happened after 5 minutes. It also gives up if the agent stops, or if the entry is taken out of its file.
func (a *Agent) keepStarting(folder string, f files.File, l table.Line) {
	var pending *bootFault
	defer func() {
		if pending != nil {
			a.changeBootFaults(folder, func(all []bootFault) []bootFault {
				return slices.DeleteFunc(all, func(fault bootFault) bool { return fault == *pending })
			})
		}
	}()
	for end := time.Now().Add(looksAfterBoot * a.times.look); ; {
		err := errors.New(l.Fault)
		if l.State == table.AtBoot {
			err = a.startBootLine(folder, f, l)
		}
		switch {
		case err == nil:
			return
		case time.Now().After(end):
			a.noteBootFault(folder, f, l, "has not started at the boot: "+err.Error())
			return
		case pending == nil:
			a.Log.Warn().Str("line", l.Name).Err(err).Msg("cannot start the @reboot line yet, and keeps trying")
			pending = newBootFault(f, l, "has not started at the boot: "+err.Error())
			pending.isPending = true
			a.changeBootFaults(folder, func(all []bootFault) []bootFault { return append(all, *pending) })
		}
		if !sleep(a.work.polling, a.times.look) {
			pending = nil // the saved fault stays for the next agent
			return
		}
		var exists bool
		f, l, exists = a.judgeAgain(l)
		if !exists {
			return
		}
	}
}

// judgeAgain looks for a @reboot entry in the present crontabs, and returns its file and its state with the
// present accounts of the host. It finds nothing if the entry was changed or deleted, or is now left to cron.
func (a *Agent) judgeAgain(former table.Line) (_ files.File, _ table.Line, exists bool) {
	look := a.applied.Load().look
	look.Files = slices.DeleteFunc(slices.Clone(look.Files), func(f files.File) bool { return f.Path != former.File })
	for _, f := range look.Files {
		for _, l := range a.bootLinesOf(f, a.Host.Lines(look)) {
			if l.Name == former.Name && l.User == former.User && l.Text == former.Text {
				return f, l, true
			}
		}
	}
	return files.File{}, former, false
}

// startBootLine starts one @reboot entry in the background. Its output goes to a log file, because a pipe would
// break when the agent restarts. If the program ends while this agent runs, the agent mails the output, and
// records a failure as a fault. After an error, the program has not run.
func (a *Agent) startBootLine(folder string, f files.File, l table.Line) error {
	log := a.Log.With().Str("line", l.Name).Logger()
	p, err := program.New(l.Line, time.Now(), a.Host.PAM)
	var out *os.File
	if err == nil {
		out, err = a.boot.createLog(folder, l.Name)
	}
	if err != nil {
		return err
	}
	wait, err := p.StartDetached(out)
	if err != nil {
		_ = out.Close() // nothing was written
		return err
	}
	log.Info().Str("output", out.Name()).Msg("started, since the host has booted")
	go func() {
		defer out.Close()
		err := wait()
		var printed output
		printed.capture(func(w io.Writer) {
			_, _ = io.Copy(w, io.NewSectionReader(out, 0, 2*maxBootOutput)) // after an error, use what was read
		})
		if err != nil {
			a.noteBootFault(folder, f, l, fmt.Sprintf("has failed (its output is in %s): %v", out.Name(), err))
		} else {
			log.Info().Msg("completed")
		}
		if err := p.Mail(a.work.reporting, a.Host.Name, printed.text()); err != nil {
			log.Warn().Err(err).Msg("cannot mail the output")
		}
	}()
	return nil
}

func newBootFault(f files.File, l table.Line, what string) *bootFault {
	text := l.Place() + ": the @reboot line " + what + "; an edit of the file or the next boot ends this fault"
	return &bootFault{File: f.Path, Digest: digestOf(f), Text: text}
}

// noteBootFault records that a @reboot entry has failed or has not started, and wakes the syncer to report the
// fault.
func (a *Agent) noteBootFault(folder string, f files.File, l table.Line, what string) {
	fault := newBootFault(f, l, what)
	a.Log.Error().Msg(fault.Text)
	a.changeBootFaults(folder, func(all []bootFault) []bootFault { return append(all, *fault) })
	notify(a.changed)
}

// changeBootFaults changes the list of faults, and saves it in a file, so that the faults survive a restart of
// the agent.
func (a *Agent) changeBootFaults(folder string, change func([]bootFault) []bootFault) {
	b := &a.boot
	b.mu.Lock()
	defer b.mu.Unlock()
	b.faults = change(b.faults)
	text, _ := json.Marshal(b.faults) // cannot fail for these plain fields
	err := b.makeFolder(folder)
	if err == nil {
		err = atomicfile.Write(filepath.Join(b.folder, bootFaultsFile), append(text, '\n'), 0o600)
	}
	if err != nil {
		a.Log.Warn().Err(err).Msg("cannot save the fault, so a restart of the agent will end it")
	}
}

// makeFolder creates the folder for log files and faults at its first use. If wanted is "" or cannot be
// created, it creates a temporary folder, so that the entries can still start. The caller holds b.mu.
func (b *boot) makeFolder(wanted string) (err error) {
	if b.folder != "" {
		return nil
	}
	b.folder = wanted
	if wanted == "" || os.MkdirAll(wanted, 0o700) != nil {
		b.folder, err = os.MkdirTemp("", "kelpie-cron-boot-")
	}
	return err
}

// createLog opens the log file of the entry name. The file is opened for appending, so that the program
// continues at the new end after keepEnd has shortened the file.
func (b *boot) createLog(folder, name string) (*os.File, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if err := b.makeFolder(folder); err != nil {
		return nil, err
	}
	return os.OpenFile(filepath.Join(b.folder, name+bootLogSuffix), os.O_RDWR|os.O_CREATE|os.O_APPEND, 0o600)
}

// resume takes over the log files and the faults that an earlier agent has left since the same boot. The agent
// cannot wait for programs that the earlier agent has started, so their results stay unknown.
func (b *boot) resume(folder string) {
	if _, err := os.Stat(folder); err != nil {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.folder = folder
	text, _ := os.ReadFile(filepath.Join(folder, bootFaultsFile)) // the file exists only after a fault
	_ = json.Unmarshal(text, &b.faults)
}

// openFaults returns the faults that still count, because their crontabs have not changed since the boot. The
// argument "now" contains the present crontabs.
func (b *boot) openFaults(now []files.File) (all []string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, fault := range b.faults {
		isUnchanged := slices.ContainsFunc(now, func(f files.File) bool { return f.Path == fault.File && digestOf(f) == fault.Digest })
		if isUnchanged && !fault.isPending {
			all = append(all, fault.Text)
		}
	}
	return all
}

// trimBootOutput checks the log files of the @reboot entries each second, and shortens any file above 512 KiB,
// so that the output of a daemon cannot fill the disk.
func (a *Agent) trimBootOutput() {
	for sleep(a.work.polling, a.times.retry) {
		a.boot.mu.Lock()
		folder := a.boot.folder
		a.boot.mu.Unlock()
		entries, _ := os.ReadDir(folder) // it may not exist yet; the next round tries again
		for _, entry := range entries {
			if info, err := entry.Info(); err == nil && info.Size() > maxBootOutput && strings.HasSuffix(entry.Name(), bootLogSuffix) {
				keepEnd(filepath.Join(folder, entry.Name()), info.Size())
			}
		}
	}
}

// keepEnd cuts a log file of the given size down to its last 64 KiB. It rewrites the file in place, because a
// program may still have the file open. Output that the program prints between the measurement of size and the
// cut is lost.
func keepEnd(path string, size int64) {
	file, err := os.OpenFile(path, os.O_RDWR|os.O_APPEND, 0)
	if err != nil {
		return
	}
	defer file.Close()
	end := make([]byte, keptBootOutput)
	n, _ := file.ReadAt(end, size-keptBootOutput)
	if file.Truncate(0) == nil {
		_, _ = file.Write(append([]byte("kelpie: the earlier output was deleted\n"), end[:n]...))
	}
}
