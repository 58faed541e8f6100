package plan

import (
	"fmt"
	"slices"
	"strings"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/machinecmd/hosts/scripts"
)

// Three commands change secrets or addresses while the cluster keeps working: the move to TLS, the rotation of all
// secrets, and the replacement of a machine. Each takes many steps on every host, and may be interrupted anywhere.
// The type change is what they share.
//
// A change has an id, such as "rotate-" plus a random part, and consists of named stages. Each host notes the
// stages that it has passed, so a repeated command finds the id on the hosts and skips those stages. The stages are
// ordered so that hosts which are one stage apart still work together. For example, all machines accept a new
// password before any machine logs in with it.

// Fresh holds the random values for one run of a command. A run that continues an interrupted change ignores
// ID, and uses the id that the hosts have noted.
type Fresh struct {
	ID          string
	Admin, Peer string // new passwords for the Redis users admin and peer
}

// change builds the plan for a move to TLS, a rotation or a replacement.
type change struct {
	*Plan
	fresh        Fresh
	id           string
	all, servers Hosts
}

// The kinds of changes. The id of a change begins with its kind.
const (
	moveToTLS = "tls"
	rotation  = "rotate"
)

// The stages that are looked up outside of the code that adds them.
const (
	handedOver   = "handed-over"   // applications can take the new variables
	finishing    = "finishing"     // a run with --finish has begun
	ownPasswords = "own-passwords" // the passwords that only the machines use have been changed
)

func kindOf(id string) string {
	kind, _, _ := strings.Cut(id, "-")
	return kind
}

func (h Host) hasPassed(id, stage string) bool { return slices.Contains(h.Done, id+" "+stage) }

// havePassed reports whether at least one of the hosts has passed a stage.
func (all Hosts) havePassed(id, stage string) bool {
	return slices.ContainsFunc(all, func(h Host) bool { return h.hasPassed(id, stage) })
}

// changeID returns the id of the unfinished move to TLS or rotation, or "" if there is none.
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

// openChange returns a sentence that tells the operator how to go on with the unfinished move to TLS or rotation,
// or "" if there is none.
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

// newChange continues the unfinished change of a kind, or begins a new one. finishes is the flag --finish. It fails
// if a change of another kind is unfinished, or if the flag does not fit the stage that the change has reached.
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

// isBegun reports whether an earlier run has already begun this change on some host.
func (c *change) isBegun() bool { return c.all.changeID() != "" }

// source returns a machine that holds the new secrets, or else the first machine, which will make them.
func (c *change) source() Host {
	return slices.Concat(c.servers.where(func(h Host) bool { return h.Change == c.id }), c.servers)[0]
}

// stage adds the steps of a stage for one host, followed by the note that the host has passed the stage. It adds
// nothing if the host has that note already.
func (c *change) stage(h Host, name string, steps ...Step) {
	if !h.hasPassed(c.id, name) {
		c.add(steps...)
		c.add(c.mark(h, name))
	}
}

// jointStage adds a stage whose steps span several machines. The machines note the stage only after all its steps,
// so a repeated command runs an interrupted stage from its beginning.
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

// each returns the same step for each of the hosts.
func (all Hosts) each(what string, call ...string) (steps []Step) {
	for _, h := range all {
		steps = append(steps, h.step(what, call...))
	}
	return steps
}

// awaitWhole returns the step that waits until the cluster is ready for a failover. A new change gives up after a
// short wait. A change that is being continued waits longer, because the interruption may have been a power cut,
// from which the machines must first recover.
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

// changeOwnPasswords changes the passwords of the Redis users admin and peer, which only the machines use, so no
// application is affected. Each run makes new passwords instead of reusing the passwords of an interrupted run, so that a
// machine which has left the cluster since cannot know them.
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

// setNodes gives the nodes their secrets and settings for a phase of the change, and restarts them, one host at a
// time. phase is "begin" or "finish".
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

// programs lists the operator's own programs that are connected directly to Redis now, as "ADDRESS as USER". It
// returns "" if there are none. Connections from the hosts count as Kelpie's own, unless they use the Redis user
// "enqueue". Connections of the user "default" are left out.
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

// otherNodes returns a warning about the live nodes that a change does not reach, because they run on other hosts
// or inside the operator's programs. consequence says what happens to them. It returns "" if there are none.
func (all Hosts) otherNodes(consequence string) string {
	names := all.otherNodeNames()
	if len(names) == 0 {
		return ""
	}
	return fmt.Sprintf("These nodes run on other hosts or in your own programs, and %s: %s. Add further nodes to the hosts. ", consequence, strings.Join(names, ", "))
}

// missedRotation returns a warning for each host that runs only nodes and whose password for Redis differs from the
// password of the three machines. Such a host was probably left out of a rotation.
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
