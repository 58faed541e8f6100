package api

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"net/http"

	"github.com/kelpiehq/kelpie/internal/features/queuecontrol"
	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/ops/view"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/queue"
)

// If an enqueue times out, the caller cannot know whether its job was stored. With the header Idempotency-Key, it
// can safely send the request again.
//
// The node keeps no table of keys. It derives the job's id from the key, so a repeat finds that id taken and stores
// nothing, at whichever node it arrives. The job also stores a digest of its content. By that digest, the node
// notices a key that was reused for a different job, and tells the caller.

const keyHeader = "Idempotency-Key"

var keyParam = param{in: "header", name: keyHeader, doc: "A repeat with this key stores nothing. Ignored for a job with an id, or with on_duplicate replace or update."}

// outcome is what became of one job of a request.
type outcome struct {
	queue, kind string
	keyed       *jobdata.Keyed // nil: no Idempotency-Key applies

	view.Stored
	differs bool // the job under the key has another payload, group or order
	err     error
}

// keyed returns the id and the digest that a job gets under the request's Idempotency-Key, or nil if no key
// applies. place distinguishes the jobs that share one key. All releases must derive the same id, because a repeat
// can reach a node of another release.
func (c *call) keyed(r *queue.Request, place any) *jobdata.Keyed {
	return c.keyedBy(c.r.Header.Get(keyHeader), r, place)
}

func (c *call) keyedBy(key string, r *queue.Request, place any) *jobdata.Keyed {
	merges := r.OnDuplicate == queue.DuplicateReplace || r.OnDuplicate == queue.DuplicateUpdate // such a job may end up under another id
	if key == "" || r.ID != "" || merges {
		return nil
	}
	text := fmt.Appendf(nil, "%s\n%s\n%s\n%v", c.caller.Name, r.Queue, key, place)
	if r.Unique != "" {
		text = append(text, "\n"+r.Unique...)
	}
	sum, head := sha256.Sum256(text), r.Kind
	if r.Group != "" && r.Group != queue.NoGroup { // the jobs of two tenants may have the same payload
		head += " " + r.Group + " " + string(r.Order)
	}
	return &jobdata.Keyed{ID: "k-" + hex.EncodeToString(sum[:16]), Digest: jobdata.DigestOf(head, r.Payload)}
}

// applyKey gives job number n of the request its id under the idempotency key. own is the job's own key, or "". A
// job with its own key gets the same id as in a single enqueue, whose job has the number 0.
func (c *call) applyKey(r *queue.Request, own string, n int) outcome {
	o := outcome{queue: r.Queue, kind: r.Kind}
	if own != "" {
		o.keyed = c.keyedBy(own, r, 0)
	} else {
		o.keyed = c.keyed(r, n)
	}
	queuecontrol.Private.SetKeyed(r, o.keyed)
	return o
}

// set records the result of the enqueue. It counts as a success if another job holds the unique key. It also counts
// as a success if the Idempotency-Key was used before, unless checkRepeats later refuses the job.
func (o *outcome) set(res queue.Result) {
	used := errors.Is(res.Err, queue.ErrExists) || errors.Is(res.Err, queue.ErrReserved)
	o.Stored = view.Stored{ID: res.ID, Existed: o.keyed != nil && used, KeyHeld: view.KeyHeldOf(res)}
	if !o.Existed && !o.Duplicate || errors.Is(res.Err, queue.ErrUnconfirmed) {
		o.err = res.Err
	}
}

// checkRepeats compares each job whose key was used before with the stored job that first used it. It refuses or
// marks a job that is not a true repeat.
func (c *call) checkRepeats(all []outcome) {
	byQueue := map[string][]*outcome{}
	for i := range all {
		if o := &all[i]; o.Existed {
			byQueue[o.queue] = append(byQueue[o.queue], o)
		}
	}
	for name, repeats := range byQueue {
		headers, err := store.Of(c.client).Headers(c.ctx, name, view.Map(repeats, func(o *outcome) any { return o.ID }))
		for i, o := range repeats {
			if err != nil {
				o.refuse(problemOf(err, false))
			} else {
				o.compare(headers[i])
			}
		}
	}
}

func (o *outcome) compare(first jobdata.Header) {
	switch {
	case first.Kind == "":
		o.refuse(unavailable.errorf("the Idempotency-Key has just expired; a repeat stores the job again"))
	// a true repeat, even if the job was edited since
	case first.Digest != "" && first.Digest == o.keyed.Digest && (!first.Removed || first.MovedTo != ""):
	case first.Removed && first.MovedTo == "":
		o.refuse(wrongState.errorf("the job is not stored: the job under its Idempotency-Key was removed; send it with a new key"))
	case first.Kind != o.kind:
		o.refuse(usedKey("a job of another kind"))
	default: // a job that release 1.3 has stored has no digest
		o.differs = first.Digest != "" && first.Digest != o.keyed.Digest
	}
}

// refuse turns the outcome into an error. It drops the id, because that belongs to another job.
func (o *outcome) refuse(err error) { o.Stored, o.err = view.Stored{}, err }

func usedKey(by string) error {
	return badField("header."+keyHeader, "the job is not stored: its Idempotency-Key was used for %s; send it with a new key", by)
}

// replyStored answers a call that stores one job.
func (c *call) replyStored(o outcome, warning string) error {
	all := []outcome{o}
	c.checkRepeats(all)
	if o = all[0]; o.err != nil {
		return o.err
	}
	c.locate("/v1/queues/"+o.queue+"/jobs/", o.ID)
	if o.Existed {
		c.w.Header().Set("Idempotency-Replayed", "true")
	}
	status := http.StatusCreated
	if o.Existed || o.Duplicate {
		status = http.StatusOK
	}
	return c.reply(status, enqueued{o.Stored, o.differs, warning})
}

// uniqueAdvice returns the error of an outcome, with other advice in one case. After an unknown outcome, the usual
// advice is to repeat the call. That is not safe for a job with a unique key and no idempotency key.
func uniqueAdvice(r *queue.Request, o outcome) error {
	if o.err == nil || r.Unique == "" || o.keyed != nil || problemOf(o.err, true).Type != outcomeUnknown.path() {
		return o.err
	}
	return outcomeUnknown.errorf("%v. Look for the job before you send it again: a repeat stores a second one if its unique key is free by then.", o.err)
}
