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

// The agent ("kelpie cron") reads the addresses of the nodes, their certificate authority and its own token from a
// file of variables. When a command changes any of these, SetAgent writes that file anew from the host's other
// files. A new token arrives in a separate file first, which SetAgent takes in and deletes.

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

// AgentFacts describes the agent of this host for package plan: its name, its token, its crontabs, and the entries
// that run now.
func (h Host) AgentFacts() unit.Facts {
	name, _ := os.Hostname() // if this fails, the plan refuses to give the host an agent
	name = statedir.Dir{Path: string(h) + unit.StateFolder}.Host(name).Name
	f := unit.Facts{Host: name, IsSetUp: strings.Contains(h.read(agentVariables), agentMark), Runs: unit.ReadStatus(string(h) + unit.StatusFile).Runs}
	if token := h.variablesOfAgent().Token; token != "" {
		f.TokenHash = access.HashOf(token)
	}
	for _, folder := range unit.Folders {
		entries, _ := os.ReadDir(string(h) + folder) // a missing folder contains no crontabs
		for _, entry := range entries {
			if !strings.HasPrefix(entry.Name(), ".") {
				f.Crontabs = append(f.Crontabs, filepath.Join(folder, entry.Name()))
			}
		}
	}
	return f
}

// SetAgent writes the agent's variables: its new token if one is waiting, and the present addresses and authorities
// of the nodes. If the nodes use a certificate of the operator's own, the addresses that the operator has written
// stay, because such a certificate is issued for host names.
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

// addressesOfNodes returns the URLs of the three nodes, with this host's node first, so that the agent polls that
// node. If the host loses its power, the node dies with the agent. Another node would go on to lease a job to the
// dead agent's open poll.
func (h Host) addressesOfNodes(scheme string) string {
	all := strings.Fields(h.read(machinesFile))
	first := max(slices.Index(all, strings.TrimSpace(h.read(inRedis("address", "")))), 0)
	return scheme + "://" + strings.Join(slices.Concat(all[first:], all[:first]), ":9746,"+scheme+"://") + ":9746"
}
