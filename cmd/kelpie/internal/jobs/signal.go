package jobs

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/cli"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/connect"
	"github.com/kelpiehq/kelpie/internal/basics/plaintext"
	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/ops/view"
	"github.com/kelpiehq/kelpie/queue"
)

// A long job can wait for a signal, which is a named JSON value such as an approval. "kelpie jobs signal" sends
// that value from a shell. A signal cannot be taken back, so the command checks the value first, and explains the
// usual mistakes with shell quotes. It also says if the job does not continue at once, for example because it waits
// for a signal of another name.

type signalFlags struct {
	jobFlags
	value json.RawMessage
}

// sentSignal is the JSON of "jobs signal".
type sentSignal struct {
	ID     string `json:"id"`
	Queue  string `json:"queue"`
	Signal string `json:"signal"`
	Waited bool   `json:"waited"`
}

func newSignal() *cobra.Command {
	var s signalFlags
	cmd := &cobra.Command{
		Use:   "signal ID NAME [JSON]",
		Short: "Send a signal to a job, such as an approval",
		Long: `Send the signal NAME to a job, and print the id. A job that waits for it goes on at once.
Any other job keeps the signal until its handler asks for it, and stderr says so. "kelpie
jobs show" names the signal that a job waits for.

The value is any JSON but null; - reads it from stdin. The default is true. All signals of
a job together have at most 64 KiB.

Each name has one outcome, and you cannot take a signal back. The same signal again is no
error. The exit code is 1 if the name has another value or its wait has timed out, 65 if
the value is bad, and 66 if the job has completed, was cancelled or does not exist. So a
repeat also gets 66 if the first signal has let the job complete.

The JSON is one object: id, queue, signal, waited (true if the job was waiting for it).`,
		Example: `  kelpie jobs signal order-17 approved
  kelpie jobs signal order-17 approved '{"by":"ada"}'
  kelpie jobs signal --queue orders order-17 paid - < receipt.json`,
		Args: cli.ArgsBetween(2, 3, "the id of a job or the name of the signal"),
		RunE: s.Run(connect.Write, s.check, s.send),
	}
	s.flags(cmd)
	return cmd
}

func (s *signalFlags) check(cmd *cobra.Command, args []string) (err error) {
	if err := checkIDs(cmd, args[:1]); err != nil {
		return err
	}
	if err := jobdata.CheckName("signal", args[1]); err != nil {
		return cli.WithHint(`the name and the value are two arguments: ID approved '{"by":"ada"}'`, cli.Usagef("%w", err))
	}
	text := []byte(append(args[2:], "true")[0])
	if string(text) == "-" {
		if text, err = cli.Interruptible(cmd.Context(), "nothing was sent", func() ([]byte, error) { return readPayload(cmd, "the value", "-") }); err != nil {
			return err
		}
		if len(text) > queue.DefaultMaxPayload { // readPayload has stopped at its limit
			return cli.BadDataf("the value is too large: the signals of a job have at most 64 KiB")
		}
		text = plaintext.Decode(text)
	}
	s.value = bytes.TrimSpace(text)
	return checkSignalValue(string(s.value))
}

func checkSignalValue(text string) error {
	switch err := json.Unmarshal([]byte(text), new(json.RawMessage)); {
	case text == "":
		return cli.Errorf(cli.ExitData, "leave it out to send true", "the value is empty")
	case text == "null":
		return cli.Errorf(cli.ExitData, "to say no, send false", "the value must not be null: that stands for a wait that has timed out")
	case !utf8.ValidString(text):
		return cli.BadDataf("the value is not UTF-8")
	case err == nil:
		return nil
	case strings.ContainsAny(text[:1], `{["'`):
		return cli.Errorf(cli.ExitData, `JSON has double quotes, and single ones keep them from the shell: '{"by":"ada"}'`, "the value is not JSON: %w", err)
	}
	return cli.Errorf(cli.ExitData, `write true, false, a number, an object, or a text in both kinds of quotes: '"yes"'`,
		"the value %q is not JSON", cli.Shorten(text, 40))
}

func (s *signalFlags) send(cmd *cobra.Command, c *queue.Client, args []string) error {
	id, name := args[0], args[1]
	r, err := findJob(cmd.Context(), c, s.queue, id)
	if err != nil {
		return s.Explain(err)
	}
	if err := connect.Operator(cmd, c).Signal(cmd.Context(), r.Queue, id, name, s.value); err != nil {
		if now, e := c.Job(cmd.Context(), r.Queue, id); e == nil {
			r = now
		}
		return s.Explain(signalError(r, name, err))
	}
	if note := signalNote(r, name); note != "" {
		fmt.Fprintln(cmd.ErrOrStderr(), cli.OneLine(note))
	}
	return cli.NewOutput(cmd, s.json).Result(sentSignal{id, r.Queue, name, wakes(r, name)}, id)
}

// signalError says why a job has refused a signal.
func signalError(r queue.Record, name string, err error) error {
	const once = "each name has one outcome, which cannot be changed"
	switch old := r.Saved.Signals[name]; {
	case errors.Is(err, queue.ErrNoJob) && (r.State == queue.Completed || r.State == queue.Cancelled):
		return cli.NotFoundf("", "job %s is %s, so it takes no signal", r.ID, r.State)
	case errors.Is(err, queue.ErrNoJob) && strings.Contains(err.Error(), "it has expired"):
		return cli.NotFoundf(`"kelpie jobs reschedule" moves its expiry`, "job %s has expired at %s, so it takes no signal", r.ID, view.Time(r.ExpiresAt))
	case errors.Is(err, queue.ErrNoJob):
		return unknownJob(r.Queue, r.ID)
	case errors.Is(err, queue.ErrExists) && r.Saved.Values[name] != nil:
		return cli.Errorf(cli.ExitFailed, "a signal needs a name of its own", "job %s has saved a value of this name: %s", r.ID, name)
	case errors.Is(err, queue.ErrExists) && old != nil && string(old) != "null":
		return cli.Errorf(cli.ExitFailed, once, "job %s already has the signal %s, with the value %s", r.ID, name, cli.Shorten(cli.OneLine(string(old)), 80))
	case errors.Is(err, queue.ErrExists):
		return cli.Errorf(cli.ExitFailed, once, "the wait of job %s for the signal %s has timed out", r.ID, name)
	}
	return err
}

// wakes reports whether the job is delayed and waits for the named signal, so that sending this signal lets it
// continue.
func wakes(r queue.Record, name string) bool {
	return r.State == queue.Delayed && !r.Saved.Waits[name].IsZero()
}

// signalNote says why a job does not continue at once after the signal, or returns "" if it does. r is the job as
// it was before the signal.
func signalNote(r queue.Record, name string) string {
	switch {
	case wakes(r, name):
		return ""
	case r.Saved.Signals[name] != nil:
		return fmt.Sprintf("job %s already had this signal", r.ID)
	case r.WaitsFor != "":
		return fmt.Sprintf("warning: job %s keeps the signal %s, but it waits for %s: %s", r.ID, name, r.WaitsFor, view.SignalCommand(r.Queue, r.ID, r.WaitsFor))
	case r.State == queue.Dead:
		return fmt.Sprintf("job %s is dead, and keeps the signal for its retry: kelpie dead retry -q %s %s", r.ID, r.Queue, view.LastArgument(r.ID))
	}
	return fmt.Sprintf("job %s is %s, and keeps the signal until its handler asks for it", r.ID, r.State)
}
