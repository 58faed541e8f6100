package flows

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/internal/redis/rediscluster"
	"github.com/kelpiehq/kelpie/internal/rules/flowrules"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/bulkstore"
)

// This file reads and writes what Redis stores about one flow: the record, with the flow's definition and
// counts, and an entry for each job. The package comment lists the keys.
//
// The sweeper does not lock a flow while it works on it. Instead the record has a random revision, which each
// change replaces. Example: a pass of the sweeper reads revision A. A user cancels the flow, which sets revision
// B. The pass's save still names A, so Redis rejects it. The next pass reads the record again and sees the
// cancel.

// record is the record of a flow as one read has found it, together with the store that it came from.
type record struct {
	flowrules.Flow
	store *store.Store
	// runner is set if a pass has read the record. Small scripts then share their round trip with other passes.
	runner *Runner
}

// runScript runs a script on the keys of the flow. bytes is about how much data the call moves at most.
func (r *record) runScript(ctx context.Context, script *store.Script, bytes int, args ...any) (store.Reply, error) {
	if r.runner != nil && bytes <= maxSharedBytes {
		return r.runner.runShared(ctx, script, r.UID, args)
	}
	return r.store.RunOnFlow(ctx, script, r.UID, args...)
}

// askRecord adds the read of a record to a pipeline, or makes the read at once if pipe is a plain client. Pass
// the result to parseRecord.
func askRecord(ctx context.Context, s *store.Store, pipe rediscluster.Sender, uid string) *redis.SliceCmd {
	return pipe.HMGet(ctx, s.Keys.Flow(uid, "record"), flowrules.Fields...)
}

// parseRecord turns the reply of askRecord into a record. A flow that Redis does not have is no error here: the
// record then has an empty revision. The record includes the clients' requests that no pass has saved yet.
func parseRecord(s *store.Store, uid string, reply *redis.SliceCmd) (*record, error) {
	if reply.Err() != nil {
		return nil, store.WrapError("read flow", reply.Err())
	}
	r := &record{Flow: flowrules.Flow{UID: uid}, store: s}
	if !bulkstore.LoadFlow(&r.Flow, reply.Val()) {
		return nil, r.damaged()
	}
	return r, nil
}

// damaged returns the error for a flow whose keys contain data that cannot be parsed, or that do not match each
// other.
func (r *record) damaged() error {
	return store.WrapError("read flow", fmt.Errorf("%w: the keys %s are damaged", store.ErrFormat, r.store.Keys.Of(store.FlowsName, r.UID+":*")))
}

// exists reports whether users can see the flow: it has started, and is neither removed nor deleted.
func (r *record) exists() bool { return r.Revision != "" && r.State != flowrules.Removed }

// readRecord reads the record of a flow. It returns ErrNoFlow unless users can see that flow.
func readRecord(ctx context.Context, s *store.Store, uid string) (*record, error) {
	r, err := parseRecord(s, uid, askRecord(ctx, s, s.Redis, uid))
	if err == nil && !r.exists() {
		return nil, store.ErrNoFlow
	}
	return r, err
}

// readJobs reads the jobs with the given numbers, in that order. It stops after about 1 MiB, so it may return
// only the first jobs.
//
// current reports whether the record in Redis still has the revision of r. If so, each requested job must exist,
// and a missing entry means that the flow is damaged. If not, the flow may have been changed or deleted
// meanwhile, and the list simply ends at the first missing entry.
func (r *record) readJobs(ctx context.Context, numbers []flowrules.Number) (jobs []flowrules.Job, current bool, err error) {
	if len(numbers) == 0 {
		return nil, true, nil
	}
	args := make([]any, len(numbers))
	for i, n := range numbers {
		args[i] = int(n)
	}
	reply, err := r.runScript(ctx, store.FlowReadScript, r.Bytes, args...)
	if err != nil {
		return nil, false, store.WrapError("read flow", err)
	}
	values, current := reply.List(3), reply.Str(2) == r.Revision
	jobs = make([]flowrules.Job, 0, len(values)/2)
	for i := range len(values) / 2 {
		j, ok := parseJob(numbers[i], values.Str(2*i), values.Str(2*i+1))
		if !ok && current {
			return nil, false, r.damaged()
		} else if !ok {
			break
		}
		jobs = append(jobs, j)
	}
	return jobs, current, nil
}

// parseJob builds a job from its values in the keys "entries" and "errors". It returns false if there is no such
// job. entry is "o" (not completed) or "c" (completed), the job's hash if it has one, a newline, and the payload
// or result.
func parseJob(n flowrules.Number, entry, failure string) (flowrules.Job, bool) {
	head, data, _ := strings.Cut(entry, "\n")
	if head == "" {
		return flowrules.Job{}, false
	}
	j := flowrules.Job{Number: n, Hash: head[1:], Completed: head[0] == 'c', Data: data}
	j.Round, j.Error = parseFailure(failure)
	return j, true
}

// parseFailure parses a job's value in the key "errors": the round in which the job failed, a space and the error.
// The value is "" for a job without an error.
func parseFailure(value string) (round int64, text string) {
	digits, text, _ := strings.Cut(value, " ")
	if text == "" {
		return 0, ""
	}
	return store.ParseInt(digits), text
}

// encodeEntry returns a job's value in the key "entries". parseJob describes the format.
func encodeEntry(j *flowrules.Job) string {
	if j.Completed {
		return "c" + j.Hash + "\n" + j.Data
	}
	return "o" + j.Hash + "\n" + j.Data
}

// jobID returns the id that a job has in its queue: flow:<uid>:<step>:<index or hash>.
func (r *record) jobID(j *flowrules.Job) string { return store.FlowJobPrefix + r.UID + ":" + j.Name() }

// terms returns the encoded options of a step's jobs, without the options that name their flow and step. If
// another step takes this step as an input, terms adds the option that marks the jobs' results as inputs.
func (r *record) terms(step int) string {
	if slices.ContainsFunc(r.Plan.Steps, func(s flowrules.Step) bool { return slices.Contains(s.Inputs, step) }) {
		return r.Plan.Steps[step].Terms + store.InputOption
	}
	return r.Plan.Steps[step].Terms
}

// deleted is the state with which save deletes a flow.
const deleted State = "deleted"

// save writes the flow's state and status, the changes of jobs in writes, and the time of the next pass, all in
// one script. copies lists, by queue, the jobs whose results the queue may delete soon (copies.go). save returns
// false and writes nothing if the record has changed since it was read, because the decisions may then be wrong.
// After an error it also returns false, but the write may have been applied.
func (r *record) save(ctx context.Context, writes []flowrules.Write, copies map[string][]string, nextPass int64) (bool, error) {
	status, _ := json.Marshal(r.Status) // cannot fail for numbers and strings
	var items []byte
	for i := range writes {
		w := &writes[i]
		number, value := w.Number.String(), ""
		switch w.Verb {
		case flowrules.Add, flowrules.Complete, flowrules.Skip:
			value = encodeEntry(&w.Job)
		case flowrules.Keep:
			number, value = w.Number.KeptAt().String(), encodeEntry(&w.Job)
		case flowrules.Fail, flowrules.Defer:
			value = strconv.FormatInt(w.Round, 10) + " " + w.Error
		}
		member := w.Hash // the job's member in the key "open"
		if member == "" {
			member = number
		}
		items = appendItem(items, w.Verb, number, member, value)
	}
	for queue, ids := range copies {
		items = appendItem(items, "R", "", queue+" "+strings.Join(ids, " "), "")
	}
	reply, err := r.runScript(ctx, store.FlowSaveScript, len(items), r.UID, r.Revision, rand.Text(), string(r.State), status, nextPass, items,
		store.Flag(r.HasOutdated()))
	return reply.Status() == "OK", store.WrapError("save flow", err)
}

// appendItem appends one change to the argument of flowsave.lua that contains all changes. They share one
// argument, because some Redis services limit the number of arguments. member and value can contain any bytes,
// so their lengths come before them.
func appendItem(items []byte, verb flowrules.Verb, number, member, value string) []byte {
	return append(append(fmt.Appendf(items, "%s%s %d %d ", verb, number, len(member), len(value)), member...), value...)
}

// sleep waits for d or for wake, which may be nil. It returns false if ctx has ended.
func sleep(ctx context.Context, d time.Duration, wake <-chan struct{}) bool {
	select {
	case <-ctx.Done():
	case <-wake:
	case <-time.After(d):
	}
	return ctx.Err() == nil
}
