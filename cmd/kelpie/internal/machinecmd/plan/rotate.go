package plan

import (
	"slices"
	"strings"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/machinecmd/hosts/scripts"
)

// Rotate returns the plan that adds new secrets to the present ones, or that finishes by dropping the old.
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

func (all Hosts) hasRotated() bool {
	return slices.ContainsFunc(all, func(h Host) bool {
		return slices.ContainsFunc(h.Done, func(done string) bool { return kindOf(done) == rotation && strings.HasSuffix(done, " "+finishing) })
	})
}

// finishRotation gives all three their new certificates before any stops trusting the old ones.
func (c *change) finishRotation() {
	if !c.all.havePassed(c.id, finishing) {
		c.Question = `This ends the old passwords, the old first token and the old authorities. Each program that does not have the variables ` +
			`of "kelpie machines rotate" yet will fail, with TLS also those that have a token of their own. Finish the rotation?`
		if others := c.all.otherNodes("stop unless they were restarted with the new address"); others != "" {
			c.warn("%s", strings.TrimSpace(others)) // a warning is shown with --yes too
		}
	}
	c.jointStage(finishing)
	c.setNodes("give the node the new secrets", "begin") // on hosts that the first run has not named
	c.jointStage("agents-trust", c.all.updateAgents()...)
	for _, h := range c.servers.where(func(h Host) bool { return h.IsSecure }) {
		c.stage(h, "signs", h.step("take a new certificate, and restart the Sentinel", scripts.SignAnew), h.AwaitReserve())
	}
	for _, h := range c.servers {
		c.stage(h, "refuses", h.step("refuse the old secrets", scripts.DropSecrets), h.AwaitReserve())
	}
	c.jointStage("gossip", append( // only now: the old password of the nodes could read it
		c.servers.each("change the key of the gossip, if it is the master", scripts.SetGossipKey),
		c.source().step("find the new key of the gossip", scripts.AwaitGossipKey).as(Wait).quiet())...)
	c.setNodes("take the old secrets from the node", "finish")
	c.add(c.all.updateAgents()...)
	c.end(c.all.Scheme())
}
