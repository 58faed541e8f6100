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
	"github.com/kelpiehq/kelpie/internal/machine"
)

// A line with @reboot has no schedule and no job, and needs no node. It may be a daemon, so the agent
// never stops it and never waits for it.

const (
	bootFaultsFile = "faults.json"
	bootLogSuffix  = ".log"

	// The output of a line is cut to its last keptBootOutput bytes once it has passed maxBootOutput.
	maxBootOutput  = 512 << 10
	keptBootOutput = 64 << 10
)

// boot has what the agent knows of the lines of this boot.
type boot struct {
	mu     sync.Mutex
	folder string // for their output and their faults; "" until it exists
	faults []bootFault
}

// bootFault lasts until the next boot, or until its crontab is edited.
type bootFault struct {
	File   string `json:"file"`
	Digest string `json:"digest"` // of the crontab at the boot
	Text   string `json:"text"`
}

func digestOf(f files.File) string { return fmt.Sprintf("%.8x", sha256.Sum256(f.Text)) }

// startBootLines starts the lines if it can delete the boot file. It deletes the file also if there are
// no such lines, so that a line which comes later waits for the next boot.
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
		_ = os.RemoveAll(folder) // what stays of the last boot only takes room
	}
	applied := a.applied.Load()
	for _, f := range applied.look.Files {
		for _, l := range a.bootLinesOf(f, applied.all) {
			switch {
			case l.State == table.Bad:
				a.noteBootFault(folder, f, l, "has not started at the boot: "+l.Fault)
			case removal != nil:
				a.noteBootFault(folder, f, l, "has not started, since the agent cannot delete its boot file: "+removal.Error())
			default:
				a.startBootLine(folder, f, l)
			}
		}
	}
}

// bootLinesOf returns the lines of a file that should start at a boot of this host, also the bad ones.
func (a *Agent) bootLinesOf(f files.File, all []table.Line) (found []table.Line) {
	for _, l := range all {
		switch isDue := l.State == table.AtBoot || l.State == table.Bad; {
		case l.File != f.Path || !isDue:
		case l.AtBoot && l.RunsOn(a.Host.Name):
			found = append(found, l)
		case l.Number == 0: // the whole file is refused, so the table lacks its lines
			parsed, _ := crontab.Parse(f.Path, f.Text)
			if slices.ContainsFunc(parsed, func(l crontab.Line) bool { return l.AtBoot && l.RunsOn(a.Host.Name) }) {
				found = append(found, l)
			}
		}
	}
	return found
}

func (a *Agent) startBootLine(folder string, f files.File, l table.Line) {
	log := a.Log.With().Str("line", l.Name).Logger()
	p, err := program.New(l.Line, time.Now(), a.Host.PAM)
	var out *os.File
	if err == nil {
		out, err = a.boot.createLog(folder, l.Name)
	}
	if err != nil {
		a.noteBootFault(folder, f, l, "has not started at the boot: "+err.Error())
		return
	}
	go func() { // the start can wait for a home folder, which must not delay other lines
		defer out.Close()
		wait, err := p.StartDetached(out)
		if err == nil {
			log.Info().Str("output", out.Name()).Msg("started, since the host has booted")
			err = wait()
		}
		var printed output
		printed.capture(func(w io.Writer) {
			_, _ = io.Copy(w, io.NewSectionReader(out, 0, 2*maxBootOutput)) // what can be read is mailed
		})
		if err != nil {
			a.noteBootFault(folder, f, l, strings.TrimSuffix(fmt.Sprintf("has failed (its output is in %s): %v: %s", out.Name(), err, printed.summary()), ": "))
		} else {
			log.Info().Msg("completed")
		}
		if err := p.Mail(a.work.reporting, a.Host.Name, printed.text()); err != nil {
			log.Warn().Err(err).Msg("cannot mail the output")
		}
	}()
}

func (a *Agent) noteBootFault(folder string, f files.File, l table.Line, what string) {
	fault := bootFault{f.Path, digestOf(f), l.Place() + ": the @reboot line " + what + "; an edit of the file or the next boot ends this fault"}
	a.Log.Error().Msg(fault.Text)
	b := &a.boot
	b.mu.Lock()
	defer b.mu.Unlock()
	b.faults = append(b.faults, fault)
	text, _ := json.Marshal(b.faults) // plain fields
	err := b.makeFolder(folder)
	if err == nil {
		err = machine.ReplaceFile(filepath.Join(b.folder, bootFaultsFile), string(text)+"\n", 0o600, func(*os.File) error { return nil })
	}
	if err != nil {
		a.Log.Warn().Err(err).Msg("cannot save the fault, so a restart of the agent will end it")
	}
	notify(a.changed)
}

// makeFolder uses a temporary folder if the agent has no folder for its state, or cannot write there. The caller holds mu.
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

// createLog returns a file to which each write appends, so that trim can shorten it while a program has it open.
func (b *boot) createLog(folder, name string) (*os.File, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if err := b.makeFolder(folder); err != nil {
		return nil, err
	}
	return os.OpenFile(filepath.Join(b.folder, name+bootLogSuffix), os.O_RDWR|os.O_CREATE|os.O_APPEND, 0o600)
}

// resume takes over the files of an earlier agent of this boot. The results of its open runs stay unknown.
func (b *boot) resume(folder string) {
	if _, err := os.Stat(folder); err != nil {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.folder = folder
	text, _ := os.ReadFile(filepath.Join(folder, bootFaultsFile)) // it exists only after a fault
	_ = json.Unmarshal(text, &b.faults)
}

// openFaults returns the faults whose crontabs have not changed since the boot.
func (b *boot) openFaults(now []files.File) (all []string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, fault := range b.faults {
		if slices.ContainsFunc(now, func(f files.File) bool { return f.Path == fault.File && digestOf(f) == fault.Digest }) {
			all = append(all, fault.Text)
		}
	}
	return all
}

// trimBootOutput keeps the output of daemons from filling the disk.
func (a *Agent) trimBootOutput() {
	a.boot.mu.Lock()
	folder := a.boot.folder
	a.boot.mu.Unlock()
	for folder != "" && sleep(a.work.polling, a.times.retry) {
		entries, _ := os.ReadDir(folder) // the next round tries again
		for _, entry := range entries {
			if info, err := entry.Info(); err == nil && info.Size() > maxBootOutput && strings.HasSuffix(entry.Name(), bootLogSuffix) {
				keepEnd(filepath.Join(folder, entry.Name()), info.Size())
			}
		}
	}
}

// keepEnd shortens a file in place, because a program still has it open. What it prints meanwhile is lost.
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
