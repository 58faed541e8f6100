package dashboard

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"html/template"
	"net/http"
	"sync"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/store/webstore"
)

// A user clicks "Retry at most 10" twice, or clicks again because the answer was lost. The second request must not
// retry 10 more jobs. So the form of each action has a random field named "once". The first request with that field
// and that content claims the form, acts, and records its outcome. Later requests wait for the outcome, and show it
// again. A request that ends in a question or an error releases the form, so that the user can send it again.
//
// The record is in Redis, because a proxy can send the second request to another node. If Redis does not take the
// record, the action still runs: in a Redis Cluster, the master of the record may be down while the action's master
// works. This node then remembers the form by itself.

const (
	recordWait  = 2 * time.Second  // the limit for one call that reads or writes the record in Redis
	outcomeWait = 20 * time.Second // how long a repeated request waits for the outcome of the first
)

// onceField returns the hidden field that each form with an action needs.
func onceField() template.HTML {
	return template.HTML(`<input type="hidden" name="once" value="` + rand.Text() + `">`)
}

// idempotencyKey gives a new job an id that depends on the form and on the content of the job. An action that enqueues
// needs it beside the record of the form: if the answer of Redis is lost, the form is released although the job exists.
// It returns nil for a request that no form has sent.
func (r *request) idempotencyKey(content string) *jobdata.Keyed {
	if r.value("once") == "" {
		return nil
	}
	sum := jobdata.DigestOf(r.URL.Path, []byte(content))
	return &jobdata.Keyed{ID: "k-" + digest(r.value("once")+" "+sum), Digest: sum}
}

// sentForms are the forms that act on this node now, and those whose outcome Redis has not taken.
type sentForms struct {
	mark string   // the record of a form that this node has claimed; random
	byID sync.Map // id of a form -> *sentForm
}

type sentForm struct {
	ended   chan struct{}
	outcome *outcome // nil if the form was released
}

var errNoOutcome = fail(http.StatusConflict, "This form was sent before. Its action is still running, or its node has stopped. "+
	"Look at the audit log. To repeat the action, reload the page.")

// actOnce serves a form, unless it has acted before.
func (r *request) actOnce(serve func(*request) error) error {
	id := digest(r.caller.Actor() + "\n" + r.URL.RequestURI() + "\n" + r.PostForm.Encode())
	waiting, cancel := context.WithTimeout(r.ctx, outcomeWait)
	defer cancel()
	own := &sentForm{ended: make(chan struct{})}
	for {
		found, wasSent := r.forms.byID.LoadOrStore(id, own)
		if !wasSent {
			break
		}
		select {
		case <-found.(*sentForm).ended:
			if o := found.(*sentForm).outcome; o != nil {
				return r.repeat(*o)
			}
		case <-waiting.Done():
			return errNoOutcome
		}
	}
	isInRedis := false
	defer func() {
		if isInRedis || own.outcome == nil {
			r.forms.byID.Delete(id)
		} else {
			time.AfterFunc(webstore.FormsKept, func() { r.forms.byID.Delete(id) })
		}
		close(own.ended)
	}()

	earlier, isClaimed, err := r.claimForm(waiting, id)
	if err != nil {
		return err
	} else if earlier != nil {
		own.outcome, isInRedis = earlier, true
		return r.repeat(*earlier)
	}
	err = serve(r)
	own.outcome = r.outcome
	isInRedis = isClaimed && r.finishForm(id) == nil
	return err
}

// repeat ends a request with the outcome that its form has had before.
func (r *request) repeat(o outcome) error {
	o.Text += " The form was sent before, so nothing was done a second time."
	return r.end(o)
}

// claimForm returns the outcome of the form if another node has carried it out. isClaimed is false if Redis has failed.
func (r *request) claimForm(waiting context.Context, id string) (earlier *outcome, isClaimed bool, _ error) {
	for isTaken := false; ; isTaken = true {
		ctx, cancel := context.WithTimeout(waiting, recordWait)
		record, err := webstore.Of(r.client).ClaimForm(ctx, id, r.forms.mark)
		cancel()
		switch {
		case err != nil && !isTaken:
			return nil, false, r.ctx.Err()
		case record == r.forms.mark:
			return nil, true, nil
		case json.Unmarshal([]byte(record), &earlier) == nil:
			return earlier, false, nil
		}
		select {
		case <-time.After(100 * time.Millisecond):
		case <-waiting.Done():
			return nil, false, errNoOutcome
		}
	}
}

// finishForm records the outcome of the request in Redis, or releases the form if there is none.
func (r *request) finishForm(id string) error {
	var record []byte
	if r.outcome != nil {
		record, _ = json.Marshal(r.outcome) // plain fields cannot fail
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(r.ctx), recordWait)
	defer cancel()
	return webstore.Of(r.client).FinishForm(ctx, id, string(record))
}
