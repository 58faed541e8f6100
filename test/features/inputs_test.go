package features

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/queue"
	"github.com/kelpiehq/kelpie/queue/flow"
)

var groups = []string{"strict1", "strict2", "loose", ""}

func (w *world) options() queue.JobOptions {
	o := queue.JobOptions{Queue: oneOf(w, queues...), Group: oneOf(w, groups...), MaxAttempts: oneOf(w, 1, 3, 3), Timeout: time.Hour}
	if o.Group == groups[0] || o.Group == groups[1] {
		o.Order = queue.OrderStrict
	}
	o.Delay = oneOf(w, 0, 0, 0, 0, 0, time.Second, time.Minute)
	o.Expires = oneOf(w, 0, 0, 0, 0, 0, 0, 0, time.Minute)
	return o
}

func (j *job) request() queue.Request {
	return queue.Request{Kind: work.Name(), Payload: []byte(strconv.Itoa(j.number)), JobOptions: j.JobOptions}
}

// enqueue sends a batch, of which one job may be invalid.
func (w *world) enqueue() {
	o := w.options()
	if w.chance(20) {
		o.Unique, o.OnDuplicate = "key-"+o.Group, oneOf(w, queue.DuplicateRefuse, queue.DuplicateReplace)
	}
	w.enqueueBatch(o, oneOf(w, 1, 1, 3, 12), w.chance(10))
}

func (w *world) enqueueBatch(o queue.JobOptions, size int, withBad bool) {
	var jobs []*job
	var requests []queue.Request
	if o.Unique != "" {
		size = 1
	}
	for range size {
		jobs = append(jobs, w.newJob(o, jobs[max(len(jobs)-12, 0):]))
		requests = append(requests, jobs[len(jobs)-1].request())
	}
	if withBad {
		requests[w.random.IntN(size)].Priority = queue.Priority(77)
	}
	results := w.client.EnqueueMany(ctx, requests)
	w.follow()
	for i, r := range results {
		w.log("enqueue %v: %v", jobs[i], r.Err)
		w.obey((r.Err == nil) == (jobs[i].id != ""), "drop: %v is answered with %v", jobs[i], r.Err)
	}
}

// insertRows commits some rows. One may be bad, be unique or have an id that was used before.
func (w *world) insertRows() {
	o := w.options()
	for range oneOf(w, 1, 3, 12) {
		j := w.newJob(o, w.rows())
		switch {
		case w.chance(8):
			j.badRow = true
		case w.chance(8):
			j.ID = fmt.Sprint("id-", j.Group, w.random.IntN(2))
		case w.chance(8):
			j.Unique = "key-" + j.Group
		}
		testkit.Must(table.Enqueue(ctx, w.db, j.request()))
		w.ok(w.db.QueryRow("SELECT max(seq) FROM kelpie_outbox").Scan(&j.row))
		if j.badRow {
			testkit.Must(w.db.Exec(`UPDATE kelpie_outbox SET options = json_set(options, '$.priority', 77) WHERE seq = ?`, j.row))
		}
		w.log("insert %v: bad %v, id %q, unique %q", j, j.badRow, j.ID, j.Unique)
	}
}

func (w *world) rows() []*job { return w.jobsThat(func(j *job) bool { return j.row > 0 }) }

func (w *world) jobsThat(fit func(*job) bool) (jobs []*job) {
	for _, j := range w.jobs {
		if fit(j) {
			jobs = append(jobs, j)
		}
	}
	return jobs
}

// relayRows relays the table, and checks that no row has vanished.
func (w *world) relayRows() {
	if w.chance(20) {
		w.restartRelay()
	}
	w.log("relay: %v", w.relay.Flush(ctx))
	w.follow()
	for _, j := range w.rows() {
		var left bool
		w.ok(w.db.QueryRow("SELECT count(*) FROM kelpie_outbox WHERE seq = ?", j.row).Scan(&left))
		if left {
			continue
		}
		if j.row = 0; j.id == "" {
			holder := w.byID[j.Queue+j.ID]
			w.obey(j.Unique != "" || holder != nil && holder.state != queue.Cancelled && holder.state != "", "drop: the row of %v is deleted, and it has no job", j)
			j.over = true // a duplicate
		}
	}
}

// mendRow corrects or deletes a bad row, as the manual says.
func (w *world) mendRow(j *job) {
	statement := `UPDATE kelpie_outbox SET options = json_remove(options, '$.priority', '$.id'), error = NULL WHERE seq = ?`
	seq := j.row
	if j.badRow, j.ID = false, ""; w.chance(30) {
		statement, j.over, j.row = "DELETE FROM kelpie_outbox WHERE seq = ?", true, 0
	}
	w.log("mend the row of %v: %.6s", j, statement)
	testkit.Must(w.db.Exec(statement, seq))
}

func (w *world) markedRows() []*job {
	return slices.DeleteFunc(w.rows(), func(j *job) bool {
		var marked bool
		w.ok(w.db.QueryRow("SELECT error IS NOT NULL FROM kelpie_outbox WHERE seq = ?", j.row).Scan(&marked))
		return !marked || !j.badRow && j.ID == ""
	})
}

// startFlow starts a batch, a step after it, and perhaps a compensation in the group of the batch.
func (w *world) startFlow() {
	f := &flowRun{id: fmt.Sprint("flow", len(w.flows), "-", len(w.jobs)), movedAt: w.time()}
	step := func(name string, o queue.JobOptions, size int) flow.Step {
		var numbers []int
		for first := len(f.jobs); len(numbers) < size; {
			j := w.newJob(o, f.jobs[first:])
			j.flow, j.step, f.jobs, numbers = f, name, append(f.jobs, j), append(numbers, j.number)
		}
		return flow.Batch(name, work, numbers, o)
	}
	o := w.options()
	steps := []flow.Step{step("first", o, oneOf(w, 1, 3, 12)), step("next", w.options(), 1).After("first")}
	if w.chance(50) {
		steps = append(steps, step("undo", o, 1).After("first").When(flow.Failed))
	}
	_, err := flow.Start(ctx, w.client, flow.Flow{ID: f.id, Steps: steps})
	w.log("start %s with jobs %d to %d: %v", f.id, f.jobs[0].number, len(w.jobs)-1, err)
	if w.obey(err == nil || w.full && errors.Is(err, queue.ErrFull), "error: %v", err); err == nil {
		f.uid = w.redis.HGet(ctx, store.Of(w.client).Keys.Flow("", "ids"), f.id).Val()
		w.flows = append(w.flows, f)
	}
	w.follow()
}
