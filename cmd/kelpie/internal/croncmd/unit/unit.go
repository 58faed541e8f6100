// Package unit has the files of kelpie-cron.service, which the agent and "kelpie machines" share.
package unit

import (
	"cmp"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"os"
	"strings"

	"github.com/kelpiehq/kelpie/internal/basics/atomicfile"
	"github.com/kelpiehq/kelpie/internal/basics/plaintext"
)

// The unit and its files.
const (
	Name          = "kelpie-cron"
	VariablesFile = "/etc/kelpie-cron/env"
	NextTokenFile = "/etc/kelpie-cron/token.next" // from "kelpie machines", until it is in VariablesFile
	StateFolder   = "/var/lib/kelpie-cron"
	StatusName    = "status.json" // in the runtime directory
	StatusFile    = "/run/kelpie-cron/" + StatusName
)

// Folders have its crontabs.
var Folders = []string{"/etc/kelpie-cron/cron.d", "/etc/kelpie-cron/crontabs"}

// Variables say how an agent reaches the nodes.
type Variables struct{ API, Token, CA string }

// ReadVariables takes them from the text of a file. Those that it lacks come from getenv.
func ReadVariables(content []byte, getenv func(string) string) Variables {
	inFile := map[string]string{}
	for line := range strings.Lines(string(plaintext.Decode(content))) {
		name, value, _ := strings.Cut(strings.TrimPrefix(strings.TrimSpace(line), "export "), "=")
		inFile[strings.TrimSpace(name)] = value
	}
	get := func(name string) string { return strings.Trim(cmp.Or(inFile[name], getenv(name)), "\"' \t\r\n") }
	return Variables{get("KELPIE_API"), get("KELPIE_TOKEN"), get("KELPIE_CA")}
}

// Digest tells different variables apart, and does not give the token away.
func (v Variables) Digest() string {
	return fmt.Sprintf("%.8x", sha256.Sum256([]byte(v.API+"\n"+v.Token+"\n"+v.CA)))
}

// Status is what a running agent says of itself.
type Status struct {
	Variables string   `json:"variables"`       // the Digest of those with which a poll has last succeeded
	Error     string   `json:"error,omitempty"` // of the last poll
	Runs      []string `json:"runs,omitempty"`  // the names of the crontab entries that are running
}

// ReadStatus returns the zero value if no agent runs.
func ReadStatus(path string) (s Status) {
	text, _ := os.ReadFile(path)
	_ = json.Unmarshal(text, &s)
	return s
}

// Write replaces the file in one step.
func (s Status) Write(path string) error {
	text, _ := json.Marshal(s) // plain fields
	return atomicfile.Write(path, text, 0o600)
}

// Facts are what "kelpie machines" learns of the agent on a host.
type Facts struct {
	Host      string   `json:"host"`     // its name; "" if the program there has no agent
	IsSetUp   bool     `json:"set_up"`   // by "kelpie machines apply --cron"
	TokenHash string   `json:"token"`    // or ""
	Crontabs  []string `json:"crontabs"` // paths
	Runs      []string `json:"runs"`
}
