package command

import (
	"context"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/kelpiehq/kelpie/queue"
	"github.com/kelpiehq/kelpie/queue/flow"
	"github.com/kelpiehq/kelpie/queue/queuetest"
)

// inFlow starts a flow. Its jobs of the kind "echo" run at once, and return their payloads. Then
// h runs a job of the kind "k".
func inFlow(t *testing.T, h *Handler, steps ...flow.Step) queuetest.Outcome {
	t.Helper()
	s := queuetest.New(t)
	if _, err := flow.Start(t.Context(), s.Client(), flow.Flow{ID: "f", Steps: steps}); err != nil {
		t.Fatal(err)
	}
	queuetest.Drain(t, s, queuetest.On(Kind("echo"), func(_ context.Context, j *queue.Job[[]byte]) error { return j.Result(j.In) }))
	return queuetest.Work(t, s, Kind("k"), h.Run)
}

func TestAProgramGetsOnlyTheFilesOfItsStep(t *testing.T) {
	t.Parallel()
	h, _ := shell(t, `echo ${KELPIE_FLOW-no} ${KELPIE_STEP-no} ${KELPIE_INPUTS-no} ${KELPIE_ADD-no} >$KELPIE_RESULT`)
	if o := inFlow(t, h, flow.Job("a", Kind("k"), nil)); string(o.Result) != "f a no no\n" {
		t.Errorf("%v: %q", o, o.Result)
	}
	if o := awaited(t, h); string(o.Result) != "no no no no\n" {
		t.Errorf("without a flow %v: %q", o, o.Result)
	}
}

func TestAProgramReadsItsInputs(t *testing.T) {
	t.Parallel()
	h, dir := shell(t, `printf %s $KELPIE_INPUTS >path; sed 's/"id":"[^"]*",//' $KELPIE_INPUTS >$KELPIE_RESULT`)
	reader := flow.Job("b", Kind("k"), nil).Inputs("a")
	o := inFlow(t, h, flow.Batch("a", Kind("echo"), [][]byte{[]byte("{\r\n \"<\": 1.0}\n"), {0xff}}), reader)
	want := `{"step":"a","index":0,"state":"completed","result":{"<":1.0}}
{"step":"a","index":1,"state":"completed","result_base64":"/w=="}
`
	if string(o.Result) != want {
		t.Errorf("%v: %s", o, o.Result)
	}
	if _, err := os.Stat(read(t, dir, "path")); err == nil {
		t.Error("the file is left")
	}
	if o := inFlow(t, h, flow.Batch("a", Kind("echo"), nil), reader); o.State != queue.Completed || len(o.Result) > 0 {
		t.Errorf("after an empty batch %v: %s", o, o.Result)
	}
}

func TestAProgramAddsJobs(t *testing.T) {
	t.Parallel()
	for script, want := range map[string]string{
		`true`: `completed [] <nil>`,
		`echo $J >>$A; echo >>$A; printf $J >>$A`:                                         `completed [{a 1} {a 1}] <nil>`,
		`printf '\357\273\277%s\r\n' $J $J >$A`:                                           `completed [{a 1} {a 1}] <nil>`,
		`printf '\377\376' >$A; echo $J | sed 's/./&#/g' | tr -d '\n' | tr '#' '\0' >>$A`: `completed [{a 1}] <nil>`,
		`printf '{\n "step": "a",\n "payload_base64": "aGk="\n}\n' >$A`:                   `completed [{a hi}] <nil>`,
		`echo "[$J,$J]" >$A.new; mv $A.new $A`:                                            `completed [{a 1} {a 1}] <nil>`,

		`echo $J >$A; exit 3`:                        `delayed [] exit 3`,
		`rm $A`:                                      `delayed [] exit 0, but $KELPIE_ADD cannot be read`,
		`rm $A; mkfifo $A`:                           `delayed [] exit 0, but $KELPIE_ADD cannot be read: it is not a regular file`,
		`printf '\n{"step":"a",}' >$A`:               `dead [] exit 0, but $KELPIE_ADD cannot be read: line 2: broken JSON at byte 13`,
		`echo '{"step":"b"}' >$A`:                    `dead [] exit 0, but $KELPIE_ADD cannot be read: line 1: `,
		`echo "[$J" >$A`:                             `dead [{a 1}] exit 0, but $KELPIE_ADD cannot be read: element 2 (line 2): the JSON array is incomplete`,
		`echo $J | sed 's/./&#/g' | tr '#' '\0' >$A`: `line 1: is UTF-16 without a byte-order mark`,
	} {
		h, _ := shell(t, `A=$KELPIE_ADD J='{"step":"a","payload":1}'; `+script)
		o := inFlow(t, h, flow.Batch("a", Kind("k"), [][]byte{nil}).AddsTo("a"))
		if got := fmt.Sprintf("%s %s %v", o.State, o.Added, o.Err); !strings.Contains(got, want) {
			t.Errorf("%s: %s, want %s", script, got, want)
		}
	}
}

func TestAProgramDoesNotStartWithoutTheFilesOfItsStep(t *testing.T) {
	h, dir := shell(t, `echo yes >started`)
	t.Setenv("TMPDIR", dir+"/absent")
	step := flow.Job("b", Kind("k"), nil).After("a")
	for _, steps := range [][]flow.Step{
		{flow.Job("b", Kind("k"), nil).Inputs("a")},
		{step, flow.Batch("c", Kind("k"), nil).Inputs("b")},
		{step.AddsTo("c"), flow.Batch("c", Kind("k"), nil).After("b")},
	} {
		o := inFlow(t, h, append([]flow.Step{flow.Batch("a", Kind("echo"), nil)}, steps...)...)
		if o.State != queue.Delayed || !strings.Contains(o.String(), "set TMPDIR") || read(t, dir, "started") != "" {
			t.Errorf("%v", o)
		}
	}
}
