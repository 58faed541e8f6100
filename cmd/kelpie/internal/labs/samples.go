package labs

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/rs/zerolog"

	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/node"
	"github.com/kelpiehq/kelpie/queue"
)

// Someone who tries Kelpie with "kelpie dev" has not written a handler yet. So the node brings four sample kinds:
// "echo" completes at once, "sleep" stays active for a while, "fail" shows retries and dead jobs, and "split" adds
// jobs to a flow.

var (
	echoKind  = queue.Define[[]byte]("echo")
	sleepKind = queue.Define[[]byte]("sleep")
	failKind  = queue.Define[[]byte]("fail")
	splitKind = queue.Define[[]byte]("split")
)

const (
	maxEcho      = 1000 // bytes that are logged
	defaultMS    = 1000
	maxMS        = 3_600_000
	defaultJobs  = 50
	defaultError = "failed, as it was told to"
)

// serveSamples registers the sample kinds of "kelpie dev". Their handlers decode the
// payload themselves, so that it can be empty.
func serveSamples(n *node.Node, log zerolog.Logger) {
	s := samples{log}
	node.Handle(n, echoKind, s.echo)
	node.Handle(n, sleepKind, s.sleep)
	node.Handle(n, failKind, s.fail)
	node.Handle(n, splitKind, s.split)
}

type samples struct{ log zerolog.Logger }

// echo logs the payload, at most 1,000 bytes of it.
func (s samples) echo(_ context.Context, j *queue.Job[[]byte]) error {
	text, cut := j.In, ""
	if len(text) > maxEcho {
		text, cut = text[:maxEcho], fmt.Sprintf("... (%d bytes)", len(j.In))
	}
	s.log.Info().Str("job", j.ID).Str("payload", strings.ToValidUTF8(string(text), "\uFFFD")+cut).Msg("echo")
	return nil
}

// sleep waits for as many milliseconds as the payload {"ms": N} says: by default a second, and at most an hour.
func (s samples) sleep(ctx context.Context, j *queue.Job[[]byte]) error {
	in := struct{ MS int64 }{defaultMS}
	if err := readSample(j.In, &in); err != nil {
		return err
	}
	if in.MS < 0 || in.MS > maxMS {
		return queue.Discard(fmt.Errorf("ms %d: must be 0 to %d", in.MS, maxMS))
	}
	select {
	case <-time.After(time.Duration(in.MS) * time.Millisecond):
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// fail fails the first N attempts of a job with the payload {"times": N}, and by default all attempts. The field
// "error" sets the text of the error.
func (s samples) fail(_ context.Context, j *queue.Job[[]byte]) error {
	in := struct {
		Times *int
		Error string
	}{}
	if err := readSample(j.In, &in); err != nil {
		return err
	}
	switch {
	case in.Times != nil && *in.Times < 0:
		return queue.Discard(fmt.Errorf("times %d: must be 0 or more", *in.Times))
	case in.Times != nil && j.Attempt > *in.Times:
		return nil
	}
	return errors.New(cmp.Or(in.Error, defaultError))
}

// split adds N jobs to each step that its own step names in adds_to. N comes from the payload {"jobs": N}, and the
// new jobs have no payload.
func (s samples) split(_ context.Context, j *queue.Job[[]byte]) error {
	in := struct{ Jobs int }{defaultJobs}
	if err := readSample(j.In, &in); err != nil {
		return err
	}
	steps := jobrun.MarkOf(j).AddsTo
	switch {
	case len(steps) == 0 || slices.Contains(steps, j.Step):
		return queue.Discard(errors.New("split needs a step of a flow whose adds_to names other steps"))
	case in.Jobs < 0:
		return queue.Discard(fmt.Errorf("jobs %d: must be 0 or more", in.Jobs))
	}
	for _, step := range steps {
		for range in.Jobs {
			if err := jobrun.AddJob(j, step, nil); err != nil {
				return err
			}
		}
	}
	return nil
}

// sampleFlow returns the lines of a flow file for the sample kinds.
func sampleFlow() []string {
	return []string{
		`{"step":"scan","kind":"split","payload":{"jobs":50},"adds_to":["resize"]}`,
		`{"step":"resize","kind":"sleep","batch":true,"after":["scan"]}`,
		`{"step":"cover","kind":"fail","payload":{"times":1},"after":["scan"]}`,
		`{"step":"publish","kind":"echo","payload":"published","after":["resize","cover"]}`,
		`{"step":"alarm","kind":"echo","payload":"it failed","after":["publish"],"when":"failed"}`,
	}
}

// readSample decodes one JSON object. An unknown field fails the job for good, since it is
// probably misspelt.
func readSample(payload []byte, to any) error {
	if len(bytes.TrimSpace(payload)) == 0 {
		return nil
	}
	d := json.NewDecoder(bytes.NewReader(payload))
	d.DisallowUnknownFields()
	if err := d.Decode(to); err != nil {
		return queue.Undecodable(err)
	}
	if _, err := d.Token(); !errors.Is(err, io.EOF) {
		return queue.Undecodable(errors.New("there is more than one value"))
	}
	return nil
}
