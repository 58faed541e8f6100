// Package scripts has the shell functions that run on a host, and their names.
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

// Files and units on a host.
const (
	SettingsFile = "/etc/kelpie/kelpie.yaml"
	ChangeFile   = "/etc/kelpie-redis/next.json"
	TrialFile    = "/run/kelpie-machines.yaml" // settings that are being checked

	StateDir      = "/var/lib/kelpie-machines"
	InputFile     = StateDir + "/input"
	KeptPackage   = StateDir + "/kelpie.deb"
	CheckedBackup = StateDir + "/backup.rdb"
	AppliedFile   = StateDir + "/applied.yaml" // the operator's last settings
	FormerFile    = StateDir + "/former.yaml"  // kelpie.yaml before those

	UnfinishedPrefix = "unfinished-" // of notes
	DetachedUnit     = "kelpie-step" // of RunDetached
)
