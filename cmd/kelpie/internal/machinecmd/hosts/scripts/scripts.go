// Package scripts embeds the shell functions that "kelpie machines" runs on the hosts, and declares their names.
//
// The functions are not installed on a host. Each call sends all their definitions by SSH, followed by one line
// that calls a function. So they also work on an empty machine, and always match the operator's program.
package scripts

import (
	"embed"
	"io/fs"
	"sync"
)

//go:embed *.sh
var files embed.FS

// Text returns the definitions of all functions.
var Text = sync.OnceValue(func() string {
	var all []byte
	names, _ := fs.Glob(files, "*.sh") // they are part of the program
	for _, name := range names {
		text, _ := files.ReadFile(name)
		all = append(all, text...)
	}
	return string(all)
})

// Files and systemd units on a host that the Go code must know by name.
const (
	SettingsFile = "/etc/kelpie/kelpie.yaml"
	ChangeFile   = "/etc/kelpie-redis/next.json" // the new secrets of an unfinished rotation or move to TLS
	TrialFile    = "/run/kelpie-machines.yaml"   // settings that are being checked

	StateDir      = "/var/lib/kelpie-machines"
	InputFile     = StateDir + "/input"        // what was uploaded for the current step
	KeptPackage   = StateDir + "/kelpie.deb"   // a copy of the installed package, for new hosts
	CheckedBackup = StateDir + "/backup.rdb"   // a backup that a restore has tested
	AppliedFile   = StateDir + "/applied.yaml" // the settings that the operator applied last
	FormerFile    = StateDir + "/former.yaml"  // kelpie.yaml as it was before those settings

	UnfinishedPrefix = "unfinished-" // begins the file name of a note about an unfinished command
	DetachedUnit     = "kelpie-step" // the unit in which RunDetached runs a script
)
