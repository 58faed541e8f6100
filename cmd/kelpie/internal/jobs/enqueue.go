package jobs

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/cli"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/connect"
	"github.com/kelpiehq/kelpie/internal/plaintext"
	"github.com/kelpiehq/kelpie/node/webhook"
	"github.com/kelpiehq/kelpie/queue"
)

const enqueueHelp = `Add one job, or many with --file, and print the ids, one a line.

One job: the payload is the argument, byte for byte, or the content of --payload-file, or
empty. The exit code is 0 only if Redis has stored the job.

Many jobs: --file reads one JSON object a line (- is stdin), with the fields kind, queue,
payload (any JSON value, stored byte for byte) or payload_base64, delay ("90s") or at (RFC
3339), id, priority, max_attempts, timeout and retention. A JSON array of such objects, and
objects over several lines, are accepted, too. The other flags are defaults for fields that are
missing or null. An unknown, duplicate or misspelt field is an error.

Jobs are stored while the file is read, each one independently. A bad job is named on
stderr with its line, and all good ones are stored. An error of Redis or of stdout stops the
run, and stderr says after which line. stdout has the ids of the stored jobs in the order of
the input; with --json it has {line, id} or {line, error} of each job, in an array also its
element. Exit code: 0 if all are stored, or the input was empty; 1 if some are; 65 if every job
was bad. If Redis failed and no job was stored, the codes below apply. If each job has an id
you can repeat a run that was cut short: existing jobs are refused, or skipped with --exists-ok.

A program can keep "kelpie enqueue --file -" open: it writes a line and reads the id, and then
the job is stored. If it reads stdout and stderr as one stream each line has one answer: the
id, or an error that begins with "kelpie: ". Warnings are left out then.

Times and durations: a day (1d) is 24 hours. A time needs a zone. A job whose time has passed
is due at once, and stderr says so. Fractions of a millisecond are rounded up.`

const enqueueExample = `  kelpie enqueue --kind email.send --queue mail '{"to":"a@example.com"}'
  kelpie enqueue -k report --at 2027-01-31T08:30:00Z --id report-2027-01 --exists-ok
  kelpie enqueue -k resize --payload-file cat.jpg --delay 90s --max-attempts 5
  echo '{"kind":"email.send","payload":{"to":"b@example.com"},"delay":"5m"}' | kelpie enqueue --file -
  kelpie enqueue --file jobs.jsonl --queue bulk > ids.txt`

// enqueueFlags are the flags of one job, and the defaults of many.
type enqueueFlags struct {
	connect.Connection
	request     queue.Request
	attempts    *int
	payloadFile string
	file        string
	existsOK    bool
	json        bool
}

// NewEnqueue returns "kelpie enqueue".
func NewEnqueue() *cobra.Command {
	f := &enqueueFlags{}
	cmd := &cobra.Command{
		Use:     "enqueue --kind KIND [PAYLOAD] | enqueue --file PATH",
		Short:   "Add one job, or many from a file",
		Long:    enqueueHelp,
		Example: enqueueExample,
		Args:    cli.MaxArgs(1),
		RunE:    cli.Run(f.run),
	}
	f.Connection.AddFlags(cmd)
	f.jobFlags(cmd)
	fs := cmd.Flags()
	fs.StringVar(&f.payloadFile, "payload-file", "", "`PATH` of the payload of one job; - is stdin")
	fs.StringVar(&f.file, "file", "", "`PATH` of many jobs, one JSON object a line or a JSON array; - is stdin")
	fs.BoolVar(&f.existsOK, "exists-ok", false, "a job whose id exists counts as stored: its id is printed, and the exit code is 0")
	cli.Exclusive(cmd, "payload-file", "file")
	cli.Exclusive(cmd, "delay", "at")
	cli.JSONFlag(cmd, &f.json, "a JSON object, with --file a JSON array")
	return cmd
}

func (f *enqueueFlags) jobFlags(cmd *cobra.Command) {
	r, fs := &f.request, cmd.Flags()
	fs.VarP(cli.NameFlag(&r.Kind, "kind", ""), "kind", "k", "kind of the job: says which handler runs it")
	fs.VarP(cli.NameFlag(&r.Queue, "queue", queue.DefaultQueue), "queue", "q", "queue")
	fs.Var(cli.DurationFlag(&r.Delay, ""), "delay", "due that long from now, by Redis's clock, such as 90s, 1h30m or 2d")
	fs.Var(cli.TimeFlag(&r.At), "at", "due at that time, such as 2027-01-31T08:30:00.250Z; at once if it has passed")
	fs.Var(cli.ValueFlag(&r.ID, "ID", "", cli.ParseID), "id", "id; a second job with this id is refused until 10 minutes after the end of the first one. Do not use it for recurring work (default: a new id)")
	fs.Var(cli.IntFlag(&r.Priority, checkPriority), "priority", "0 to 9, higher runs first (default 5)")
	fs.Var(cli.IntFlag(&f.attempts, checkAttempts), "max-attempts", "maximum attempts (default 3, for webhooks 10); with 1 the job is dead when its node dies")
	fs.Var(cli.PositiveFlag(&r.Timeout, ""), "timeout", "time for one attempt (default 30m)")
	fs.Var(cli.DurationFlag(&r.Retention, ""), "retention", "how long the completed job is kept (default: not at all)")
}

func (f *enqueueFlags) run(cmd *cobra.Command, args []string) error {
	if f.attempts != nil {
		f.request.MaxAttempts = *f.attempts
	}
	if err := f.check(cmd, args); err != nil {
		return err
	}
	if f.file != "" {
		return f.many(cmd)
	}
	if err := f.payload(cmd, args); err != nil {
		return err
	}
	return f.one(cmd)
}

// check finds flags that contradict each other. If there is an argument the variables of the
// two files are ignored.
func (f *enqueueFlags) check(cmd *cobra.Command, args []string) error {
	file, payloadFile := cmd.Flags().Changed("file"), cmd.Flags().Changed("payload-file")
	if len(args) > 0 {
		switch {
		case file:
			return cli.Usagef("a payload and --file: give one of them")
		case payloadFile:
			return cli.Usagef("a payload and --payload-file: give one of them")
		}
		f.file, f.payloadFile = "", ""
	}
	switch {
	case f.file != "" && f.request.ID != "":
		return cli.Usagef("--id and --file: each line has its own id")
	case f.file == "" && f.request.Kind == "":
		return cli.Usagef("--kind is missing: it says which handler runs the job")
	case f.file == "" && f.request.ID == "" && cmd.Flags().Changed("exists-ok"):
		return cli.Usagef("--exists-ok needs --id: a new id never exists")
	}
	return nil
}

func (f *enqueueFlags) payload(cmd *cobra.Command, args []string) error {
	if len(args) > 0 {
		f.request.Payload = []byte(args[0])
	}
	if f.payloadFile != "" {
		var err error
		f.request.Payload, err = cli.Interruptible(cmd.Context(), "nothing was stored", func() ([]byte, error) { return readPayload(cmd, f.payloadFile) })
		if err != nil {
			return err
		}
	}
	if len(f.request.Payload) > queue.DefaultMaxPayload {
		return cli.BadDataf("the payload is over the limit of %d bytes", queue.DefaultMaxPayload)
	}
	if f.request.Kind != webhook.Kind.Name() {
		return nil
	}
	text, err := plaintext.Decode(f.request.Payload)
	if err == nil {
		err = plaintext.Check(text)
	}
	if err != nil {
		return cli.BadDataf("%s: %w", cmp.Or(f.payloadFile, "the payload"), err)
	}
	f.request.Payload = text
	return nil
}

// readPayload reads at most one byte more than is allowed.
func readPayload(cmd *cobra.Command, path string) ([]byte, error) {
	src, err := cli.OpenInput(cmd, path)
	if err != nil {
		return nil, err
	}
	defer src.Close()
	payload, err := io.ReadAll(io.LimitReader(src.Reader, queue.DefaultMaxPayload+1))
	if err != nil {
		return nil, cli.BadDataf("--payload-file %s: %w", path, cli.FileError(err))
	}
	return payload, nil
}

// idView is the JSON of one job that was stored.
type idView struct {
	ID      string `json:"id"`
	Existed bool   `json:"existed,omitempty"` // and was not stored again
}

func (f *enqueueFlags) one(cmd *cobra.Command) error {
	invalid := prepareWebhook(&f.request)
	c, done, err := f.Open(cmd.Context(), connect.Write)
	if err != nil {
		return err
	}
	defer done()
	id, err := c.Enqueue(cmd.Context(), f.request)
	existed := f.existsOK && errors.Is(err, queue.ErrExists)
	if err != nil && !existed {
		return f.notStored(id, err)
	}
	out := cli.NewOutput(cmd, f.json)
	out.Strict = true
	if err := out.Result(idView{id, existed}, id); err != nil {
		return cli.Failedf("%w; the job is stored as %s", err, id)
	}
	if existed || oneStream(cmd) {
		return nil
	}
	if invalid != nil {
		fmt.Fprintln(cmd.ErrOrStderr(), "warning: the job is stored, but", invalid)
	}
	var n notes
	n.add(&f.request, inputPlace{})
	n.write(cmd.Context(), cmd.ErrOrStderr(), c.Nodes)
	return nil
}

func (f *enqueueFlags) notStored(id string, err error) error {
	if errors.Is(err, queue.ErrUnknown) {
		hint := fmt.Sprintf("%q shows whether it was stored", "kelpie jobs show "+id)
		if f.request.ID != "" {
			hint = "run it again: with the same --id it is not stored twice"
		}
		return cli.Errorf(cli.ExitFailed, hint, "it is not known whether job %s was stored: %s", id, connect.RedisMessage(err))
	}
	if errors.Is(err, queue.ErrExists) {
		return cli.WithHint("with --exists-ok this is not an error", f.Explain(err))
	}
	return f.Explain(err)
}

// many streams a file of jobs.
func (f *enqueueFlags) many(cmd *cobra.Command) error {
	src, err := cli.Interruptible(cmd.Context(), "nothing was stored", func() (cli.Input, error) { return cli.OpenInput(cmd, f.file) })
	if err != nil {
		return err
	}
	defer src.Close()
	c, closeAll, err := f.Open(cmd.Context(), connect.Write)
	if err != nil {
		return err
	}
	defer closeAll()
	out := cli.NewOutput(cmd, f.json)
	out.Strict = true
	b := &fileEnqueue{
		send: c.EnqueueMany, explain: f.Explain, base: f.request, source: f.file, existsOK: f.existsOK,
		out: out, list: out.Listing(), errOut: cmd.ErrOrStderr(),
		bar: cli.NewInputBar(cmd, src.Reader),
	}
	if f.file == "-" {
		b.source = "stdin"
	}
	b.warns = !oneStream(cmd)
	err = b.run(cmd.Context(), src.Reader)
	if b.warns {
		b.notes.write(cmd.Context(), cmd.ErrOrStderr(), c.Nodes)
	}
	return err
}

var (
	checkPriority = cli.Between(0, 9)
	checkAttempts = cli.Between(1, queue.MaxMaxAttempts)
)

// notes collects warnings about stored jobs. The zero value is ready for use.
type notes struct {
	past  int // jobs whose time had passed
	first inputPlace
	age   time.Duration      // how far in the past the first one was
	kinds map[[2]string]bool // queue and kind of the jobs, maxKinds at most
}

const (
	maxKinds     = 1000
	maxClockSkew = time.Minute            // a time that has just passed means "now"
	noteTimeout  = 500 * time.Millisecond // for listing the live nodes
)

func (n *notes) add(r *queue.Request, at inputPlace) {
	if !r.At.IsZero() && time.Since(r.At) > maxClockSkew {
		if n.past++; n.past == 1 {
			n.first, n.age = at, time.Since(r.At)
		}
	}
	key := [2]string{cmp.Or(r.Queue, queue.DefaultQueue), r.Kind}
	if n.kinds[key] || len(n.kinds) >= maxKinds {
		return
	}
	if n.kinds == nil {
		n.kinds = map[[2]string]bool{}
	}
	n.kinds[key] = true
}

// write prints the warnings. It asks Redis for the live nodes, and ignores an error.
func (n *notes) write(ctx context.Context, w io.Writer, nodes func(context.Context) ([]queue.NodeInfo, error)) {
	switch {
	case n.past == 0:
	case n.first.n == 0:
		warnOfPast(w, n.age)
	default:
		fmt.Fprintf(w, "warning: %s had a time in the past: due now (first %s, %s ago)\n", cli.CountJobs(int64(n.past), ""), n.first.to(n.first), age(n.age))
	}
	if len(n.kinds) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, noteTimeout)
	defer cancel()
	if live, err := nodes(ctx); err == nil {
		for _, text := range n.unserved(queue.ServedBy(live)) {
			fmt.Fprintln(w, "warning:", text)
		}
	}
}

// unserved lists the queues and kinds without a live node.
func (n *notes) unserved(by queue.Served) []string {
	if by.Nodes() == 0 {
		return []string{"no node is running: jobs wait for one"}
	}
	texts := map[string]bool{}
	for key := range n.kinds {
		switch queue, kind := key[0], key[1]; {
		case !by.Queue(queue):
			texts["no live node serves queue "+queue+": its jobs wait for one"] = true
		case !by.Kind(queue, kind):
			texts["no live node that serves queue "+queue+" has a handler for kind "+kind+": its jobs wait for one"] = true
		}
	}
	const most = 10
	sorted := slices.Sorted(maps.Keys(texts))
	if more := len(sorted) - most; more > 0 {
		sorted = append(sorted[:most], fmt.Sprintf("%d more queues or kinds have no live node", more))
	}
	return sorted
}

func warnOfPast(w io.Writer, ago time.Duration) {
	fmt.Fprintf(w, "warning: the time was %s ago: the job is due now\n", age(ago))
}

// age is a duration in days, or in hours and minutes.
func age(d time.Duration) string {
	if days := int(d.Hours() / 24); days > 1 {
		return fmt.Sprintf("%d days", days)
	}
	return strings.TrimSuffix(d.Round(time.Minute).String(), "0s")
}

// prepareWebhook sets the default attempts of a webhook, and returns the error of its payload.
// The job is stored all the same: the kind can have another handler in a program.
func prepareWebhook(r *queue.Request) error {
	if r.Kind != webhook.Kind.Name() {
		return nil
	}
	r.MaxAttempts = cmp.Or(r.MaxAttempts, webhook.DefaultMaxAttempts)
	var request webhook.Request
	if err := request.UnmarshalJSON(r.Payload); err != nil {
		return err
	}
	return request.Check()
}

// oneStream reports whether stdout and stderr are the same stream. A program that reads it
// treats the first line as the answer, so warnings must be suppressed.
func oneStream(cmd *cobra.Command) bool {
	out, isFile := cmd.OutOrStdout().(*os.File)
	errOut, both := cmd.ErrOrStderr().(*os.File)
	if !isFile || !both || cli.IsTerminal(out) {
		return false
	}
	a, errA := out.Stat()
	b, errB := errOut.Stat()
	return errA == nil && errB == nil && os.SameFile(a, b)
}
