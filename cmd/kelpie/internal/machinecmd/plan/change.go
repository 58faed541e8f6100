package plan

import (
	"fmt"
	"slices"
	"strings"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/machinecmd/hosts/scripts"
)

// Fresh has the random values of one run. A repeat keeps the id that the hosts have.
type Fresh struct {
	ID          string
	Admin, Peer string // passwords
}

// change is a move to TLS, a rotation or a replacement. It has stages, of which each host notes those that
// it has passed. Hosts that are one stage apart work together.
type change struct {
	*Plan
	fresh        Fresh
	id           string
	all, servers Hosts
}

// The kinds of changes, which begin their ids.
const (
	moveToTLS = "tls"
	rotation  = "rotate"
)

// The stages of which other commands must know.
const (
	handedOver   = "handed-over" // applications can take the new variables
	finishing    = "finishing"
	ownPasswords = "own-passwords"
)

func kindOf(id string) string {
	kind, _, _ := strings.Cut(id, "-")
	return kind
}

func (h Host) hasPassed(id, stage string) bool { return slices.Contains(h.Done, id+" "+stage) }

func (all Hosts) havePassed(id, stage string) bool {
	return slices.ContainsFunc(all, func(h Host) bool { return h.hasPassed(id, stage) })
}

// changeID returns that of the move to TLS or of the rotation that is not finished, or "".
func (all Hosts) changeID() string {
	for _, h := range all {
		if h.Change != "" {
			return h.Change
		}
	}
	return ""
}

var (
	changeNames    = map[string]string{moveToTLS: "the move to TLS", rotation: "a rotation"}
	changeCommands = map[string]string{moveToTLS: "kelpie machines apply --tls", rotation: "kelpie machines rotate"}
)

// openChange says how to go on with such a change, if there is one.
func (all Hosts) openChange() string {
	id := all.changeID()
	name, command := changeNames[kindOf(id)], changeCommands[kindOf(id)]
	switch {
	case id == "":
		return ""
	case all.havePassed(id, finishing):
		return fmt.Sprintf(`%s was interrupted; repeat "%s --finish"`, name, command)
	case all.havePassed(id, handedOver):
		return fmt.Sprintf(`%s is not finished; when all applications have the new variables, run "%s --finish"`, name, command)
	}
	return fmt.Sprintf(`%s was interrupted; repeat "%s"`, name, command)
}

// newChange continues the open change of a kind, or begins one.
func newChange(all Hosts, kind string, finishes bool, fresh Fresh) (*change, error) {
	c := &change{Plan: new(Plan), fresh: fresh, id: all.changeID(), all: all, servers: all.Servers()}
	if err := all.CheckInstalled(); err != nil {
		return nil, err
	}
	switch {
	case c.id == "" && finishes:
		return nil, fmt.Errorf(`there is nothing to finish; "%s" comes first`, changeCommands[kind])
	case c.id == "":
		c.id = kind + "-" + fresh.ID
	case kindOf(c.id) != kind, finishes && !all.havePassed(c.id, handedOver), !finishes && all.havePassed(c.id, finishing):
		return nil, fmt.Errorf("%s", all.openChange())
	}
	for _, h := range all {
		for _, name := range h.OwnAddress {
			c.warn("node %s does not take its address of Redis from /etc/credstore/kelpie.redis, so change that yourself", name)
		}
	}
	return c, nil
}

// isBegun reports that an earlier run has changed something.
func (c *change) isBegun() bool { return c.all.changeID() != "" }

// source returns a machine with the new secrets.
func (c *change) source() Host {
	return slices.Concat(c.servers.where(func(h Host) bool { return h.Change == c.id }), c.servers)[0]
}

// stage adds steps that a host has not passed yet.
func (c *change) stage(h Host, name string, steps ...Step) {
	if !h.hasPassed(c.id, name) {
		c.add(steps...)
		c.add(c.mark(h, name))
	}
}

// jointStage adds steps of several machines, which a repeat takes from their beginning.
func (c *change) jointStage(name string, steps ...Step) {
	if !c.servers.havePassed(c.id, name) {
		c.add(steps...)
		for _, h := range c.servers {
			c.add(c.mark(h, name))
		}
	}
}

func (c *change) mark(h Host, stage string) Step {
	return h.step("note the progress", scripts.MarkDone, c.id, stage).quiet()
}

// each returns one step for each of some hosts.
func (all Hosts) each(what string, call ...string) (steps []Step) {
	for _, h := range all {
		steps = append(steps, h.step(what, call...))
	}
	return steps
}

// awaitWhole waits long only after an interruption, which may have been a power cut.
func (c *change) awaitWhole() Step {
	if c.isBegun() {
		return c.source().AwaitReserve()
	}
	return c.source().step("make sure that any one machine may fail").as(AwaitOthers)
}

// shareSecrets makes the new secrets on one machine, and lets all three accept them.
func (c *change) shareSecrets(what string) {
	source := c.source()
	if !c.isBegun() {
		c.add(source.step("make "+what, scripts.Secrets, "begin", kindOf(c.id), c.id))
	}
	for _, h := range c.servers.where(func(h Host) bool { return h.Change != c.id && h.Name != source.Name }) {
		c.add(h.step("copy them from "+source.Name, scripts.PutChange).reading(source.Copy(scripts.ChangeFile)))
	}
	for _, h := range c.servers {
		c.stage(h, "accepts", h.step("accept "+what, scripts.AcceptSecrets))
	}
}

// changeOwnPasswords changes those of admin and peer, which no application has. Each run has new ones,
// so that no machine that has left knows them.
func (c *change) changeOwnPasswords() {
	c.jointStage(ownPasswords, slices.Concat(
		c.servers.each("accept new passwords between the machines", scripts.AllowOwn, c.fresh.Admin, c.fresh.Peer),
		c.servers.each("log in with them", scripts.UseOwn, c.fresh.Admin, c.fresh.Peer),
		c.servers.each("refuse the old passwords between the machines", scripts.RefuseOthers, c.fresh.Admin, c.fresh.Peer),
	)...)
}

// restartNodes returns the steps that restart the nodes of a host, without interrupting a job.
func (h Host) restartNodes() []Step {
	if len(h.Nodes) == 0 {
		return nil
	}
	return append(h.configChecks(), h.restartAfterJobs()...)
}

// setNodes gives the nodes their files for the begin or the finish, host by host.
func (c *change) setNodes(what, phase string) {
	for _, h := range c.all {
		set := h.step(what, scripts.SetNode, kindOf(c.id), phase).reading(c.source().output(scripts.Secrets, "for-node", h.Address()))
		c.stage(h, "node-"+phase, append([]Step{set}, h.restartNodes()...)...)
	}
}

func (c *change) end(scheme string) {
	c.add(c.source().printVariables(scheme))
	for _, h := range c.servers {
		c.add(h.step("end the change", scripts.EndChange).quiet())
	}
}

// programs names those that use Redis themselves, and are connected now. It returns "" if there is none.
func (all Hosts) programs() string {
	var names []string
	for _, server := range all {
		for _, c := range server.Clients {
			isOurs := c.User != "enqueue" && slices.ContainsFunc(all, func(h Host) bool { return h.Address() == c.Address })
			if name := c.Address + " as " + c.User; !isOurs && c.User != "default" && !slices.Contains(names, name) {
				names = append(names, name)
			}
		}
	}
	return strings.Join(names, ", ")
}

// otherNodes names the live nodes that a change does not reach, and says what follows. It returns "" if there is none.
func (all Hosts) otherNodes(consequence string) string {
	names := all.otherNodeNames()
	if len(names) == 0 {
		return ""
	}
	return fmt.Sprintf("These nodes run on other hosts or in your own programs, and %s: %s. Add further nodes to the hosts. ", consequence, strings.Join(names, ", "))
}

// missedRotation returns a note for each host whose nodes have a password that has ended.
func (all Hosts) missedRotation() (notes []string) {
	current := all.Servers().where(func(h Host) bool { return h.IsConfigured })
	for _, h := range all.where(func(h Host) bool { return !h.IsServer && h.IsConfigured && len(current) > 0 && all.changeID() == "" }) {
		if h.Login != current[0].Login {
			notes = append(notes, fmt.Sprintf(`%s: its password for Redis is not that of the three machines. If it has missed a rotation, `+
				`run "kelpie machines remove %[1]s", and add it again`, h.Name))
		}
	}
	return notes
}
