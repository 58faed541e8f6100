package dashboard

import (
	"net/http"
	"strconv"
	"strings"

	"github.com/kelpiehq/kelpie/internal/ops/view"
	"github.com/kelpiehq/kelpie/internal/store"
)

const rowsPerPage = 100

// listPage is one page of a list. Previous and Next are page numbers, or 0.
type listPage[T any] struct {
	Rows                          []T
	From, To, All, Previous, Next int
}

// paginate returns the page that the request names, or the nearest one.
func paginate[T any](r *request, all []T) listPage[T] {
	n, _ := strconv.Atoi(r.value("page"))
	last := max((len(all)+rowsPerPage-1)/rowsPerPage, 1)
	n = min(max(n, 1), last)
	from, to := (n-1)*rowsPerPage, min(n*rowsPerPage, len(all))
	return listPage[T]{all[from:to], from + 1, to, len(all), n - 1, (n + 1) % (last + 1)}
}

type actRow struct {
	store.Act
	Text string
}

func auditPage(r *request) error {
	rows := view.Map(r.snapshot().Acts, func(a store.Act) actRow { return actRow{a, actText(a)} })
	return r.render("audit", "Audit log", paginate(r, where(rows, func(a actRow) bool { return r.matchesSearch(a.Who, a.Text, a.What, a.Queue, a.Detail) })))
}

var pastTense = map[string]string{
	"retry": "retried", "cancel": "cancelled", "remove": "removed", "reschedule": "rescheduled", "pause": "paused", "resume": "resumed",
	"edit": "edited", "copy": "copied", "enqueue": "enqueued",
	"signal": "sent a signal to", "skip": "skipped", "create": "created", "forget": "forgot", "limit": "changed the limit of", "drain": "drained", "run": "ran", "silence": "silenced", "unsilence": "ended the silence of",
}

// actText describes an action without its subject: "retried 182 jobs in mail".
func actText(a store.Act) string {
	verb, noun, _ := strings.Cut(a.What, " ")
	if past, ok := pastTense[verb]; ok {
		verb = past
	}
	object := strings.TrimSpace(noun + " " + a.Target)
	switch a.What {
	case store.ActRetry, store.ActCancel, store.ActRemove, store.ActReschedule, store.ActSignal, store.ActEdit, store.ActCopy, store.ActEnqueue:
		if object = plural(a.Count, "job"); a.Target != "" && a.Count <= 1 {
			object = "job " + a.Target
		}
		if a.Queue != "" {
			object += " in " + a.Queue
		}
	case store.ActPause, store.ActResume, store.ActLimit, store.ActCreateQueue, store.ActRemoveQueue:
		object = "queue " + a.Queue
	case store.ActFailover:
		return "made " + a.Target + " the master of Redis"
	case store.ActSkipFlow:
		object = plural(a.Count, "job") + " " + object
	case store.ActResetLimits, store.ActForgetLimits:
		object = "the limits of queue " + a.Queue
	case store.ActPauseGroup, store.ActResumeGroup, store.ActLimitGroup, store.ActResetGroup:
		object += " in " + a.Queue
	}
	return verb + " " + object
}

// finishAct ends an action that returned err. After a success it opens a page, which says what was done.
func (r *request) finishAct(err error, address string) error {
	if err != nil {
		return err
	}
	return r.done(address, "%s", sentence(actText(r.acts[0])))
}

func (r *request) needAllQueues() error {
	if !r.caller.AllQueues() {
		return fail(http.StatusForbidden, "Token %s may use only some queues. This action needs the queue *.", r.caller.Name)
	}
	return nil
}
