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

	"github.com/kelpiehq/kelpie/internal/rules/flowrules"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/bulkstore"
)

// record is a flow as one read has found it.
type record struct {
	flowrules.Flow
	store *store.Store
}

// askRecord adds the read of a record to a pipeline.
func askRecord(ctx context.Context, s *store.Store, pipe redis.Cmdable, uid string) *redis.SliceCmd {
	return pipe.HMGet(ctx, s.Keys.Flow(uid, "record"), flowrules.Fields...)
}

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

func (r *record) damaged() error {
	return store.WrapError("read flow", fmt.Errorf("%w: the keys %s are damaged", store.ErrFormat, r.store.Keys.Of(store.FlowsName, r.UID+":*")))
}

// exists reports whether users can see the flow.
func (r *record) exists() bool { return r.Revision != "" && r.State != flowrules.Removed }

// readRecord returns a flow that exists.
func readRecord(ctx context.Context, s *store.Store, uid string) (*record, error) {
	r, err := parseRecord(s, uid, askRecord(ctx, s, s.Redis, uid))
	if err == nil && !r.exists() {
		return nil, store.ErrNoFlow
	}
	return r, err
}

// readJobs returns the first of some jobs, about 1 MiB of them. current says that the record has
// not changed since it was read. Otherwise jobs may be missing.
func (r *record) readJobs(ctx context.Context, numbers []flowrules.Number) (jobs []flowrules.Job, current bool, err error) {
	if len(numbers) == 0 {
		return nil, true, nil
	}
	args := make([]any, len(numbers))
	for i, n := range numbers {
		args[i] = int(n)
	}
	reply, err := r.store.RunOnFlow(ctx, store.FlowReadScript, r.UID, args...)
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

// parseJob reads the values of a job in entries and errors. It returns false if there is no such job.
func parseJob(n flowrules.Number, entry, failure string) (flowrules.Job, bool) {
	head, data, _ := strings.Cut(entry, "\n")
	if head == "" {
		return flowrules.Job{}, false
	}
	round, text, _ := strings.Cut(failure, " ")
	j := flowrules.Job{Number: n, Hash: head[1:], Completed: head[0] == 'c', Data: data, Error: text}
	if text != "" {
		j.Round = store.ParseInt(round)
	}
	return j, true
}

func encodeEntry(j *flowrules.Job) string {
	if j.Completed {
		return "c" + j.Hash + "\n" + j.Data
	}
	return "o" + j.Hash + "\n" + j.Data
}

func (r *record) jobID(j *flowrules.Job) string { return store.FlowJobPrefix + r.UID + ":" + j.Name() }

// terms returns the options of a step's jobs, without the mark of the flow.
func (r *record) terms(step int) string {
	if slices.ContainsFunc(r.Plan.Steps, func(s flowrules.Step) bool { return slices.Contains(s.Inputs, step) }) {
		return r.Plan.Steps[step].Terms + store.InputOption
	}
	return r.Plan.Steps[step].Terms
}

// deleted is the state with which save deletes a flow.
const deleted State = "deleted"

// save writes the status and changes of jobs. copies has, by queue, the jobs whose results the queue
// may delete. It returns false if the record has changed since it was read.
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
		member := w.Hash
		if member == "" {
			member = number
		}
		items = appendItem(items, w.Verb, number, member, value)
	}
	for queue, ids := range copies {
		items = appendItem(items, "R", "", queue+" "+strings.Join(ids, " "), "")
	}
	reply, err := r.store.RunOnFlow(ctx, store.FlowSaveScript, r.UID, r.UID, r.Revision, rand.Text(), string(r.State), status, nextPass, items,
		store.Flag(r.HasOutdated()))
	return reply.Status() == "OK", store.WrapError("save flow", err)
}

// appendItem encodes a change for flowsave.lua.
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
