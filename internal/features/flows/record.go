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

	"github.com/kelpiehq/kelpie/internal/jobdata"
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
	// runner is set if a pass has read the record. Small reads and saves are then shared with other passes.
	runner *Runner
	// savedAs is the revision that the last successful save has given to the record.
	savedAs string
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
	return store.WrapError("read flow", fmt.Errorf("%w: the keys %s are damaged", jobdata.ErrFormat, r.store.Keys.Of(store.FlowsName, r.UID+":*")))
}

// exists reports whether users can see the flow: it has started, and is neither removed nor deleted.
func (r *record) exists() bool { return r.Revision != "" && r.State != flowrules.Removed }

// readRecord reads the record of a flow. It returns ErrNoFlow unless users can see that flow.
func readRecord(ctx context.Context, s *store.Store, uid string) (*record, error) {
	r, err := parseRecord(s, uid, askRecord(ctx, s, s.Redis, uid))
	if err == nil && !r.exists() {
		return nil, jobdata.ErrNoFlow
	}
	return r, err
}

// readJobs reads the jobs with the given numbers, in that order. It stops after about 1 MiB, so it may return
// only the first jobs.
//
// The result "current" says whether the record in Redis still has the revision of r. If so, each requested job must
// exist, and a missing entry means that the flow is damaged. If not, the flow may have been changed or deleted
// meanwhile, and the list simply ends at the first missing entry.
func (r *record) readJobs(ctx context.Context, numbers []flowrules.Number) (jobs []flowrules.Job, current bool, err error) {
	if len(numbers) == 0 {
		return nil, true, nil
	}
	read := r.readUpToLimit
	if r.runner != nil && r.areSmall(numbers) {
		read = r.readShared
	}
	values, revision, err := read(ctx, numbers)
	if err != nil {
		return nil, false, store.WrapError("read flow", err)
	}
	current = revision == r.Revision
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

// readUpToLimit returns the entry and the error of each of the first jobs, and the revision of the record.
func (r *record) readUpToLimit(ctx context.Context, numbers []flowrules.Number) (values store.Reply, revision string, err error) {
	args := make([]any, len(numbers))
	for i, n := range numbers {
		args[i] = int(n)
	}
	reply, err := r.store.RunOnFlow(ctx, store.FlowReadScript, r.UID, args...)
	return reply.List(3), reply.Str(2), err
}

// areSmall reports whether a read of some jobs needs no limit on its bytes. The record counts only the bytes of
// payloads, so a job is not known to be small if it may have a result.
func (r *record) areSmall(numbers []flowrules.Number) bool {
	mayHaveResult := func(n flowrules.Number) bool { return n.Step() >= len(r.Saved) || r.Saved[n.Step()].Completed > 0 }
	return len(numbers) <= 2*maxSharedJobs && r.Bytes <= maxSharedBytes && !slices.ContainsFunc(numbers, mayHaveResult)
}

// readShared is readUpToLimit for small jobs, which need no script. A pipeline is not atomic, so the revision comes
// last: if it has not changed, neither have the jobs.
func (r *record) readShared(ctx context.Context, numbers []flowrules.Number) (values store.Reply, revision string, err error) {
	fields := make([]string, len(numbers))
	for i, n := range numbers {
		fields[i] = n.String()
	}
	var entries, failures *redis.SliceCmd
	var last *redis.StringCmd
	_, err = r.runner.sharePipeline(ctx, readingJobs, r.Bytes, func(pipe store.Pipe) {
		entries = pipe.HMGet(ctx, r.store.Keys.Flow(r.UID, "entries"), fields...)
		failures = pipe.HMGet(ctx, r.store.Keys.Flow(r.UID, "errors"), fields...)
		last = pipe.HGet(ctx, r.store.Keys.Flow(r.UID, "record"), "revision")
	})
	for i := range numbers {
		values = append(values, store.Reply(entries.Val()).Str(i), store.Reply(failures.Val()).Str(i))
	}
	return values, last.Val(), err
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
// The round is the time of the flow's last retry before the failure, or 0. The value is "" for a job without an
// error.
func parseFailure(value string) (round int64, text string) {
	digits, text, _ := strings.Cut(value, " ")
	if text == "" {
		return 0, ""
	}
	return jobdata.ParseInt(digits), text
}

// encodeEntry returns a job's value in the key "entries". parseJob describes the format.
func encodeEntry(j *flowrules.Job) string {
	if j.Completed {
		return "c" + j.Hash + "\n" + j.Data
	}
	return "o" + j.Hash + "\n" + j.Data
}

// jobID returns the id that a job has in its queue: flow:<uid>:<step>:<index or hash>.
func (r *record) jobID(j *flowrules.Job) string {
	return jobdata.FlowJobPrefix + r.UID + ":" + j.Name()
}

// terms returns the encoded options of a step's jobs, without the options that name their flow and step. If
// another step takes this step as an input, terms adds the option that marks the jobs' results as inputs.
func (r *record) terms(step int) jobdata.StepTerms {
	if slices.ContainsFunc(r.Plan.Steps, func(s flowrules.Step) bool { return slices.Contains(s.Inputs, step) }) {
		return r.Plan.Steps[step].Terms.AsInput()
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
	own := &savePart{uid: r.UID, args: []any{r.UID, r.Revision, string(r.State), status, nextPass, store.Flag(r.HasOutdated()), items}}
	send := func(parts []*savePart) { sendSaves(ctx, r.store, parts) }
	bytes := len(status) + len(items)
	isShared := r.runner != nil && bytes <= maxSharedBytes
	if isShared {
		share(&r.runner.calls, callKind{stage: saving}, load{len(keysOfSave) + len(own.args), bytes}, own, send)
	}
	// A key of a wrong type fails the whole call before its first write, and may belong to another flow.
	if !isShared || store.IsWrongType(own.err) {
		send([]*savePart{own})
	}
	r.savedAs = own.savedAs
	return own.savedAs != "", store.WrapError("save flow", own.err)
}

// savePart is the part of one flow in a save.
type savePart struct {
	uid     string
	args    []any
	savedAs string // the new revision; empty unless the flow is known to be saved
	err     error
}

// keysOfSave are the keys that flowsave.lua takes for each flow. They follow the keys that all flows share.
var keysOfSave = store.FlowSaveScript.Keys[slices.Index(store.FlowSaveScript.Keys, "record"):]

// sendSaves saves several flows in one call, and gives each its result. The flows get the same new revision, which
// does no harm, because a revision is compared only with other revisions of its own flow.
func sendSaves(ctx context.Context, s *store.Store, parts []*savePart) {
	script, revision := store.FlowSaveScript, rand.Text()
	keys, args := s.Keys.OfFlow("", script.Keys[:len(script.Keys)-len(keysOfSave)]), []any{revision}
	for _, part := range parts {
		keys = append(keys, s.Keys.OfFlow(part.uid, keysOfSave)...)
		args = append(args, part.args...)
	}
	reply, err := script.Run(ctx, s.Redis, keys, args)
	outcomes := reply.Str(2)
	for i, part := range parts {
		part.err = err
		if i < len(outcomes) && outcomes[i] == 'S' {
			part.savedAs = revision
		}
	}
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
