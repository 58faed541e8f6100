package plan

import (
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/croncmd/unit"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/machinecmd/hosts/scripts"
	"github.com/kelpiehq/kelpie/internal/basics/access"
	"github.com/kelpiehq/kelpie/internal/rules/cronqueue"
)

// An agent ("kelpie cron") runs the crontab entries of its host. It polls the nodes over HTTP, so it needs their
// addresses, the certificate authority, and a token of its own. "apply --cron" sets that up. Afterwards each
// command that changes one of these things must pass the change on to the agents, or they would stop working. The
// steps for both are here, along with the checks that keep a removal or a reboot from silently ending crontab
// entries.

// StartAgents returns the plan that starts the agent on all hosts. An agent keeps its token if all three machines
// accept that token, and otherwise gets a new one.
func StartAgents(all Hosts) (p Plan, _ error) {
	all = slices.Clone(all)
	for i, h := range all {
		switch twins := all[:i].where(func(other Host) bool { return other.Agent.Host == h.Agent.Host }); {
		case h.Version == "": // a dry run on a host that is not installed yet
			all[i].Agent.Host = h.Name
		case h.Agent.Host == "":
			return p, fmt.Errorf(`%s: its program kelpie has not told its host name. Check that "kelpie version" runs there`, h.Name)
		case len(twins) > 0:
			return p, fmt.Errorf("%s: it has the host name %s, as %s has, so both would share their runs. Give it another", h.Name, h.Agent.Host, twins[0].Name)
		}
	}
	lacksToken := func(h Host) bool {
		return len(all.Servers().lacking(access.Token{Hash: h.Agent.TokenHash})) > 0 || h.Agent.TokenHash == ""
	}
	p.add(all.setAgents(all, lacksToken, "start the agent for crontabs", "start")...)
	return p, nil
}

func (h Host) agentTokenName() string { return "cron-" + h.Agent.Host }

// agentToken returns the entry in a token file that matches the token of h's agent. It returns false if no host
// accepts that token.
func (all Hosts) agentToken(h Host) (access.Token, bool) {
	for _, other := range all {
		if at := slices.IndexFunc(other.Tokens, func(t access.Token) bool { return t.Hash == h.Agent.TokenHash }); at >= 0 {
			return other.Tokens[at], true
		}
	}
	return access.Token{}, false
}

// setAgents returns the steps that run "kelpie machines agent VERB" on the hosts in agents. Where needsToken is
// true, the agent first gets a new token, with the rights of its old token if some host still accepts that.
//
// The order keeps the agents working throughout. All nodes accept a new token before its agent receives it. The
// former tokens are revoked last, when the agents work with the new ones.
func (all Hosts) setAgents(agents Hosts, needsToken func(Host) bool, what, verb string) []Step {
	var lines, obsolete []string
	var steps []Step
	for _, h := range agents {
		kept := h.Agent.TokenHash
		if needsToken(h) {
			caller := access.Caller{Name: h.agentTokenName(), Roles: []access.Role{access.Work, access.Operate}, Queues: []string{cronqueue.Of(h.Agent.Host), cronqueue.Shared}}
			if old, ok := all.agentToken(h); ok {
				caller, obsolete = *old.Caller, append(obsolete, old.Hash)
			}
			secret, line := access.NewToken(caller)
			lines, kept = append(lines, line), ""
			steps = append(steps, Step{Host: h.Name, What: "give the agent its token", Action: Write, File: File{Path: unit.NextTokenFile, Text: secret + "\n"}})
		}
		obsolete = append(obsolete, all.hashesOf(h.agentTokenName(), kept)...)
		steps = append(steps, h.setAgent(what, verb))
	}
	if lines != nil {
		steps = append(all.each("accept the tokens of the agents", scripts.AddToken, strings.Join(lines, "\n")), steps...)
	}
	return append(steps, all.deleteTokens(obsolete)...)
}

func (all Hosts) hashesOf(name, except string) (hashes []string) {
	for _, h := range all {
		for _, t := range h.Tokens {
			if t.Name == name && t.Hash != except {
				hashes = append(hashes, t.Hash)
			}
		}
	}
	return hashes
}

func (all Hosts) deleteTokens(hashes []string) []Step {
	if len(hashes) == 0 {
		return nil
	}
	return all.each("revoke the former tokens of agents", append([]string{scripts.DeleteTokens}, slices.Compact(slices.Sorted(slices.Values(hashes)))...)...)
}

func (h Host) setAgent(what, verb string) Step {
	s := h.step(what, "kelpie", "machines", "agent", verb)
	s.Remedy = `"journalctl -u kelpie-cron" there says more. Mend that, or stop the agent, and repeat the command`
	return s
}

func (all Hosts) withAgents() Hosts { return all.where(func(h Host) bool { return h.Agent.IsSetUp }) }

// updateAgents returns the steps that rewrite the variables of all agents, which is needed after the addresses or
// the certificate authorities of the nodes have changed.
func (all Hosts) updateAgents() (steps []Step) {
	for _, h := range all.withAgents() {
		steps = append(steps, h.setAgent("give the agent for crontabs the new variables", "update"))
	}
	return steps
}

// renewAgents is like updateAgents, but also gives the agents new tokens. An agent whose token was revoked gets no
// new one, so that a rotation does not undo the revocation.
func (all Hosts) renewAgents() []Step {
	hasToken := func(h Host) bool {
		_, ok := all.agentToken(h)
		return ok
	}
	return all.setAgents(all.withAgents(), hasToken, "give the agent for crontabs the new secrets", "update")
}

// checkNoCrontabs refuses to remove hosts whose agents still have crontabs.
func (all Hosts) checkNoCrontabs() error {
	var moves []string
	for _, h := range all {
		for _, file := range h.Agent.Crontabs {
			to := map[string]string{"cron.d": "/etc/cron.d/", "crontabs": "/var/spool/cron/crontabs/"}[path.Base(path.Dir(file))]
			moves = append(moves, fmt.Sprintf("  on %s: mv %s/* %s", h.Name, path.Dir(file), to))
		}
	}
	if moves == nil {
		return nil
	}
	return fmt.Errorf("this removes the agent, so nothing would run the crontabs. Give them back to cron first. It ignores the option on, so delete each line that is not for its host:\n%s",
		strings.Join(slices.Compact(moves), "\n"))
}

// askAboutRuns returns the question to ask before a reboot if crontab entries are running, because the reboot would
// end them. If none runs, it returns "".
func (all Hosts) askAboutRuns() string {
	var open []string
	for _, h := range all.where(func(h Host) bool { return len(h.Agent.Runs) > 0 }) {
		open = append(open, strings.Join(h.Agent.Runs, ", ")+" on "+h.Name)
	}
	if open == nil {
		return ""
	}
	return "A reboot does not wait for the lines of crontabs: their runs fail, and are not repeated. These run now: " + strings.Join(open, "; ") + ". Reboot?"
}
