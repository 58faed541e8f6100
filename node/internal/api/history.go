package api

import (
	"cmp"
	"fmt"
	"net/http"
	"slices"
	"strconv"

	"github.com/kelpiehq/kelpie/internal/basics/access"
	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/ops/admin"
	"github.com/kelpiehq/kelpie/internal/ops/view"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/historystore"
)

// These routes answer two questions about the past: how many jobs a queue has handled over time, and who has
// changed what (the audit log). A token that is limited to some queues sees only their part. The handlers of
// operators' actions, such as a retry or a pause, write the audit log through call.operator at the end of this
// file.

type auditLog struct {
	Entries []view.Act `json:"entries" doc:"The newest first."`
}

func historyRoutes() []route {
	span := []param{{in: "query", name: "range", doc: "hour (default) by minutes, day by quarters of an hour, or week by hours.", values: []string{"hour", "day", "week"}}}
	read := needs(access.Read)
	return []route{{
		pattern: "GET /v1/history", id: "getHistory", summary: "Read the history of all queues together", doc: "The token needs all queues.",
		params: span, roles: read, answers: answers{200: view.History{}}, serve: getHistory,
	}, {
		pattern: "GET /v1/queues/{queue}/history", id: "getQueueHistory", summary: "Read the history of a queue",
		params: span, roles: read, answers: answers{200: view.History{}}, serve: getHistory,
	}, {
		pattern: "GET /v1/audit", id: "getAudit", summary: "Read the audit log",
		doc: "A token for some queues sees only their entries. Actions of Go programs are missing.",
		params: []param{
			{in: "query", name: "queue", doc: "Only the entries of this queue.", check: named("queue")},
			{in: "query", name: "limit", doc: "1 to 2000 entries. Default 100.", check: checkAuditLimit},
		},
		roles: read, answers: answers{200: auditLog{}}, serve: getAudit,
	}}
}

func getHistory(c *call) error {
	if c.queue() != "" {
		if _, err := c.client.Queue(c.ctx, c.queue()); err != nil {
			return err
		}
	} else if !c.caller.AllQueues() {
		return forbidden.errorf("token %s may use only some queues; /v1/queues/{queue}/history has the history of one", c.caller.Name)
	}
	h, err := historystore.Of(c.client).History(c.ctx, cmp.Or(c.queue(), jobdata.SharedName))
	if err != nil {
		return err
	}
	return c.reply(http.StatusOK, view.HistoryOf(h, c.query.Get("range")))
}

func checkAuditLimit(s string) error {
	if n, err := strconv.Atoi(s); err != nil || n < 1 || n > store.MaxAuditEntries {
		return fmt.Errorf("must be 1 to %d", store.MaxAuditEntries)
	}
	return nil
}

func getAudit(c *call) error {
	only := c.query.Get("queue")
	if only != "" && c.hidden(only) {
		return c.mayUse(only)
	}
	entries, err := store.Of(c.client).AuditLog(c.ctx, store.MaxAuditEntries)
	if err != nil {
		return err
	}
	if !c.caller.AllQueues() {
		entries = store.VisibleEntries(entries, c.caller.MayUse)
	}
	entries = slices.DeleteFunc(entries, func(a store.AuditEntry) bool { return only != "" && a.Queue != only })
	limit, _ := strconv.Atoi(cmp.Or(c.query.Get("limit"), "100")) // it was checked
	return c.reply(http.StatusOK, auditLog{view.Map(entries[:min(limit, len(entries))], view.AuditEntryOf)})
}

// operator returns an admin.Operator that acts and writes audit entries in the name of the caller. If an entry
// cannot be written, the request still succeeds, and the error goes to the node's log.
func (c *call) operator() admin.Operator {
	return admin.Operator{Client: c.client, Name: c.caller.Actor(), IsRoutine: !c.caller.MayRetry(), Recorded: func(_ []store.AuditEntry, err error) {
		if err != nil {
			c.source.Failed(c.route.pattern, "", fmt.Errorf("its action was done, but: %w", err))
		}
	}}
}
