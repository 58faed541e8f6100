package main

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"strings"
	"time"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/queue"
)

// asynq stores each task as a protobuf message. This file decodes that message without asynq's library, and
// converts it into a request for Kelpie with the same id, payload, timeout and remaining retries. Some tasks use
// features that the mover cannot carry over, such as a deadline or a group. Such a task gets a reason and stays in
// asynq, so that it does not silently behave differently.

// task is a task of asynq, and the job that it becomes.
type task struct {
	id, state string
	message   string   // as asynq has stored it
	taken     *receipt // nil unless a mover has taken the task

	typ    string
	job    queue.Request
	reason string // why it cannot be moved
}

// receipt is the note that the mover writes into a task when it takes it. It records the task's former state and
// due time, the kind of its job, and the pause of the queue in Kelpie.
type receipt struct {
	state string
	due   int64 // Unix time in seconds; 0 for a pending task
	kind  string
	pause pause
}

// pause identifies one pause of a queue in Kelpie.
type pause struct {
	queue string
	since int64 // Unix time in ms; 0 if the queue is not paused, or was paused by an old release
}

func parseReceipt(text string) (*receipt, error) {
	r := &receipt{}
	if _, err := fmt.Sscan(text, &r.state, &r.due, &r.kind, &r.pause.queue, &r.pause.since); err != nil {
		return nil, fmt.Errorf("note %q of a taken task: %w", text, err)
	}
	return r, nil
}

// request returns the job for a taken task. The kind comes from the receipt, because the run that took the task may
// have had other flags.
func (t *task) request() queue.Request {
	r := t.job
	r.Kind = t.taken.kind
	if t.taken.state != "pending" {
		r.At = time.Unix(max(t.taken.due, 0), 0)
	}
	return r
}

// These are the field numbers in asynq's protobuf messages TaskMessage and ServerInfo.
const (
	taskType, taskPayload, taskRetry, taskRetried = 1, 2, 5, 6
	taskTimeout, taskDeadline, taskRetention      = 8, 9, 12
	taskGroup, taskHeaders, taskLastKnown         = 14, 15, 15

	serverHost, serverPID, serverQueues, mapKey = 1, 2, 5, 1
)

// message is a decoded protobuf message.
type message struct {
	numbers map[protowire.Number]int64
	bytes   map[protowire.Number][][]byte
	highest protowire.Number
}

func decode(b []byte) (message, error) {
	m := message{numbers: map[protowire.Number]int64{}, bytes: map[protowire.Number][][]byte{}}
	for len(b) > 0 {
		field, typ, size := protowire.ConsumeField(b)
		if size < 0 {
			return m, errors.New("it is no protobuf message")
		}
		_, _, tag := protowire.ConsumeTag(b)
		switch typ {
		case protowire.VarintType:
			n, _ := protowire.ConsumeVarint(b[tag:])
			m.numbers[field] = int64(n)
		case protowire.BytesType:
			value, _ := protowire.ConsumeBytes(b[tag:])
			m.bytes[field] = append(m.bytes[field], value)
		}
		m.highest, b = max(m.highest, field), b[size:]
	}
	return m, nil
}

func (m message) text(field protowire.Number) string {
	if values := m.bytes[field]; len(values) > 0 {
		return string(values[len(values)-1])
	}
	return ""
}

func (m message) seconds(field protowire.Number) time.Duration {
	return time.Duration(min(max(m.numbers[field], 0), int64(jobdata.MaxDelay/time.Second))) * time.Second
}

// backoff resembles asynq's default: the first retry comes after 30 s, and 25 retries span two weeks. With Kelpie's
// default backoff, they would be used up in two hours.
var backoff = queue.Backoff{Growth: queue.Exponential, Base: 30 * time.Second}

// convert builds the job of a task for the queue to. If the task cannot be moved, it sets t.reason. It returns an
// error only if two task types would become the same kind.
func (o *options) convert(t *task, to string) error {
	m, err := decode([]byte(t.message))
	if t.typ = m.text(taskType); err != nil || t.typ == "" {
		t.reason = "its data is missing or cannot be read"
		return nil
	}
	kind, err := o.kinds.of(t.typ)
	t.job = queue.Request{Kind: kind, Payload: []byte(m.text(taskPayload)), JobOptions: queue.JobOptions{
		Queue: to, ID: jobID(t.id), Backoff: backoff, Timeout: m.seconds(taskTimeout), Retention: m.seconds(taskRetention),
		MaxAttempts: int(min(max(m.numbers[taskRetry]-m.numbers[taskRetried]+1, 1), queue.MaxMaxAttempts)),
	}}
	switch {
	case t.state == "active":
		t.reason = "it is active: let an asynq server finish or recover it"
	case m.highest > taskLastKnown:
		t.reason = "it has a field of an asynq newer than 0.26"
	case m.text(taskGroup) != "":
		t.reason = "it belongs to a group"
	case m.numbers[taskDeadline] != 0:
		t.reason = "it has a deadline"
	case len(m.bytes[taskHeaders]) > 0 && !o.dropHeaders:
		t.reason = "it has headers: --drop-headers moves it without them"
	case len(t.job.Payload) > queue.DefaultMaxPayload:
		t.reason = "its payload is larger than 1 MiB"
	case to == "":
		t.reason = "Kelpie does not allow the name of its queue: use --rename-queue"
	case kind == "":
		t.reason = "Kelpie does not allow its type as a kind: use --rename-type"
	}
	return err
}

// jobID returns the id of a task, or a hash of it if Kelpie does not allow it.
func jobID(id string) string {
	if jobdata.CheckID(id) == nil {
		return id
	}
	return fmt.Sprintf("asynq-%x", sha256.Sum256([]byte(id)))
}

// names maps the queues or the types of asynq to those of Kelpie.
type names struct {
	from, to string            // the words for such a name in asynq and in Kelpie
	chosen   map[string]string // old name to new name, as set by flags
	given    map[string]string // old name to new name, for each valid name that was looked up
	origins  map[string]string // new name to old name, unless a flag chose it
}

func newNames(from, to string) *names {
	return &names{from, to, map[string]string{}, map[string]string{}, map[string]string{}}
}

// rename parses the value of a flag, OLD=NEW.
func (n *names) rename(flag string) error {
	at := strings.LastIndexByte(flag, '=')
	if at < 1 {
		return errors.New("must be OLD=NEW")
	}
	n.chosen[flag[:at]] = flag[at+1:]
	return jobdata.CheckName(n.to, flag[at+1:])
}

// of returns the name in Kelpie for a name in asynq, or "" if Kelpie does not allow it. A colon becomes a dot, so
// "a:b" and "a.b" would collide. That is an error, unless a flag has chosen one of the names.
func (n *names) of(old string) (string, error) {
	name, chosen := n.chosen[old]
	if !chosen {
		name = strings.ReplaceAll(old, ":", ".")
		if jobdata.CheckName(n.to, name) != nil {
			return "", nil
		}
		if other, used := n.origins[name]; used && other != old {
			return "", usageError{fmt.Errorf("the %ss %q and %q both become the %s %s: name one of them with --rename-%s OLD=NEW",
				n.from, other, old, n.to, name, n.from)}
		}
		n.origins[name] = old
	}
	n.given[old] = name
	return name, nil
}
