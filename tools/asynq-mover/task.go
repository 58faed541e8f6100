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

// task is a task of asynq, and the job that it becomes.
type task struct {
	id, state string
	message   string // as asynq has stored it
	taken     *receipt

	typ    string
	job    queue.Request
	reason string // why it cannot be moved
}

// receipt is what the mover notes in a task when it takes it.
type receipt struct {
	state string
	due   int64 // seconds; 0 for a pending task
	kind  string
	pause pause
}

// pause identifies one pause of a queue in Kelpie.
type pause struct {
	queue string
	since int64 // ms; 0 if the queue is not paused, or if an old release has paused it
}

func parseReceipt(text string) (*receipt, error) {
	r := &receipt{}
	if _, err := fmt.Sscan(text, &r.state, &r.due, &r.kind, &r.pause.queue, &r.pause.since); err != nil {
		return nil, fmt.Errorf("note %q of a taken task: %w", text, err)
	}
	return r, nil
}

// request returns the job of a taken task. Its kind is that of the run that took it.
func (t *task) request() queue.Request {
	r := t.job
	r.Kind = t.taken.kind
	if t.taken.state != "pending" {
		r.At = time.Unix(max(t.taken.due, 0), 0)
	}
	return r
}

// The fields of asynq's protobuf messages TaskMessage and ServerInfo.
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

// backoff resembles asynq's default: the first retry comes after 30 s, and 25 span two weeks.
// With Kelpie's default they would be used up in two hours.
var backoff = queue.Backoff{Growth: queue.Exponential, Base: 30 * time.Second}

// convert sets the job of a task, or the reason why it has none. The error is a collision of names.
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
	if queue.CheckID(id) == nil {
		return id
	}
	return fmt.Sprintf("asynq-%x", sha256.Sum256([]byte(id)))
}

// names maps the queues or the types of asynq to those of Kelpie.
type names struct {
	from, to string            // what the two systems call them
	chosen   map[string]string // by flags
	given    map[string]string // all that were asked for and are valid
	origins  map[string]string // of those that were not chosen
}

func newNames(from, to string) *names {
	return &names{from, to, map[string]string{}, map[string]string{}, map[string]string{}}
}

// rename reads OLD=NEW.
func (n *names) rename(flag string) error {
	at := strings.LastIndexByte(flag, '=')
	if at < 1 {
		return errors.New("must be OLD=NEW")
	}
	n.chosen[flag[:at]] = flag[at+1:]
	return queue.CheckName(n.to, flag[at+1:])
}

// of returns the new name, or "" if Kelpie does not allow it. Two names become one only by a flag.
func (n *names) of(old string) (string, error) {
	name, chosen := n.chosen[old]
	if !chosen {
		name = strings.ReplaceAll(old, ":", ".")
		if queue.CheckName(n.to, name) != nil {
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
