package queuetest

import (
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/queue"
)

func TestAnUpdatedJobStartsFromZero(t *testing.T) {
	t.Parallel()
	s, app := New(t), &shop{}
	update := queue.JobOptions{Unique: "u", OnDuplicate: queue.DuplicateUpdate}
	buy(t, s, 1, update)
	app.run(t, s, "charge")
	buy(t, s, 2, update)
	s.Advance(time.Hour) // the job has kept the due time of its wait
	app.run(t, s, "charge charge")
}

// One build has both bugs: values that survive an update, and values that the retry of a flow deletes.
func TestAMissingRuleOfSavedValuesIsFound(t *testing.T) {
	const replaced = " .. r.content, options(old)))\n"
	files := testkit.Must(testkit.Apply("../../internal/store/lua",
		testkit.Edit{File: "enqueue.lua", Old: replaced, New: replaced +
			`if r.update and string.find(options(old), ' v') then call('HSET', jobs, id, (string.gsub(call('HGET', jobs, id), '\n', ' v\n', 1))) end` + "\n"},
		testkit.Edit{File: "transitions.lua", Old: "erase_output(id, text)", New: "erase_output(id)"},
	))
	if testing.Short() {
		return // the rest builds the tests again
	}
	tests := testkit.BuildTests(t, files)
	for name, says := range map[string]string{"TestAnUpdatedJobStartsFromZero": "charge refund", "TestARetriedFlowGoesOn": "charge 1 charge"} {
		if out, err := exec.CommandContext(t.Context(), tests, "-test.run=^"+name+"$").CombinedOutput(); err == nil || !strings.Contains(string(out), says) {
			t.Errorf("%s does not find its bug: %v\n%s", name, err, out)
		}
	}
}
