package settings

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/cli"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/machinecmd/plan"
)

// If all three machines are lost, a backup of Redis alone would bring back the jobs, but not the settings that say
// how to run them. So a backup also contains the settings of the hosts, without secrets. Save encodes them, and
// Restore distributes them to the new hosts, whose names and number may differ from the old.

// saved is the JSON that a backup contains. The format is described in internal/store/README.md.
type saved struct {
	Files []string    `json:"files"` // the texts of the settings; hosts with equal settings share one
	Hosts []savedHost `json:"hosts"`
}

type savedHost struct {
	Name string `json:"name"`
	File int    `json:"file"` // an index into Files
}

func withoutUser(name string) string { return name[strings.LastIndex(name, "@")+1:] }

// Save returns the settings for a backup, without secrets.
func (all Hosts) Save() []byte {
	if len(all) == 0 {
		return nil
	}
	var s saved
	for _, h := range all {
		text := h.now.WithoutSecrets().String()
		if !slices.Contains(s.Files, text) {
			s.Files = append(s.Files, text)
		}
		s.Hosts = append(s.Hosts, savedHost{withoutUser(h.Name), slices.Index(s.Files, text)})
	}
	note, _ := json.Marshal(s) // it has only texts and numbers
	return note
}

// Restore returns the settings from a backup for the hosts that have none. A host gets the settings of the old host
// with the same name. Failing that, it gets the settings of the first old host that is not taken yet, and if all are
// taken, the settings that most of the three machines had.
func (all Hosts) Restore(note []byte) (given map[string]plan.Settings, warnings []string, _ error) {
	var s saved
	if json.Unmarshal(note, &s) != nil || len(s.Hosts) == 0 {
		return nil, nil, errors.New("its settings cannot be read")
	}
	var files []File
	for _, h := range s.Hosts {
		if h.File < 0 || h.File >= len(s.Files) {
			return nil, nil, errors.New("its settings cannot be read")
		}
		f, err := Parse("its settings", s.Files[h.File])
		if err != nil {
			return nil, nil, err
		}
		files = append(files, f.shared())
	}
	given = map[string]plan.Settings{}
	common, taken := usual(files[:min(len(files), plan.Servers)]), all.predecessors(s.Hosts)
	for i, h := range all {
		f := common
		if taken[i] >= 0 {
			f = files[taken[i]]
		}
		if !h.HasSettings() {
			given[h.Name] = plan.Settings{Text: forHost(f, all.ownOf(h))}
		}
	}
	for i, old := range s.Hosts {
		if own := Compare(common, files[i]); len(own) > 0 && !slices.Contains(taken, i) {
			warnings = append(warnings, fmt.Sprintf("no host takes the place of %s, which had settings of its own: %s", old.Name, Join(own)))
		}
	}
	return given, warnings, nil
}

// predecessors returns, for each host, the index of the old host whose place it takes, or -1.
func (all Hosts) predecessors(old []savedHost) []int {
	taken := cli.Map(all, func(h Host) int {
		return slices.IndexFunc(old, func(o savedHost) bool { return o.Name == withoutUser(h.Name) })
	})
	for i := range all {
		for j := 0; j < len(old) && taken[i] < 0; j++ {
			if !slices.Contains(taken, j) {
				taken[i] = j
			}
		}
	}
	return taken
}

// Join returns differences as one line.
func Join(all []Difference) string { return strings.Join(cli.Map(all, Difference.String), "; ") }
