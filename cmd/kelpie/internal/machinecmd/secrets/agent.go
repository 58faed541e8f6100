package secrets

import (
	"cmp"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/croncmd/statedir"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/croncmd/unit"
	"github.com/kelpiehq/kelpie/internal/basics/access"
	"github.com/kelpiehq/kelpie/internal/basics/certs"
)

var (
	agentVariables = file{path: unit.VariablesFile}
	agentNextToken = file{path: unit.NextTokenFile}
)

const agentMark = `# "kelpie machines" keeps these variables up to date while this line is here.`

func (h Host) variablesOfAgent() unit.Variables {
	v := unit.ReadVariables([]byte(h.read(agentVariables)), func(string) string { return "" })
	v.Token = cmp.Or(strings.TrimSpace(h.read(agentNextToken)), v.Token)
	return v
}

// AgentFacts describes the agent for crontabs.
func (h Host) AgentFacts() unit.Facts {
	name, _ := os.Hostname() // without one, the host gets no agent
	name = statedir.Dir{Path: string(h) + unit.StateFolder}.Host(name).Name
	f := unit.Facts{Host: name, IsSetUp: strings.Contains(h.read(agentVariables), agentMark), Runs: unit.ReadStatus(string(h) + unit.StatusFile).Runs}
	if token := h.variablesOfAgent().Token; token != "" {
		f.TokenHash = access.HashOf(token)
	}
	for _, folder := range unit.Folders {
		entries, _ := os.ReadDir(string(h) + folder) // a missing folder has none
		for _, entry := range entries {
			if !strings.HasPrefix(entry.Name(), ".") {
				f.Crontabs = append(f.Crontabs, filepath.Join(folder, entry.Name()))
			}
		}
	}
	return f
}

// SetAgent gives the agent its next token, and the present addresses and authorities. A certificate of
// the operator has host names, so beside one it keeps the addresses that the operator has written.
func (h Host) SetAgent() (unit.Variables, error) {
	v, certificate := h.variablesOfAgent(), setting(h.read(nodeConfig), "http_cert")
	switch {
	case certificate == "":
		v.API, v.CA = h.addressesOfNodes("http"), ""
	case certificate == nodeCertificate.path:
		v.API, v.CA = h.addressesOfNodes("https"), certs.Inline(h.read(nodeAuthorities))
	case v.API == "":
		v.API = h.addressesOfNodes("https")
	}
	text := agentMark + "\nKELPIE_API=" + v.API + "\nKELPIE_CA=" + v.CA + "\nKELPIE_TOKEN=" + v.Token + "\n"
	if err := h.write(agentVariables, text); err != nil || !h.has(agentNextToken) {
		return v, err
	}
	return v, h.remove(agentNextToken)
}

// addressesOfNodes begins with this host. If it loses its power, its node then leases no job to its dead agent.
func (h Host) addressesOfNodes(scheme string) string {
	all := strings.Fields(h.read(machinesFile))
	first := max(slices.Index(all, strings.TrimSpace(h.read(inRedis("address", "")))), 0)
	return scheme + "://" + strings.Join(slices.Concat(all[first:], all[:first]), ":9746,"+scheme+"://") + ":9746"
}
