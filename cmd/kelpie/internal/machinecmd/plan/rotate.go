package plan

import (
	"slices"
	"strings"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/machinecmd/hosts/scripts"
)

// "kelpie machines rotate" replaces the passwords, the certificate authorities, the first token and the key of the
// gossip while the cluster keeps working. Applications cannot all switch at the same moment, so it takes two runs.
// After the first run, the old and the new secrets are both valid, and the operator gives the new variables to the
// applications. The second run, with --finish, makes the old secrets invalid. change.go explains the stages with
// which an interrupted run continues.

// Rotate returns the plan that adds new secrets beside the present ones. If finishes is true, it returns the plan
// that drops the old secrets.
func Rotate(all Hosts, finishes bool, fresh Fresh) (Plan, error) {
	if finishes && all.changeID() == "" && all.hasRotated() {
		p := Plan{Warnings: []string{"the last rotation is finished already"}}
		p.add(all[0].printVariables(all.Scheme()))
		return p, all.CheckInstalled()
	}
	c, err := newChange(all, rotation, finishes, fresh)
	if err != nil {
		return Plan{}, err
	}
	c.add(c.awaitWhole())
	if finishes {
		c.finishRotation()
		return *c.Plan, nil
	}
	if all.havePassed(c.id, handedOver) {
		c.warn("this continues the rotation that is not finished, and makes no further secrets. If a machine or its secrets were lost since it began, finish it, and rotate once more")
	}
	if others := all.otherNodes("get no new secrets"); others != "" {
		c.warn("%s", strings.TrimSpace(others))
	}
	c.shareSecrets("the new secrets")
	c.changeOwnPasswords()
	c.add(c.source().AwaitReserve().quiet())
	for _, h := range c.servers.where(func(h Host) bool { return h.IsSecure }) {
		c.stage(h, "trusts", h.step("trust the new authority too, and restart the Sentinel", scripts.ReloadTLS), h.AwaitReserve())
	}
	c.setNodes("give the node the new secrets", "begin")
	c.jointStage("agents", all.renewAgents()...)
	c.jointStage(handedOver)
	c.add(c.source().printVariables(all.Scheme()))
	return *c.Plan, nil
}

// hasRotated reports whether some rotation has reached its second run on these hosts.
func (all Hosts) hasRotated() bool {
	return slices.ContainsFunc(all, func(h Host) bool {
		return slices.ContainsFunc(h.Done, func(done string) bool { return kindOf(done) == rotation && strings.HasSuffix(done, " "+finishing) })
	})
}

// finishRotation adds the steps of the second run. All three machines get their new certificates before any machine
// stops trusting the old authority.
func (c *change) finishRotation() {
	if !c.all.havePassed(c.id, finishing) {
		c.Question = `This ends the old passwords, the old first token and the old authorities. Each program that does not have the variables ` +
			`of "kelpie machines rotate" yet will fail, with TLS also those that have a token of their own. Finish the rotation?`
		if others := c.all.otherNodes("stop unless they were restarted with the new address"); others != "" {
			c.warn("%s", strings.TrimSpace(others)) // unlike the question, a warning is also shown with --yes
		}
	}
	c.jointStage(finishing)
	c.setNodes("give the node the new secrets", "begin") // for hosts that the first run left out
	c.jointStage("agents-trust", c.all.updateAgents()...)
	for _, h := range c.servers.where(func(h Host) bool { return h.IsSecure }) {
		c.stage(h, "signs", h.step("take a new certificate, and restart the Sentinel", scripts.SignAnew), h.AwaitReserve())
	}
	for _, h := range c.servers {
		c.stage(h, "refuses", h.step("refuse the old secrets", scripts.DropSecrets), h.AwaitReserve())
	}
	c.jointStage("gossip", append( // only now, because until here the old password could read the new key from Redis
		c.servers.each("change the key of the gossip, if it is the master", scripts.SetGossipKey),
		c.source().step("find the new key of the gossip", scripts.AwaitGossipKey).as(Wait).quiet())...)
	c.setNodes("take the old secrets from the node", "finish")
	c.add(c.all.updateAgents()...)
	c.end(c.all.Scheme())
}
