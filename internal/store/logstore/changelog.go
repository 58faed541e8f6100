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

// Each queue has its own log, which is a list in Redis. One more log, named "cluster", records what happens to the
// sessions of nodes and to the sweeper's epoch (the number of its term as leader). An entry is a text. Its first
// line names the script, the time, the sender and a number, and each further line describes one change, called a
// move. For example, the line "promote 42 1700000000000" says that the delayed job 42 has become waiting, and gives
// its due time.

// LogEntry records what one call of a script has changed. The script writes the entry atomically with its changes,
// so the entries are in the order in which Redis ran the scripts.
type LogEntry struct {
	Index  int64     // position in the log, from 0
	At     time.Time // by Redis's clock, exact to the µs
	Script string    // the name of the script, such as enqueue or exchange
	Who    string    // the session or client that called; "" for the sweeper's scripts and for condemn
	Turn   int64     // the sequence number of this call among the calls of Who; 0 in the cluster log
	Epoch  int64     // the sweeper's epoch, for the scripts in sweeping; for raise, the new epoch
	Moves  []LogMove // empty if the queue only saw a new epoch
	Raw    string    // the text as Redis holds it
}

// LogMove is one change to a job, a session or the settings of a queue. Each kind of move sets only the fields that
// logForms lists for it, and the other fields are zero. In the comments below, the words before a colon name kinds
// of moves.
type LogMove struct {
	What    string        // the kind of move, such as store or settle: a key of logForms
	ID      string        // the job's id; join, bye, gone, condemn, raise: the session
	From    jobdata.State // the state before the move, or ""
	To      jobdata.State // the state after the move, or ""; set for an ended job even if it was deleted at once
	Fence   int64         // claim: the new fence; settle, reclaim: the job's fence; stale: the fence that was sent
	Session string        // the session of the attempt that Fence identifies
	Shown   int64         // settle: the fence that was sent, if it differs from the job's
	Verb    string        // settle, stale: the result's letter in lua/exchange, or X if the job ended as cancelled
	Again   bool          // settle, stale: the result was resent, or came twice in one call; not counted as stale
	Due     int64         // Redis ms; set if To is delayed, and by store, promote and reschedule
	Until   int64         // Redis ms until which an ended job is kept; 0 if it was deleted at once
	Spent   int           // claim, settle, spentout, reclaim, revive: the attempts spent after the move
	Key     string        // key, duplicate, release: the hash of a unique key; tick: the schedule's name; else see logForms
	Number  int64         // save: a number that rises within an attempt
	Sum     string        // save: the first 12 digits of the value's SHA-1
	Max     int           // store: attempts allowed; limit: active jobs allowed
}

// logForm describes the line of one kind of move. The line consists of the move's name and then the values of
// fields, with "-" for an empty value. from and to are the states that the move implies, unless the line contains a
// field for them.
type logForm struct {
	fields   string
	from, to jobdata.State
}

// logForms contains the line format of each kind of move, by the move's name. A line with any other name cannot be
// parsed, so a new move in a script needs an entry here. A settle is the accepted result of an attempt, and a
// reclaim takes a job back from a dead session.
var logForms = map[string]logForm{
	"store":      {fields: "id to due max"},      // a new job; due is set if a time was given
	"exists":     {fields: "id"},                 // an enqueue was refused since its id is taken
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
	"expedite":   {"id", jobdata.Delayed, jobdata.Waiting},     // a node has brought the handler that the job lacked
	"orphan":     {fields: "id from"},                          // an id without a body was removed
	"stray":      {fields: "id", to: jobdata.Waiting},          // a body without a state was requeued
	"bye":        {fields: "id"},                               // the session left cleanly
	"gone":       {fields: "id"},                               // the session may no longer claim from this queue
	"reclaim":    {"id to fence session spent due until", jobdata.Active, ""},
	"forget":     {fields: "id from"},                              // the retention expired
	"drop":       {"id to until", jobdata.Dead, ""},                // too many dead jobs; a chosen id stays reserved in "to"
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
	"capacity":   {fields: "max"},                          // the maximum of unfinished jobs; 0: no limit
	"group":      {fields: "id key verb"},                  // the job of the last move has left this group's lane; verb S or K: as its head
	"hold":       {fields: "id key until"},                 // the result of the job holds this group
	"rates":      {fields: "key"},                          // rate of the queue, and default limit and rate of its groups, with commas
	"settings":   {fields: "id key verb"},                  // limit, rate, weight and pause of the group id, with commas; verb R: its hold ends
	"retire":     {},                                       // the queue was removed, with its pause and its limit
	"restore":    {},                                       // an enqueue recreated the queue
	"condemn":    {fields: "id"},                           // the session was declared dead
	"raise":      {fields: "id"},                           // the holder of the lock got a new epoch
}

// KeepLog turns the log of a queue on or off, starting with the next script call. The name "cluster" selects the log
// of sessions and epochs. Each entry can be read without the earlier entries, and a log stays readable after it was
// turned off. Use KeepLog only in tests and chaos runs, because nothing trims the log.
func (c Store) KeepLog(ctx context.Context, queue string, on bool) error {
	if err := checkLog(queue); err != nil {
		return err
	}
	meta := c.Keys.Of(queue, "meta")
	if on {
		return store.Wrap("keep log", queue, "", c.Redis.HSet(ctx, meta, "log", "1").Err())
	}
	// The field log also tells each enqueue whether the queue has a retention or a capacity (see MODE_LOG in
	// prelude.lua). So the field may be deleted only if the queue has neither.
	for _, mark := range [][2]string{{"retention", "r"}, {store.DevRetentionField, "r"}, {"capacity", "0"}} {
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

// ReadLog returns up to most entries, starting at the index from. queue is the same as for KeepLog. If an entry
// cannot be parsed, ReadLog returns the entries before it, and an error that names its index.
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

// set parses the value of one field that logForms names, and stores it in m. A verb of one lower-case letter sets
// Again.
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
