package jobs

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/cli"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/connect"
	"github.com/kelpiehq/kelpie/internal/ops/input"
	"github.com/kelpiehq/kelpie/internal/ops/view"
	"github.com/kelpiehq/kelpie/queue"
)

// "kelpie enqueue --file" reads jobs from a file that may be larger than memory, or from a pipe whose writer waits
// for each id. So it stores the jobs in chunks as they arrive, and prints the ids of each chunk at once.
//
// A bad line affects only its own job: the command reports it and continues. A failure of Redis or of stdout stops
// the run, as does a full queue. The error then says after which line the run stopped, so that the caller can
// continue from there.

// fileEnqueue stores a stream of jobs chunk by chunk, while the next chunk is read.
type fileEnqueue struct {
	send     func(context.Context, []queue.Request) []queue.Result
	explain  func(error) error
	base     queue.Request // the defaults for each job
	source   string        // name of the input
	existsOK bool          // an existing id is not an error
	warns    bool          // print warnings about stored jobs
	out      *cli.Output
	list     *cli.Listing
	errOut   io.Writer
	bar      cli.ProgressBar

	stored, bad int         // the numbers of stored and of refused jobs
	last        input.Place // the position of the last job that was handled
	notes       notes
	stops       input.Stops
	fault       error // the failure of Redis, or the full queue, that stops the run
	noRoom      bool  // fault is a full Redis or a full queue

	hasUnknownField bool // at least one job was refused for an unknown field
}

// run stores jobs until the input ends, Redis or stdout fails, or ctx ends. It may leave its reading goroutine
// blocked in a read that cannot be interrupted. That is harmless, because the process exits soon afterwards.
func (b *fileEnqueue) run(ctx context.Context, in io.Reader) error {
	chunks, stop := make(chan input.Chunk), make(chan struct{})
	defer close(stop)
	go b.read(input.NewJobs(in), chunks, stop)
	for {
		select {
		case c := <-chunks:
			if err := b.store(ctx, c); err != nil {
				return err
			}
			if c.Err != nil {
				return b.end(c.Err)
			}
		case <-ctx.Done():
			return b.abort(context.Cause(ctx))
		}
	}
}

func (b *fileEnqueue) read(t *input.Jobs, chunks chan<- input.Chunk, stop <-chan struct{}) {
	for {
		c := t.Chunk(b.base, nil)
		select {
		case chunks <- c:
		case <-stop:
			return
		}
		if c.Err != nil {
			return
		}
	}
}

// store sends the valid jobs of a chunk to Redis, and prints the result of each job. Ctrl-C does not interrupt the
// call, because it would then be unknown which jobs were stored.
func (b *fileEnqueue) store(ctx context.Context, c input.Chunk) error {
	var requests []queue.Request
	for i := range c.Items {
		it := &c.Items[i]
		if b.stops.Admit(it); it.Err == nil {
			requests = append(requests, it.Request)
		}
	}
	results := b.send(context.WithoutCancel(ctx), requests)
	groups := faults{w: b.errOut, before: b.bar.Clear}
	for _, it := range c.Items {
		var res queue.Result
		if it.Err == nil {
			res, results = results[0], results[1:]
			b.stops.Sent(&it, res.Err)
		}
		b.report(it, res, &groups)
	}
	groups.flush()
	err := cmp.Or(b.out.Flush(), b.fault)
	b.bar.Set(c.Bytes)
	if err != nil {
		return b.abort(err)
	}
	return nil
}

// report prints the outcome of one job: its id on stdout if it was stored, and otherwise its error on stderr.
func (b *fileEnqueue) report(it input.Item, res queue.Result, groups *faults) {
	b.last = it.Place
	line := view.Line{Line: it.Place.Line, Element: it.Place.Element, ID: res.ID, KeyHeld: view.KeyHeldOf(res)}
	err := it.Err
	if err == nil {
		line.Existed = b.existsOK && errors.Is(res.Err, queue.ErrExists)
		if !line.Existed && !line.Duplicate || errors.Is(res.Err, queue.ErrUnconfirmed) {
			err = b.jobError(res.Err)
		}
	}
	if err != nil {
		b.bad++
		if fields, ok := errors.AsType[input.FieldErrors](err); ok && !b.hasUnknownField {
			b.hasUnknownField = slices.ContainsFunc(fields, isUnknownField)
		}
		groups.add(it.Place, err.Error())
		line.Error, line.QueueFull = err.Error(), errors.Is(res.Err, queue.ErrQueueFull)
		line.StopsGroup = it.StopsGroup
	} else {
		b.stored++
		if line.Duplicate && b.warns {
			groups.add(it.Place, "another job has the key: "+duplicateEffect(res))
		} else if it.Warning != nil && b.warns {
			groups.add(it.Place, "stored, but "+it.Warning.Error())
		}
		if !line.Existed {
			b.notes.add(&it.Request, it.Place)
		}
	}
	switch {
	case b.out.JSON:
		_ = b.list.Add(line) // flush returns the error
	case err == nil:
		_ = b.out.Print(res.ID, "\n")
	}
}

// jobError returns the error to print for one job. It strips the queue and the id, so that neighbouring jobs with
// the same error share a line. If the error does not concern this job alone, jobError also stores it in b.fault,
// which stops the run.
func (b *fileEnqueue) jobError(err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, queue.ErrUnconfirmed): // this stops the run, because the replicas would miss the next jobs too
	case errors.Is(err, queue.ErrExists):
		return queue.ErrExists
	case errors.Is(err, queue.ErrReserved):
		return queue.ErrReserved
	case errors.Is(err, queue.ErrBadInput):
		return err
	}
	if b.fault == nil || errors.Is(err, queue.ErrUnknown) {
		b.fault, b.noRoom = b.explain(err), !errors.Is(err, queue.ErrUnknown) && (errors.Is(err, queue.ErrQueueFull) || errors.Is(err, queue.ErrFull))
	}
	if errors.Is(err, queue.ErrUnknown) {
		return fmt.Errorf("it is not known whether the job was stored: %s", connect.RedisMessage(err))
	}
	return b.explain(err)
}

// end finishes the output when reading has ended with err, and returns the error that sets the exit code.
func (b *fileEnqueue) end(err error) error {
	b.bar.Clear()
	if !errors.Is(err, io.EOF) {
		return b.abort(cli.BadDataf("the input cannot be read: %w", cli.FileError(err)))
	}
	if err := b.list.End(nil, ""); err != nil {
		return b.abort(err)
	}
	switch {
	case b.bad == 0 && b.stored == 0:
		fmt.Fprintln(b.errOut, "no jobs in", b.source)
		return nil
	case b.bad == 0:
		return nil
	case b.stored == 0:
		return b.noneStored()
	}
	return cli.Failedf("%s", b.partlyStored())
}

// noneStored returns the error for an input whose jobs were all refused. If they have unknown fields, the input is
// probably a list of plain records, such as an export or the answer of an API.
func (b *fileEnqueue) noneStored() error {
	var hint string
	if b.hasUnknownField {
		filter := "{payload: .}"
		if b.last.Element > 0 {
			filter = ".[] | " + filter
		}
		hint = `if the input has plain records, put each into the field "payload" of a job: jq -c '` + filter + `' FILE | kelpie enqueue --file - -k ` + cmp.Or(b.base.Kind, "KIND")
	}
	return cli.Errorf(cli.ExitData, hint, "no job was stored, because %s", b.failures("was refused", "were refused"))
}

func isUnknownField(f input.FieldError) bool {
	return !slices.Contains(input.FieldNames(input.InJob), f.Field)
}

func (b *fileEnqueue) partlyStored() string {
	return cli.Plural(b.stored, "job is", "jobs are") + " stored; " + b.failures("is not", "are not")
}

// failures returns a sentence about the refused jobs, which ends with the words for one job or for several.
func (b *fileEnqueue) failures(one, several string) string {
	what := "line"
	if b.last.Element > 0 {
		what = "element"
	}
	if b.bad == 1 {
		return "the " + what + " named above " + one
	}
	return fmt.Sprintf("the %d %ss named above %s", b.bad, what, several)
}

// abort ends a run that was stopped early. It adds to err how far the run got, and how many jobs were stored.
func (b *fileEnqueue) abort(err error) error {
	b.bar.Clear()
	_ = b.list.End(nil, "") // closes the JSON array; err matters more
	code, hint := cli.CodeOf(err), cli.HintOf(err)
	if b.stored > 0 {
		code, hint = cli.ExitFailed, strings.TrimPrefix(hint, connect.NothingWritten)
	}
	rest := fmt.Sprintf("stopped after %s with %s stored, the rest was not sent", b.last.To(b.last), cli.Plural(b.stored, "job", "jobs"))
	if b.last.N == 0 {
		rest = "nothing was stored"
	} else if b.noRoom && b.stored > 0 { // the refused jobs come before the last line
		rest = fmt.Sprintf("%s, and after %s the rest was not sent", b.partlyStored(), b.last.To(b.last))
	}
	return cli.Errorf(code, hint, "%w; %s", err, rest)
}

// faults prints the errors of jobs. It merges consecutive jobs with the same error into one line.
type faults struct {
	w           io.Writer
	before      func() // called before each line
	first, last input.Place
	text        string
}

func (f *faults) add(at input.Place, text string) {
	if f.text == text && at.N == f.last.N+1 {
		f.last = at
		return
	}
	f.flush()
	f.first, f.last, f.text = at, at, text
}

func (f *faults) flush() {
	if f.text != "" {
		f.before()
		fmt.Fprintf(f.w, "kelpie: %s: %s\n", f.first.To(f.last), f.text)
	}
	f.text = ""
}

func duplicateEffect(r queue.Result) string {
	if r.Replaced {
		return "it got the new payload and options"
	}
	if errors.Is(r.Err, queue.ErrNotKept) {
		return "no new job was stored; " + queue.ErrNotKept.Error()
	}
	return "no new job was stored"
}
