package dashboard

import (
	"net/http"
	"strconv"
	"strings"

	"github.com/kelpiehq/kelpie/internal/ops/view"
	"github.com/kelpiehq/kelpie/internal/store"
)

// The page "Audit log" shows who has changed what. An entry is stored as a few fields, and auditText words it as a
// sentence such as "retried 182 jobs in mail". The same sentence confirms an action to the user who has just made
// it. paginate, which divides the long lists of several pages, is here too.

const rowsPerPage = 100

// listPage is one page of a list. Previous and Next are page numbers, or 0 if there is no such page.
type listPage[T any] struct {
	Rows                          []T
	From, To, All, Previous, Next int
}

// paginate returns the page of a list that the parameter page names. A number out of range gives the first or the
// last page.
func paginate[T any](r *request, all []T) listPage[T] {
	n, _ := strconv.Atoi(r.value("page"))
	last := max((len(all)+rowsPerPage-1)/rowsPerPage, 1)
	n = min(max(n, 1), last)
	from, to := (n-1)*rowsPerPage, min(n*rowsPerPage, len(all))
	return listPage[T]{all[from:to], from + 1, to, len(all), n - 1, (n + 1) % (last + 1)}
}

type auditRow struct {
	store.AuditEntry
	Text string
}

func auditPage(r *request) error {
	rows := view.Map(r.snapshot().AuditLog, func(a store.AuditEntry) auditRow { return auditRow{a, auditText(a)} })
	return r.render("audit", "Audit log", paginate(r, where(rows, func(a auditRow) bool { return r.matchesSearch(a.Who, a.Text, a.What, a.Queue, a.Kind, a.Detail) })))
}

var pastTense = map[string]string{
	"retry": "retried", "cancel": "cancelled", "remove": "removed", "reschedule": "rescheduled", "pause": "paused", "resume": "resumed",
	"edit": "edited", "copy": "copied", "enqueue": "enqueued",
	"signal": "sent a signal to", "skip": "skipped", "create": "created", "forget": "forgot", "limit": "changed the limits of", "drain": "drained", "run": "ran", "silence": "silenced", "unsilence": "ended the silence of",
}

// auditText describes an action, without saying who made it: "retried 182 jobs in mail".
func auditText(a store.AuditEntry) string {
	verb, noun, _ := strings.Cut(a.What, " ")
	if past, ok := pastTense[verb]; ok {
		verb = past
	}
	object := strings.TrimSpace(noun + " " + a.Target)
	switch a.What {
	case store.ActionRetry, store.ActionCancel, store.ActionRemove, store.ActionReschedule, store.ActionSignal, store.ActionEdit, store.ActionCopy, store.ActionEnqueue:
		if object = plural(a.Count, "job"); a.Target != "" && a.Count <= 1 {
			object = "job " + a.Target
		}
		if a.Queue != "" {
			object += " in " + a.Queue
		}
	case store.ActionPause, store.ActionResume, store.ActionLimit, store.ActionCreateQueue, store.ActionRemoveQueue:
		object = "queue " + a.Queue
	case store.ActionFailover:
		return "made " + a.Target + " the master of Redis"
	case store.ActionSkipFlow:
		object = plural(a.Count, "job") + " " + object
	case store.ActionResetLimits, store.ActionForgetLimits:
		object = "the limits of queue " + a.Queue
	case store.ActionPauseGroup, store.ActionResumeGroup, store.ActionLimitGroup, store.ActionResetGroup:
		object += " in " + a.Queue
	}
	return verb + " " + object
}

// finishAction ends an action that returned err. After a success it redirects to address, with a notice that says
// what was done.
func (r *request) finishAction(err error, address string) error {
	if err != nil {
		return err
	}
	if len(r.recorded) == 0 { // for example, another operator has just ended the same silence
		return r.done(address, "Nothing was left to change.")
	}
	return r.done(address, "%s", sentence(auditText(r.recorded[0])))
}

func (r *request) needAllQueues() error {
	if !r.caller.AllQueues() {
		return fail(http.StatusForbidden, "Token %s may use only some queues. This action needs the queue *.", r.caller.Name)
	}
	return nil
}
