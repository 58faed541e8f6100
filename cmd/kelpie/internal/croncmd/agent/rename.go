package agent

import (
	"net/http"
	"time"

	"github.com/kelpiehq/kelpie/internal/rules/cronqueue"
)

// This file handles a host whose name has changed. Package statedir tries to tell whether the machine was renamed
// or cloned. If it cannot, the host is "in doubt".
//
// Suppose that db1 boots as ip-10-0-0-7, and is in doubt. If the agent took the jobs of db1, a clone would steal
// them from the original. If it made new schedules, a renamed host would start its paused entries. So the agent
// does neither. It starts the entries by the host's clock, as cron would, and the pauses of db1 apply. Its polls
// tell the nodes both names, so that operators see a problem. The doubt ends when an operator runs "kelpie cron
// host".

// noteName records the name of the host in the state folder, unless the host is in doubt.
func (a *Agent) noteName() {
	switch name := a.Name; {
	case name.InDoubt:
		a.enterDoubt()
	case name.Name != "":
		if name.Name != name.Present {
			a.Log.Info().Msgf("this host is now called %s, and keeps the name %s in Kelpie; to change that: kelpie cron host %[1]s", name.Present, name.Name)
		}
		// If the folder cannot be written, saving the state file fails too, and reports that.
		_ = a.Folder.Decide(name.Name, name.Present)
	}
	a.decidedAt = a.Folder.DecidedAt()
}

func (a *Agent) enterDoubt() {
	if !a.isInDoubt.Swap(true) {
		a.Log.Error().Msgf(`this host was called %s, and is now %s, so its lines run by its own clock; if it was renamed, run "kelpie cron host %[1]s", `+
			`and if it is a new host, "kelpie cron host %[2]s"`, a.Name.Name, a.Name.Present)
	}
}

// noteRefusal handles the error of a poll of the host's queue. If the token of a renamed host may not use the queue
// of the former name, an operator may have meant to make it a new host. The host is then in doubt, so that its
// entries still run by the clock.
func (a *Agent) noteRefusal(err error) {
	if a.Name.Name != a.Name.Present && hasStatus(err, http.StatusForbidden) {
		a.enterDoubt()
	}
}

// namesForOn returns the host names that an entry's option "on" is matched against.
func (a *Agent) namesForOn() []string {
	name := a.Name
	name.InDoubt = name.InDoubt && !a.isConfirmed.Load()
	return name.NamesForOn()
}

// followDecision applies what an operator has decided with "kelpie cron host". A confirmed rename applies at once. A new
// host needs a new agent, which starts when this one has stopped. Only watch calls followDecision.
func (a *Agent) followDecision() {
	at := a.Folder.DecidedAt()
	if a.IsShared || at.Equal(a.decidedAt) {
		return
	}
	a.decidedAt = at
	if name := a.Folder.Host(a.Name.Present).Name; name != a.Name.Name {
		a.Log.Info().Msgf("this machine is now the host %s, so the agent starts again once it is idle", name)
		a.StopWhenIdle()
		return
	}
	// Apply the entries again before the syncer wakes. Entries whose option "on" has the former name run here
	// again, and a sync without them would remove their schedules.
	a.isConfirmed.Store(true)
	applied := a.applied.Load()
	a.apply(applied.look, applied.changed)
	if a.isInDoubt.Swap(false) {
		a.Log.Info().Msgf("the rename is confirmed, so this machine is the host %s", a.Name.Name)
		notify(a.changed)
	}
}

// announceDoubt replaces a poll of the host's queue while the host is in doubt. It asks for a kind that has no
// jobs. It tries the queues of both names, because the token may allow only one of them. The former name comes
// first, because only its queue has the pauses that apply.
func (a *Agent) announceDoubt(c *client, wait time.Duration) (err error) {
	for _, host := range []string{a.Name.Name, a.Name.Present} {
		var header http.Header
		description := cronqueue.Description{ID: a.id, Former: a.Name.Name, Present: a.Name.Present}
		err = c.call(a.work.polling, request{
			method: http.MethodPost, path: "/lease", header: &header, agent: description.String(), wait: wait,
			in: map[string]any{"queues": []string{cronqueue.Of(host)}, "kinds": []string{cronqueue.DoubtKind}, "wait": wait.String(), "worker": cronqueue.Agent(host)},
		})
		if err == nil && host == a.Name.Name {
			a.notePauses(header.Get(cronqueue.PausedHeader))
		}
		if !hasStatus(err, http.StatusForbidden) {
			break
		}
	}
	return err
}
