package logstore

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/store"
)

// LogEntry records the changes of one script call to a queue, or to the sessions and the
// epoch. The script writes it atomically with the changes, so the log is in execution order.
type LogEntry struct {
	Index  int64     // position in the log, from 0
	At     time.Time // by Redis's clock, exact to the µs
	Script string    // its name: enqueue, exchange, ...
	Who    string    // session or client; "" for the sweeper's scripts and for condemn
	Turn   int64     // sequence number of Who; 0 in the cluster log
	Epoch  int64     // of the sweeper, in promote, reclaim, trim and repair; the new one in raise
	Moves  []LogMove // empty if the queue only saw a new epoch
	Raw    string    // the text as Redis holds it
}

// LogMove is one change to a job or session. logForms lists the fields that each kind of move
// sets; the others are zero.
type LogMove struct {
	What    string        // store, exists, join, settle, ...: a key of logForms
	ID      string        // of the job; of the session in join, bye, gone, condemn and raise
	From    jobdata.State // "" if there is none
	To      jobdata.State // "" if there is none; set for a finished job even if it was deleted at once
	Fence   int64         // claim: the new fence; settle, reclaim: the job's fence; stale: the fence that was sent
	Session string        // from the same token as Fence
	Shown   int64         // settle: the fence that was sent, if it differs from the job's
	Verb    string        // settle, stale: a letter as in lua/exchange, or X: it ended as cancelled
	Again   bool          // settle, stale: it was sent again after an unknown result, or came twice in one call; not counted as stale
	Due     int64         // Redis ms; set if To is delayed, and by store, promote and reschedule
	Until   int64         // Redis ms until which a finished job is kept; 0: deleted at once
	Spent   int           // attempts spent after the move: claim, settle, spentout, reclaim, revive
	Key     string        // key, duplicate, release: the hash of a unique key; tick: the name of the schedule; else see logForms
	Number  int64         // save: rises within an attempt
	Sum     string        // save: the first 12 digits of the value's SHA-1
	Max     int           // store: attempts allowed; limit: active jobs allowed
}

// logForm is the line format of a kind of move: its name, then these fields, with "-" for an
// empty one. from and to are defaults that a field can override.
type logForm struct {
	fields   string
	from, to jobdata.State
}

var logForms = map[string]logForm{
	"store":      {fields: "id to due max"},      // a new job; due is set if a time was given
	"exists":     {fields: "id"},                 // an enqueue was refused as a duplicate
	"full":       {fields: "id"},                 // an enqueue was refused since the queue is at its capacity
	"key":        {fields: "id key until verb"},  // the job takes a unique key; verb W: until its first attempt
	"duplicate":  {fields: "id key"},             // an enqueue was refused since this job has the key
	"replace":    {fields: "id from to due max"}, // a unique job got new content
	"release":    {fields: "id key"},             // the result of the job deleted its key
	"tick":       {fields: "id key due"},         // a schedule fired; id is "-" if it stored no job
	"join":       {fields: "id"},                 // a session's first fetch from this queue
	"settle":     {"id to fence session verb spent due until shown", jobdata.Active, ""},
	"stale":      {fields: "id fence session verb"}, // a result was refused
	"promote":    {"id due", jobdata.Delayed, jobdata.Waiting},
	"claim":      {"id fence session spent", jobdata.Waiting, jobdata.Active},
	"spentout":   {"id spent", jobdata.Waiting, jobdata.Dead},  // found at a claim: no attempt is left
	"later":      {"id due", jobdata.Waiting, jobdata.Delayed}, // a suspect was postponed until a slot is free
	"expedite":   {"id", jobdata.Delayed, jobdata.Waiting},     // it was postponed for lack of a handler, and one has come
	"orphan":     {fields: "id from"},                          // an id without a body was removed
	"stray":      {fields: "id", to: jobdata.Waiting},          // a body without a state was requeued
	"bye":        {fields: "id"},                               // the session left cleanly
	"gone":       {fields: "id"},                               // the session may no longer claim from this queue
	"reclaim":    {"id to fence session spent due until", jobdata.Active, ""},
	"forget":     {fields: "id from"},                              // the retention expired
	"drop":       {"id to until", jobdata.Dead, ""},                // dead was full; a chosen id stays reserved in "to"
	"redo":       {fields: "id from"},                              // a failed job of a flow was deleted, to be enqueued again
	"reserve":    {"id until", "", jobdata.Cancelled},              // a cancelled flow has reserved the id of a missing job
	"save":       {fields: "id fence session key number sum verb"}, // key is the name; verb NEW or SAME
	"wait":       {fields: "id key due"},                           // before each snooze whose signal has not come
	"signal":     {fields: "id key verb"},                          // verb CAME, or NULL after the deadline
	"wake":       {"id", jobdata.Delayed, jobdata.Waiting},         // its signal has come
	"revive":     {"id spent", jobdata.Dead, jobdata.Waiting},
	"reschedule": {fields: "id from to due"},
	"edit":       {fields: "id from to"},                   // by an operator; a job that had no handler may wait at once
	"leave":      {"id from until", "", jobdata.Cancelled}, // for another queue; its id stays reserved
	"arrive":     {fields: "id from to due max spent"},     // from another queue, or back; from is set if its id was reserved
	"depart":     {"id to until", jobdata.Cancelled, ""},   // it has arrived in the other queue; a chosen id stays reserved in "to"
	"cancel":     {"id from until", "", jobdata.Cancelled},
	"expire":     {"id from until", "", jobdata.Cancelled}, // a flow has found that its job is too late to start
	"defer":      {"id from until", "", jobdata.Cancelled}, // a job of an undo step waits until its work has run again
	"mark":       {fields: "id"},                           // an active job will end as cancelled
	"remove":     {fields: "id from to until"},             // by an operator; a chosen id stays reserved in "to"
	"pause":      {},                                       // the queue was paused
	"resume":     {},                                       // the queue was resumed
	"limit":      {fields: "max"},                          // the maximum of active jobs; 0: no limit
	"capacity":   {fields: "max"},                          // the maximum of open jobs; 0: none
	"group":      {fields: "id key verb"},                  // the job of the last move has left this group's lane; verb S or K: as its head
	"hold":       {fields: "id key until"},                 // the result of the job holds this group
	"rates":      {fields: "key"},                          // rate of the queue, and default limit and rate of its groups, with commas
	"settings":   {fields: "id key verb"},                  // limit, rate, weight and pause of the group id, with commas; verb R: its hold ends
	"retire":     {},                                       // the queue was removed, with its pause and its limit
	"restore":    {},                                       // an enqueue recreated the queue
	"condemn":    {fields: "id"},                           // the session was declared dead
	"raise":      {fields: "id"},                           // the holder of the lock got a new epoch
}

// KeepLog turns the log of a queue on or off, starting with the next script call. The name
// "cluster" selects the log of sessions and epochs. Each entry is self-contained, and a log
// stays readable when it is off. Use it only in tests and chaos runs: nothing trims it.
func (c Store) KeepLog(ctx context.Context, queue string, on bool) error {
	if err := checkLog(queue); err != nil {
		return err
	}
	meta := c.Keys.Of(queue, "meta")
	if on {
		return store.Wrap("keep log", queue, "", c.Redis.HSet(ctx, meta, "log", "1").Err())
	}
	for _, mark := range [][2]string{{"retention", "r"}, {store.DevRetentionField, "r"}, {"capacity", "0"}} { // see configure.lua
		if c.Redis.HExists(ctx, meta, mark[0]).Val() {
			return store.Wrap("keep log", queue, "", c.Redis.HSet(ctx, meta, "log", mark[1]).Err())
		}
	}
	return store.Wrap("keep log", queue, "", c.Redis.HDel(ctx, meta, "log").Err())
}

func checkLog(queue string) error {
	if queue == jobdata.SharedName {
		return nil
	}
	return jobdata.CheckName("queue", queue)
}

// ReadLog returns up to most entries, starting at index from. queue is as for KeepLog. At an
// unreadable entry it returns the entries so far and an error with the index.
func (c Store) ReadLog(ctx context.Context, queue string, from int64, most int) ([]LogEntry, error) {
	if err := checkLog(queue); err != nil {
		return nil, err
	}
	if from < 0 || most < 1 {
		return nil, fmt.Errorf("%d log entries from %d on: must be at least 1, from 0 or later%w", most, from, jobdata.BadInput)
	}
	texts, err := c.Redis.LRange(ctx, c.Keys.Of(queue, "log"), from, from+int64(most)-1).Result()
	if err != nil {
		return nil, store.Wrap("read log", queue, "", err)
	}
	entries := make([]LogEntry, 0, len(texts))
	for i, text := range texts {
		e, err := parseEntry(text)
		if err != nil {
			return entries, store.Wrap("read log", queue, "", fmt.Errorf("entry %d: %w", from+int64(i), err))
		}
		e.Index = from + int64(i)
		entries = append(entries, e)
	}
	return entries, nil
}

// sweeping lists the scripts whose entries have an epoch instead of a sequence number.
var sweeping = map[string]bool{"promote": true, "reclaim": true, "trim": true, "repair": true, "raise": true, "fire": true}

// parseEntry parses an entry as lua/prelude.lua writes it.
func parseEntry(raw string) (LogEntry, error) {
	lines := strings.Split(raw, "\n")
	head := strings.Split(lines[0], " ")
	if len(head) != 4 {
		return LogEntry{}, fmt.Errorf("line %q: must be a script, a time, a sender and a number", jobdata.Shorten(lines[0], 200))
	}
	e := LogEntry{Script: head[0], Raw: raw}
	if head[2] != "-" {
		e.Who = head[2]
	}
	us, err := strconv.ParseInt(head[1], 10, 64)
	n, err2 := strconv.ParseInt(head[3], 10, 64)
	if err := errors.Join(err, err2); err != nil {
		return LogEntry{}, fmt.Errorf("line %q: %w", jobdata.Shorten(lines[0], 200), err)
	}
	e.At = time.UnixMicro(us).UTC()
	if sweeping[e.Script] {
		e.Epoch = n
	} else {
		e.Turn = n
	}
	for _, line := range lines[1:] {
		m, err := parseMove(line)
		if err != nil {
			return LogEntry{}, fmt.Errorf("line %q: %w", jobdata.Shorten(line, 200), err)
		}
		e.Moves = append(e.Moves, m)
	}
	return e, nil
}

func parseMove(line string) (LogMove, error) {
	values := strings.Split(line, " ")
	form, known := logForms[values[0]]
	fields := strings.Fields(form.fields)
	if !known || len(values) != 1+len(fields) {
		return LogMove{}, errors.New("must be a known move with the fields of its kind")
	}
	m := LogMove{What: values[0], From: form.from, To: form.to}
	for i, field := range fields {
		if err := m.set(field, values[1+i]); err != nil {
			return LogMove{}, fmt.Errorf("%s: %w", field, err)
		}
	}
	return m, nil
}

// set parses one field.
func (m *LogMove) set(field, value string) (err error) {
	if value == "-" && field != "id" { // "-" is a valid job id
		return nil
	}
	switch field {
	case "id":
		m.ID = value
	case "from":
		m.From = jobdata.State(value)
	case "to":
		m.To = jobdata.State(value)
	case "key":
		m.Key = value
	case "session":
		m.Session = value
	case "verb":
		m.Verb = strings.ToUpper(value)
		m.Again = len(value) == 1 && m.Verb != value
	case "sum":
		m.Sum = value
	case "number":
		m.Number, err = strconv.ParseInt(value, 10, 64)
	case "fence":
		m.Fence, err = strconv.ParseInt(value, 10, 64)
	case "shown":
		m.Shown, err = strconv.ParseInt(value, 10, 64)
	case "due":
		m.Due, err = strconv.ParseInt(value, 10, 64)
	case "until":
		m.Until, err = strconv.ParseInt(value, 10, 64)
	case "spent":
		m.Spent, err = strconv.Atoi(value)
	case "max":
		m.Max, err = strconv.Atoi(value)
	}
	return err
}
