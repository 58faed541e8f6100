package agent

import (
	"bytes"
	"slices"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/croncmd/table"
	"github.com/kelpiehq/kelpie/internal/basics/plaintext"
)

// This file handles a crontab that has become blank. A template that fails leaves such a file, and so does a full
// disk. If the agent took that for a deletion, it would remove the schedules of the file's entries, and nobody
// would be told. So the schedules stay, and the agent reports a fault, until an operator deletes the file or writes
// a comment into it.

// blankFiles returns the paths of the crontabs that have only white space.
func (l *lines) blankFiles() (paths []string) {
	for _, f := range l.look.Files {
		if f.Fault == "" && f.Ignored == "" && len(bytes.TrimSpace(plaintext.Decode(f.Text))) == 0 {
			paths = append(paths, f.Path)
		}
	}
	return paths
}

// own returns the entries that get a schedule of this host.
func (l *lines) own() []table.Line {
	return slices.DeleteFunc(slices.Clone(l.all), func(l table.Line) bool { return l.State != table.Runs || l.OnAny })
}

// blankFaults returns a fault for each blank file that has had entries. A file that has always been blank is harmless.
func (s *syncer) blankFaults(from *lines) (faults []string, _ error) {
	blank := from.blankFiles()
	hasHadEntries := s.state.lists
	// An agent with --name has no state file, so a dry run shows which schedules its files lack.
	if s.IsShared && blank != nil {
		answer, err := s.put(s.hostApp(), syncRequest{Revision: revisionAt(from.changed.Own), Schedules: schedulesOf(from.own()), Force: true, DryRun: true})
		if err != nil {
			return nil, err
		}
		hasHadEntries = func(string) bool { return len(answer.Removed) > 0 }
	}
	for _, path := range blank {
		if hasHadEntries(path) {
			faults = append(faults, path+": has become blank, so its lines do not run; restore it, or, to remove them, delete it or write a comment into it")
		}
	}
	return faults, nil
}
