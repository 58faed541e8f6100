package store

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/internal/basics/lossy"
	"github.com/kelpiehq/kelpie/internal/jobdata"
)

// A long job can save values, so that its next attempt resumes where the last one stopped. It can also wait for a
// signal, which is a named value that another program sends to the job, such as an approval. The calls below store
// and read both. Only the attempt that owns the job may save, so a worker that has lost its job cannot overwrite
// newer values. internal/jobdata/savedvalues.go describes the stored form.

// saveRefusals and signalRefusals map the letters with which save.lua and signal.lua refuse a value to errors.
var (
	saveRefusals = map[string]error{
		"W": jobdata.ErrNameOfBoth, "F": jobdata.ErrValuesSize, "M": jobdata.ErrTooManyNames, "A": jobdata.ErrAddsJobs,
	}
	signalRefusals = map[string]error{
		"F": jobdata.ErrSignalsSize, "M": jobdata.ErrTooManyNames,
		"N": fmt.Errorf("%w: it has ended, or is not in this queue yet", jobdata.ErrNoJob),
		"X": fmt.Errorf("%w: it has expired, and will not start again", jobdata.ErrNoJob),
		"E": fmt.Errorf("the job has got another signal of this name%w", jobdata.Silent(jobdata.ErrExists)),
		"T": fmt.Errorf("the wait for this signal has timed out%w", jobdata.Silent(jobdata.ErrExists)),
		"V": fmt.Errorf("the job has saved a value of this name%w", jobdata.Silent(jobdata.ErrExists)),
	}
)

// LoadSaved returns the values and signals of an active job. The Ack says whether the attempt with this token
// still owns the job, as in Report. The read also turns each wait whose deadline has passed into a null signal,
// so that a late signal cannot change an outcome that the handler has already seen.
func (c *Store) LoadSaved(ctx context.Context, queue, id, token string) (jobdata.Saved, Ack, error) {
	r, err := c.Run(ctx, SaveScript, queue, id, token)
	ack, err := ackOf(r, err)
	return jobdata.ParseSaved(r.Str(3)), ack, Wrap("load", queue, id, err)
}

// Save stores a value of an active job, if the attempt with this token still owns the job. isNew reports
// whether the value differs from the previous value of this name.
//
// number must rise with each save of an attempt. Save changes nothing if the attempt has already stored this
// name with the same or a higher number, so a repeated or delayed call cannot overwrite a newer value. Save
// works on a full Redis. After ErrBadInput or ErrTooLarge, a retry would fail too.
func (c *Store) Save(ctx context.Context, queue, id, token string, number int64, name string, value []byte) (isNew bool, _ Ack, _ error) {
	return c.saveValue(ctx, queue, id, token, number, name, value)
}

// SaveWithoutRenewal is like Save, but keeps the time of the last write. So it does not start the timeout of a pull
// worker's job again: see jobrun.RenewedAt.
func (c *Store) SaveWithoutRenewal(ctx context.Context, queue, id, token string, number int64, name string, value []byte) (isNew bool, _ Ack, _ error) {
	return c.saveValue(ctx, queue, id, token, number, name, value, "keeps_time")
}

// saveValue implements Save and SaveWithoutRenewal. more contains further arguments for save.lua.
func (c *Store) saveValue(ctx context.Context, queue, id, token string, number int64, name string, value []byte, more ...any) (isNew bool, _ Ack, _ error) {
	line, err := jobdata.EncodeValue(json.RawMessage(value), jobdata.ErrValuesSize)
	if err = cmp.Or(jobdata.CheckName("name", name), err); err != nil {
		return false, 0, fmt.Errorf("save %s: %w", jobdata.Shorten(name, 120), err)
	}
	r, err := c.Run(ctx, SaveScript, queue, append([]any{id, token, name, number, line}, more...)...)
	if why := saveRefusals[r.Str(2)]; why != nil {
		return false, 0, fmt.Errorf("save %s: %w", name, why)
	}
	ack, err := ackOf(r, err)
	return r.Int(3) == 1, ack, Wrap("save", queue, id, err)
}

// ackOf returns the verdict in a reply of save.lua. If the reply has none, it returns err, or else ErrUnknown.
func ackOf(r Reply, err error) (Ack, error) {
	if len(r.Str(2)) != 1 {
		return 0, cmp.Or(err, fmt.Errorf("%w: reply not understood", jobdata.ErrUnknown))
	}
	return Ack(r.Str(2)[0]), nil
}

// Signal sends the value v to a job under a name, for example to tell the job that a person has approved an
// order. If the job is waiting for that name, Signal wakes the job. Otherwise the value stays stored until the
// handler calls WaitFor. A repeat with the same value is harmless. signalRefusals lists why Redis can refuse a
// signal.
//
// v is encoded as JSON. A nil v is sent as true, and a []byte must already contain JSON. The JSON value null is
// rejected, because a stored null means that the wait has timed out. A value that would lose data in
// JSON is rejected too.
func (c *Store) Signal(ctx context.Context, queue, id, name string, v any) error {
	switch raw := v.(type) {
	case nil:
		v = true
	case []byte:
		v = json.RawMessage(raw)
	}
	line, err := jobdata.EncodeValue(v, jobdata.ErrSignalsSize)
	if string(line) == "null" {
		err = fmt.Errorf("a signal cannot be null, which stands for a timeout%w", jobdata.BadInput)
	}
	if err == nil {
		if lost := lossy.Refuse(lossy.Signal, name, v, line); lost != nil {
			err = fmt.Errorf("%w%w", lost, jobdata.BadInput)
		}
	}
	if err = cmp.Or(jobdata.CheckName("name", name), err); err == nil {
		var r Reply
		if r, err = c.sendSignal(ctx, queue, id, name, line); err != nil {
			return Wrap("signal "+name, queue, id, err)
		}
		err = signalRefusals[r.Str(2)]
	}
	if err != nil {
		return &jobdata.OpError{Op: "signal " + jobdata.Shorten(name, 120), Queue: queue, Job: id, Err: err}
	}
	return nil
}

// sendSignal runs signal.lua, and retries it for as long as an enqueue would be retried.
//
// Suppose that the reply of the first call is lost, and the job gets the signal and completes. The retry then
// finds no job. ErrNoJob would wrongly tell the caller that the signal was not delivered, so sendSignal returns
// ErrUnknown.
func (c *Store) sendSignal(ctx context.Context, queue string, args ...any) (r Reply, err error) {
	mayHaveArrived := false
	err = c.Repeat(ctx, func() (err error) {
		r, err = c.Run(ctx, SignalScript, queue, args...)
		mayHaveArrived = mayHaveArrived || IsUnknown(err)
		return err
	})
	if mayHaveArrived && r.Str(2) == "N" {
		return nil, fmt.Errorf("%w: the job has ended, perhaps after it got the signal", jobdata.ErrUnknown)
	}
	return r, err
}

// WaitsFor returns, by job id, the name of the signal that each delayed job waits for. Pass only jobs whose
// Header.Saved is true.
func (c *Store) WaitsFor(ctx context.Context, queue string, ids []string) (map[string]string, error) {
	if len(ids) == 0 {
		return nil, nil
	}
	pipe, scores := c.Pipeline(), make([]*redis.FloatCmd, len(ids))
	entries := pipe.HMGet(ctx, c.Keys.Of(queue, "saved"), ids...)
	for i, id := range ids {
		scores[i] = pipe.ZScore(ctx, c.Keys.Of(queue, "delayed"), id)
	}
	if err := PipelineError(pipe.Exec(ctx)); err != nil {
		return nil, Wrap("read waits", queue, "", err)
	}
	names := map[string]string{}
	for i, id := range ids {
		if name := jobdata.WaitUntil(jobdata.ParseSaved(Reply(entries.Val()).Str(i)), time.UnixMilli(int64(scores[i].Val()))); name != "" {
			names[id] = name
		}
	}
	return names, nil
}
