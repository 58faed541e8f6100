package input

import (
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/kelpiehq/kelpie/internal/features/flows"
	"github.com/kelpiehq/kelpie/queue"
	"github.com/kelpiehq/kelpie/queue/queuetest"
)

func readFlow(t *testing.T, c *queue.Client, r io.Reader, allow func(queue, group string) error) (*flows.Flow, error) {
	t.Helper()
	d, err := flows.NewDraft(c, "", 0)
	if err != nil {
		t.Fatal(err)
	}
	defer d.Abandon(t.Context())
	return ReadFlow(t.Context(), r, d, allow)
}

const (
	batchLine = `{"step":"a","kind":"k","queue":"q","batch":true}` + "\n"
	goodFlow  = batchLine + `{"step":"b","kind":"l","inputs":["a"],"when":"ended"}
{"step":"a","payload":1}
{"step":"a","kind":null,"payload":null,"payload_base64":"/w=="}
`
)

func TestAFlowIsReadAsPeopleSaveIt(t *testing.T) {
	t.Parallel()
	c := queuetest.New(t).Client()
	for name, text := range map[string]string{
		"JSON lines":          goodFlow,
		"a mark and CRLF":     byteOrderMark + strings.ReplaceAll(goodFlow, "\n", "\r\n\r\n"),
		"UTF-16":              "\xff\xfe" + strings.Join(strings.Split(goodFlow, ""), "\x00") + "\x00",
		"an array":            "[" + strings.Replace(goodFlow, "\n", ",", 3) + "]",
		"objects as jq has":   strings.NewReplacer("{", "{\n  ", "}", "\n}").Replace(goodFlow),
		"no end of last line": strings.TrimSpace(goodFlow),
	} {
		f, err := readFlow(t, c, strings.NewReader(text), nil)
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		got := ""
		for _, s := range f.Steps {
			got += fmt.Sprintln(s.Name, s.Kind, s.Queue, s.Jobs, s.Inputs, s.When == flows.Ended)
		}
		if want := "a k q 2 [] false\nb l default 1 [a] true\n"; got != want {
			t.Errorf("%s: got %q, want %q", name, got, want)
		}
	}
}

func TestABadLineIsNamedAndNothingStarts(t *testing.T) {
	t.Parallel()
	c := queuetest.New(t).Client()
	for line, want := range map[string]string{
		`{"kind":"k"}`:                                                                   "line 2: step is missing",
		`{"step":"aa","payload":1}`:                                                      `line 2: kind is missing: this is the first line of step "aa"`,
		`{"step":7,"kind":"k"}`:                                                          "line 2: step 7: must be a string",
		`{"step":"a b","kind":"k"}`:                                                      `line 2: step "a b"`,
		`{"step":"a","priority":1}`:                                                      `line 2: priority: step "a" is defined in line 1`,
		`{"step":"a","step":"a"}`:                                                        `line 2: duplicate field "step"`,
		`{"step":"a",}`:                                                                  "line 2: broken JSON at byte 13",
		`{"step":"b","kind":"k","afer":["a"]}`:                                           `line 2: unknown field "afer": must be one of step, batch, after,`,
		`{"step":"b","kind":"k","after":"a"}`:                                            `line 2: after "a": must be an array`,
		`{"step":"b","kind":"k","after":["c"]}`:                                          "line 2: ",
		`{"step":"b","kind":"k","when":"always"}`:                                        "line 2: ",
		`{"step":"b","kind":"k","id":"x"}`:                                               "line 2: ",
		`{"step":"b","kind":"k","batch":"yes"}`:                                          `line 2: batch "yes": must be true or false`,
		`{"step":"b","kind":"k","batch":true,"payload":1}`:                               "line 2: the line that defines a batch has no payload",
		`{"step":"b","kind":"webhook","payload":{}}`:                                     "line 2: payload of the webhook: ",
		`{"step":"b","kind":"webhook","batch":true,"group":"host:"}`:                     "line 2: group",
		`{"step":"b","kind":"k"}` + "\n" + `{"step":"b"}`:                                `line 3: step "b" is defined in line 2: for more jobs`,
		`{"step":"b","kind":"k","adds_to":["c"]}` + "\n" + `{"step":"a"}`:                "line 2: ",
		`{"step":"a","payload":"` + strings.Repeat("x", queue.DefaultMaxPayload) + `"}`:  "line 2: ",
		`{"step":"b","kind":"k","retention":"1s"}`:                                       "line 2: step b: retention: ",
		`{"step":"b","kind":"k","adds_to":["` + strings.Repeat("x", 101) + `"]}` + "\n{": "line 2: step b: adds_to: step ",
		`{"step":"b","kind":"k","adds_to":[` + manyNames(201) + `]}` + "\n{":             "line 2: step b: adds_to: names over 200 steps",
		`[{"step":"a"},`:                                                                 "element 2 (line 2): the JSON array is incomplete",
	} {
		_, err := readFlow(t, c, strings.NewReader(batchLine+line), nil)
		if !errors.Is(err, queue.ErrBadInput) || !strings.HasPrefix(err.Error(), want) {
			t.Errorf("%s: %v, want %s", clip(line), err, want)
		}
	}
	if _, err := readFlow(t, c, strings.NewReader("\n[]\n"), nil); !errors.Is(err, queue.ErrBadInput) {
		t.Errorf("a flow without steps: %v", err)
	}
	if _, err := readFlow(t, c, io.MultiReader(strings.NewReader(goodFlow), iotest.ErrReader(io.ErrUnexpectedEOF)), nil); !Interrupted(err) {
		t.Errorf("an input that is cut off: %v", err)
	}
	refused := map[string]error{queue.DefaultQueue: errors.New("not this queue")}
	if _, err := readFlow(t, c, strings.NewReader(goodFlow), func(q, _ string) error { return refused[q] }); err != refused[queue.DefaultQueue] {
		t.Errorf("a queue that is not allowed: %v", err)
	}
	if started, _, err := flows.List(t.Context(), c, "", 0, 10); err != nil || len(started) > 0 {
		t.Errorf("%d flows have started, %v", len(started), err)
	}
}

func manyNames(n int) string {
	names := make([]string, n)
	for i := range names {
		names[i] = fmt.Sprintf(`"s%d"`, i)
	}
	return strings.Join(names, ",")
}

func TestALongLineOfAFlowIsNotReadToItsEnd(t *testing.T) {
	t.Parallel()
	c := queuetest.New(t).Client()
	for _, start := range []string{"{", "[{", "{\n", "["} {
		rest := strings.NewReader(`"step":"` + strings.Repeat("x", 2*MaxLine))
		if _, err := readFlow(t, c, io.MultiReader(strings.NewReader(start), rest), nil); !errors.Is(err, ErrLongLine) || rest.Len() < MaxLine/2 {
			t.Errorf("%q: %v, with %d bytes left", start, err, rest.Len())
		}
	}
}

func TestALongJobThatIsCutOffIsCalledLong(t *testing.T) {
	t.Parallel()
	c := NewJobs(strings.NewReader(`[{"kind":"`+strings.Repeat("x", MaxLine))).Chunk(queue.Request{}, nil)
	if len(c.Items) != 1 || !errors.Is(c.Items[0].Err, ErrLongLine) {
		t.Errorf("%+v", c)
	}
}

func TestARetentionOfZeroInAStepIsAWarning(t *testing.T) {
	t.Parallel()
	f, err := readFlow(t, queuetest.New(t).Client(), strings.NewReader(`{"step":"a","kind":"k","retention":"0s"}`), nil)
	if err != nil || len(f.Warnings) != 1 || !strings.HasPrefix(f.Warnings[0], "step a: its retention of 0 has no effect") {
		t.Errorf("%+v, %v", f, err)
	}
}
