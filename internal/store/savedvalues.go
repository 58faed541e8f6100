package store

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/internal/basics/lossy"
)

// This file reads and writes a job's saved values, signals and waits in Redis. A handler saves values so that a
// later attempt can resume. A signal is a value that another program sends to the job, and a wait records until
// when the job waits for a signal. resume.go contains the calls that handlers use.
//
// The hash "saved" of a queue has one entry for each such job, by id. The first line of an entry is
//
//	<fence of the last save> <ms of the last write> <+ if that attempt has saved a new value, else ->
//
// A fence is the unique number of an attempt. Each name then has one of these lines:
//
//	<name> =<fence>.<number>[+] <JSON>   a value; + if it differs from the previous value of this name
//	<name> ?<deadline ms>                an unfinished wait; the line ends with a space
//	<name> ! <JSON>                      a signal, or null if the wait has timed out
//
// For example, "cursor =1700000000000000.3+ 5000" says that the third save of that attempt changed "cursor" to
// 5000.
//
// An entry is valid only while the header of its job has the option v. So any code that writes a new header
// also discards the values, in every release. The exception is the job of a retried flow, which gets a new
// header and keeps its values.
//
// Waiting for a signal is not a state of its own. A job waits for a name if the job is delayed until exactly
// the deadline of that name.

// Limits of a job's values and signals. lua/values.lua enforces the same limits.
const (
	MaxNames = 200
	MaxSaved = 64 << 10 // bytes of all values together; the signals have a separate limit of the same size
)

// Kelpie saves these values itself. They do not count against the limits.
const (
	unstoredName = "kelpie.unstored" // lists the calls of Once whose results could not be stored: see onceunstored.go
	waitedName   = "kelpie.waited"   // a pull worker saves a new value here to get extra time, as Claim.beginWait does
)

func isKelpiesName(name string) bool { return name == unstoredName || name == waitedName }

// Saved contains the values, signals and unfinished waits of a job, by name. Each map may be nil.
type Saved struct {
	Values  map[string]json.RawMessage
	Signals map[string]json.RawMessage // null: the wait has timed out
	Waits   map[string]time.Time       // the deadlines

	written   time.Time // the last write to the entry
	isLastNew bool      // the last save stored a new value
	advanced  int64     // the fence of the last attempt that saved, or 0 if that attempt saved no new value
}

// All returns the values and the signals in one map, which is never nil.
func (s Saved) All() map[string]json.RawMessage {
	all := map[string]json.RawMessage{}
	maps.Copy(all, s.Values)
	maps.Copy(all, s.Signals)
	return all
}

// countNames returns how many names count against MaxNames. Kelpie's own values do not count.
func (s Saved) countNames() int {
	n := len(s.Signals) + len(s.Waits)
	for name := range s.Values {
		if !isKelpiesName(name) {
			n++
		}
	}
	return n
}

// ResumedAt returns when a job that is not running last yielded (see ErrMove), or began or ended a wait.
// Callers count from this time how long the job has been waiting, so that a long job that makes progress does
// not look stuck.
//
// The result is the time of the last write to s, or the deadline of a wait if that is later and has passed by
// now. It is zero if the job has saved nothing.
func ResumedAt(s Saved, now time.Time) time.Time {
	at := s.written
	for _, deadline := range s.Waits {
		if deadline.After(at) && !deadline.After(now) {
			at = deadline
		}
	}
	return at
}

// OnlyRepeats reports whether s shows no progress: the job has never waited for a signal, and the last
// attempt that saved anything only repeated values that were already stored.
func OnlyRepeats(s Saved) bool { return s.advanced == 0 && len(s.Signals)+len(s.Waits) == 0 }

// WaitUntil returns the name of the signal for which a delayed job waits, given the job's due time. It returns
// "" if no wait has this deadline, which means that the job is delayed for another reason.
func WaitUntil(s Saved, due time.Time) string {
	for name, deadline := range s.Waits {
		if deadline.Equal(due) {
			return name
		}
	}
	return ""
}

// ParseSaved parses a job's entry in the hash "saved". It skips lines that it cannot read.
func ParseSaved(text string) (s Saved) {
	head, rest, _ := strings.Cut(text, "\n")
	if f := strings.Fields(head); len(f) == 3 {
		s.written = time.UnixMilli(ParseInt(f[1])).UTC()
		if f[2] == "+" {
			s.advanced = ParseInt(f[0])
		}
	}
	for line := range strings.SplitSeq(rest, "\n") {
		switch f := strings.SplitN(line, " ", 3); {
		case len(f) < 3:
		case strings.HasPrefix(f[1], "="):
			put(&s.Values, f[0], json.RawMessage(f[2]))
			s.isLastNew = strings.HasSuffix(f[1], "+") // a save puts its line at the end, so the last line wins
		case strings.HasPrefix(f[1], "?"):
			put(&s.Waits, f[0], time.UnixMilli(ParseInt(f[1][1:])).UTC())
		case f[1] == "!":
			put(&s.Signals, f[0], json.RawMessage(f[2]))
		}
	}
	return s
}

// put sets an entry of a map, and first creates the map if it is nil.
func put[V any](m *map[string]V, name string, v V) {
	if *m == nil {
		*m = map[string]V{}
	}
	(*m)[name] = v
}

var (
	errTooManyNames = fmt.Errorf("a job can have %d names of values and signals%w", MaxNames, BadInput)
	errAddsJobs     = fmt.Errorf("a step with adds_to cannot save: the jobs that it has added would be lost when it goes on%w", BadInput)
	errNameOfBoth   = fmt.Errorf("this name is used for both a value and a signal%w", BadInput)
	errValuesSize   = fmt.Errorf("the values of a job are over the limit of %d KiB: store the data elsewhere and save its key%w", MaxSaved>>10, silent{ErrTooLarge})
	errSignalsSize  = fmt.Errorf("the signals of a job are over the limit of %d KiB: store the data elsewhere and send its key%w", MaxSaved>>10, silent{ErrTooLarge})
)

// saveRefusals and signalRefusals map the letters with which save.lua and signal.lua refuse a value to errors.
var (
	saveRefusals = map[string]error{
		"W": errNameOfBoth, "F": errValuesSize, "M": errTooManyNames, "A": errAddsJobs,
	}
	signalRefusals = map[string]error{
		"F": errSignalsSize, "M": errTooManyNames,
		"N": fmt.Errorf("%w: it has ended, or is not in this queue yet", ErrNoJob),
		"X": fmt.Errorf("%w: it has expired, and will not start again", ErrNoJob),
		"E": fmt.Errorf("the job has got another signal of this name%w", silent{ErrExists}),
		"T": fmt.Errorf("the wait for this signal has timed out%w", silent{ErrExists}),
		"V": fmt.Errorf("the job has saved a value of this name%w", silent{ErrExists}),
	}
)

// encodeValue returns v as JSON on a single line, because an entry has one line for each name. It returns the
// error tooLarge if the JSON is longer than MaxSaved.
func encodeValue(v any, tooLarge error) ([]byte, error) {
	var b bytes.Buffer
	encoder := json.NewEncoder(&b)
	encoder.SetEscapeHTML(false)
	err := encoder.Encode(v)
	if wrapper, ok := errors.AsType[*json.MarshalerError](err); ok {
		err = wrapper.Err
	}
	switch line := bytes.TrimSpace(b.Bytes()); {
	case err != nil:
		return nil, fmt.Errorf("not JSON: %v%w", err, BadInput)
	case !utf8.Valid(line):
		return nil, fmt.Errorf("not JSON: the text is not UTF-8%w", BadInput)
	case len(line) > MaxSaved:
		return nil, tooLarge
	default:
		return line, nil
	}
}

// LoadSaved returns the values and signals of an active job. The Ack says whether the attempt with this token
// still owns the job, as in Report. The read also turns each wait whose deadline has passed into a null signal,
// so that a late signal cannot change an outcome that the handler has already seen.
func (c *Store) LoadSaved(ctx context.Context, queue, id, token string) (Saved, Ack, error) {
	r, err := c.Run(ctx, SaveScript, queue, id, token)
	ack, err := ackOf(r, err)
	return ParseSaved(r.Str(3)), ack, Wrap("load", queue, id, err)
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

// SaveWithoutRenewal is like Save, but keeps the time of the last write. So it does not start the
// timeout of a pull worker's job again: see RenewedAt.
func (c *Store) SaveWithoutRenewal(ctx context.Context, queue, id, token string, number int64, name string, value []byte) (isNew bool, _ Ack, _ error) {
	return c.saveValue(ctx, queue, id, token, number, name, value, "keeps_time")
}

// saveValue implements Save and SaveWithoutRenewal. more contains further arguments for save.lua.
func (c *Store) saveValue(ctx context.Context, queue, id, token string, number int64, name string, value []byte, more ...any) (isNew bool, _ Ack, _ error) {
	line, err := encodeValue(json.RawMessage(value), errValuesSize)
	if err = cmp.Or(CheckName("name", name), err); err != nil {
		return false, 0, fmt.Errorf("save %s: %w", Shorten(name, 120), err)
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
		return 0, cmp.Or(err, fmt.Errorf("%w: reply not understood", ErrUnknown))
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
	line, err := encodeValue(v, errSignalsSize)
	if string(line) == "null" {
		err = fmt.Errorf("a signal cannot be null, which stands for a timeout%w", BadInput)
	}
	if err == nil {
		if lost := lossy.Refuse(lossy.Signal, name, v, line); lost != nil {
			err = fmt.Errorf("%w%w", lost, BadInput)
		}
	}
	if err = cmp.Or(CheckName("name", name), err); err == nil {
		var r Reply
		if r, err = c.sendSignal(ctx, queue, id, name, line); err != nil {
			return Wrap("signal "+name, queue, id, err)
		}
		err = signalRefusals[r.Str(2)]
	}
	if err != nil {
		return &OpError{Op: "signal " + Shorten(name, 120), Queue: queue, Job: id, Err: err}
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
		return nil, fmt.Errorf("%w: the job has ended, perhaps after it got the signal", ErrUnknown)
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
		if name := WaitUntil(ParseSaved(Reply(entries.Val()).Str(i)), time.UnixMilli(int64(scores[i].Val()))); name != "" {
			names[id] = name
		}
	}
	return names, nil
}
