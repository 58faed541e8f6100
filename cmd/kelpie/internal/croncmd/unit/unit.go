// Package unit defines the files through which "kelpie machines" and the agent ("kelpie cron") talk to each other
// on a host. The agent runs as the systemd unit kelpie-cron. "kelpie machines" writes the variables with which the
// agent reaches the nodes. The agent writes a status, from which "kelpie machines" learns whether new variables
// work, and whether a reboot would interrupt a crontab entry.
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
	NextTokenFile = "/etc/kelpie-cron/token.next" // a new token, until it is moved into VariablesFile
	StateFolder   = "/var/lib/kelpie-cron"
	StatusName    = "status.json" // in the runtime directory
	StatusFile    = "/run/kelpie-cron/" + StatusName
)

// Folders are the folders whose crontabs the unit runs.
var Folders = []string{"/etc/kelpie-cron/cron.d", "/etc/kelpie-cron/crontabs"}

// Variables say how an agent reaches the nodes.
type Variables struct{ API, Token, CA string }

// ReadVariables parses the text of a file of variables. A variable that the file lacks comes from getenv.
func ReadVariables(content []byte, getenv func(string) string) Variables {
	inFile := map[string]string{}
	for line := range strings.Lines(string(plaintext.Decode(content))) {
		name, value, _ := strings.Cut(strings.TrimPrefix(strings.TrimSpace(line), "export "), "=")
		inFile[strings.TrimSpace(name)] = value
	}
	get := func(name string) string { return strings.Trim(cmp.Or(inFile[name], getenv(name)), "\"' \t\r\n") }
	return Variables{get("KELPIE_API"), get("KELPIE_TOKEN"), get("KELPIE_CA")}
}

// Digest returns a short hash of the variables, so that the status can say which are in use without revealing the
// token.
func (v Variables) Digest() string {
	return fmt.Sprintf("%.8x", sha256.Sum256([]byte(v.API+"\n"+v.Token+"\n"+v.CA)))
}

// Status is what a running agent reports about itself.
type Status struct {
	Variables string   `json:"variables"`       // the Digest of the variables of the last successful poll
	Error     string   `json:"error,omitempty"` // why the last poll failed, or ""
	Runs      []string `json:"runs,omitempty"`  // the names of the crontab entries that are running
}

// ReadStatus reads a status file. It returns the zero value if there is none, as when no agent runs.
func ReadStatus(path string) (s Status) {
	text, _ := os.ReadFile(path)
	_ = json.Unmarshal(text, &s)
	return s
}

// Write replaces the status file atomically.
func (s Status) Write(path string) error {
	text, _ := json.Marshal(s) // plain fields
	return atomicfile.Write(path, text, 0o600)
}

// Facts are what "kelpie machines" learns of the agent on a host.
type Facts struct {
	Host      string   `json:"host"`     // the host's name for the agent; "" if the program there has no agent
	IsSetUp   bool     `json:"set_up"`   // "kelpie machines apply --cron" has set the agent up
	TokenHash string   `json:"token"`    // the hash of the agent's token, or ""
	Crontabs  []string `json:"crontabs"` // the paths of the agent's crontabs
	Runs      []string `json:"runs"`
}
