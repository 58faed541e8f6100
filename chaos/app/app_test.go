package app

import (
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/chaos/life"
	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/queue"
)

func TestMain(m *testing.M) { redistest.Main(m) }

// bareRun has no folder and no processes.
func bareRun() *run {
	r := &run{
		queues: map[queueName]*queueLog{}, sessions: map[string]*appCopy{}, seen: map[string]int{}, repeating: true,
	}
	r.log = newJobLog(r.newPairer())
	return r
}

func TestOnlyTheVerbOfAResultSaysThatItCompletes(t *testing.T) {
	t.Parallel()
	unique := "#" + strings.Repeat("C", uniqueFieldSize)
	for act, want := range map[string]bool{
		"C": true, "c 0 4 ": true, "C 600000 h ": true, unique + "C": true, "!500 +3 R D" + unique + "C": true,
		"R 1000 4 C": false, unique + "L 0 4 ": false, "+3 CCCD 0 4 ": false, "!-17 L 0 4 ": false, "+99 C": false, "#C": false, "": false,
	} {
		if got := verbOf(act) == jobdata.OutcomeComplete; got != want {
			t.Errorf("%q completes: %v", act, got)
		}
	}
}

func TestRepeatTakesTheFirstJobsOfEachKindAndThenOneInTen(t *testing.T) {
	t.Parallel()
	r, q, chosen := bareRun(), &queueLog{}, map[string]int{}
	for _, b := range []*body{{kind: "a", maxAttempts: 3}, {kind: "b", maxAttempts: 2}, {kind: "once", maxAttempts: 1}} {
		for i := range 1000 { // each job completes twice
			if r.chooseRepeat(q, b, result{id: fmt.Sprint(b.kind, i/2), token: fmt.Sprint(i+1, " session"), verb: jobdata.OutcomeComplete}) {
				chosen[b.kind]++
			}
		}
	}
	if chosen["a"] != 140 || chosen["b"] != 140 || chosen["once"] != 0 {
		t.Errorf("repeated %v of 500 jobs each, want 140, 140 and none", chosen)
	}
}

func TestRepeatTakesTheFirstSaveOfTenNamesAndTheCompletion(t *testing.T) {
	t.Parallel()
	r, q, chosen := bareRun(), &queueLog{}, ""
	for _, name := range append(strings.Fields("a a b a c d e f g h i j k l"), "", "") {
		var verb jobdata.Outcome
		if name == "" {
			verb = jobdata.OutcomeComplete
		}
		if r.chooseRepeat(q, &body{kind: "k", maxAttempts: 2}, result{id: "id", token: "1 s", name: name, verb: verb}) {
			chosen += name + ","
		}
		if r.chooseRepeat(q, &body{kind: "k", maxAttempts: 1}, result{id: "once", token: "1 s", name: name, verb: verb}) {
			t.Error("a job with one attempt was repeated")
		}
	}
	if chosen != "a,b,c,d,e,f,g,h,i,j,," {
		t.Errorf("repeated at %q", chosen)
	}
}

func TestVerdicts(t *testing.T) {
	t.Parallel()
	at := func(second int64) time.Time { return time.Unix(second, 0) }
	ran := func(from, to int64, verb string) attempt {
		return attempt{session: "s", began: at(from), ended: at(to), verb: verb}
	}
	repeated, done := attempt{session: "s", began: at(1), ended: at(2), verb: "L", refused: Repeat}, ran(30, 31, "C")
	for name, tt := range map[string]struct { // a kill lasts from second 10 to 11, and a stop from 20 to 21
		maxAttempts  int
		attempts     []attempt
		place        string
		end          ending
		verdict, why string
		causes       []string
	}{
		"a repeated job passes":               {3, []attempt{repeated, done}, life.Completed, ending{}, "PASS", "", []string{Repeat}},
		"a killed job passes":                 {3, []attempt{ran(9, 13, crashed), done}, life.Completed, ending{}, "PASS", "", []string{Kill}},
		"a crash without a fault is named":    {3, []attempt{ran(1, 5, crashed), done}, life.Completed, ending{}, "PASS", "", []string{byCrash}},
		"one run proves nothing":              {3, []attempt{done}, life.Completed, ending{}, "UNKNOWN", "kind k run again", nil},
		"nor does a retry after an error":     {3, []attempt{ran(1, 2, "R"), done}, life.Completed, ending{}, "UNKNOWN", "kind k run again", []string{byError}},
		"nor does a snooze":                   {3, []attempt{ran(1, 2, "S"), done}, life.Completed, ending{}, "UNKNOWN", "kind k run again", nil},
		"nor does a run without a hit":        {1, []attempt{done}, life.Completed, ending{}, "UNKNOWN", "no fault hit any job", nil},
		"a death after a repeat is named":     {3, []attempt{repeated, ran(3, 4, "D")}, life.Dead, ending{}, "FAIL", "died only after running again", []string{Repeat}},
		"a fault may take the only attempt":   {1, []attempt{ran(9, 13, crashed)}, life.Dead, ending{}, "PASS", "", nil},
		"a job that was handed back ran once": {1, []attempt{ran(20, 21, "L"), done}, life.Completed, ending{}, "UNKNOWN", "no fault hit any job", nil},
		"an error may not":                    {1, []attempt{ran(1, 2, "D")}, life.Dead, ending{}, "FAIL", "1 job of kind k died", nil},
		"nor may a crash of its own":          {1, []attempt{ran(1, 5, crashed)}, life.Dead, ending{}, "FAIL", "1 job of kind k died", nil},
		"a failed check beats a doubt":        {3, []attempt{done}, life.Completed, ending{failed: errors.New("wrong")}, "FAIL", "wrong", nil},
		"a run that broke off is unknown":     {3, []attempt{repeated, done}, life.Completed, ending{unproven: errors.New("cut")}, "UNKNOWN", "cut", []string{Repeat}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r, c := bareRun(), &appCopy{number: 1}
			r.sessions["s"], r.faults = c, []*fault{{Kill, c, at(10), at(11)}, {Stop, c, at(20), at(21)}}
			tt.end.jobs = []job{{
				jobKey: jobKey{&queueLog{}, "id"}, state: life.Job{Place: tt.place}, died: tt.place == life.Dead,
				attempts: tt.attempts, body: &body{kind: "k", maxAttempts: tt.maxAttempts},
			}}
			report := r.judge(tt.end)
			var causes []string
			for _, j := range report.RanAgain {
				causes = append(causes, j.Causes...)
			}
			if report.Verdict != tt.verdict || !strings.Contains(strings.Join(report.Why, ";"), tt.why) || !slices.Equal(causes, tt.causes) {
				t.Errorf("%s %q with causes %q, want %s %q with %q", report.Verdict, report.Why, causes, tt.verdict, tt.why, tt.causes)
			}
		})
	}
}

func TestAJobThatRedisLacksIsLost(t *testing.T) {
	t.Parallel()
	r, prefix := bareRun(), redistest.Prefix(t)
	r.rdb = redistest.Client(t)
	q := testkit.Must(r.keepLog(t.Context(), queueName{prefix, "default"}))
	client := testkit.Must(queue.New(r.rdb, queue.Options{Prefix: prefix}))
	defer client.Close()
	var ids []string
	for range 2 {
		ids = append(ids, testkit.Must(client.Enqueue(t.Context(), queue.Request{Kind: "k", Payload: []byte("1")})))
	}
	testkit.Check(t, r.rdb.HDel(t.Context(), q.store.Key("default", "jobs"), ids[0]).Err())
	report := r.judge(ending{jobs: testkit.Must(r.inspect(t.Context()))})
	if report.Verdict != "FAIL" || len(report.Why) != 1 || !strings.Contains(report.Why[0], ids[0]+" of queue default is waiting") {
		t.Errorf("%s %q, want FAIL for job %s", report.Verdict, report.Why, ids[0])
	}
}

func TestOnlyTheFirstSnoozesOfAJobAreCutShort(t *testing.T) {
	t.Parallel()
	r, ctx := bareRun(), t.Context()
	r.rdb = redistest.Client(t)
	q := testkit.Must(r.keepLog(ctx, queueName{redistest.Prefix(t), "default"}))
	client := testkit.Must(queue.New(r.rdb, queue.Options{Prefix: q.prefix}))
	defer client.Close()
	id := testkit.Must(client.Enqueue(ctx, queue.Request{Kind: "k", Payload: []byte("1")}))
	for snoozes := 1; snoozes <= mostWakes+1; snoozes++ {
		testkit.Must(client.Reschedule(ctx, "default", id, time.Hour, time.Time{}))
		testkit.Check(t, r.readLogs(ctx))
		j := r.log.all[0]
		j.attempts = append(j.attempts, attempt{verb: "S"})
		testkit.Check(t, r.hurry(ctx))
		testkit.Check(t, r.readLogs(ctx))
		if woken := j.state.Place == life.Waiting; woken != (snoozes <= mostWakes) {
			t.Fatalf("the job is %s after snooze %d", j.state.Place, snoozes)
		}
	}
}

func TestARunMarksItsPortsForOtherRuns(t *testing.T) {
	t.Parallel()
	port := testkit.Must(strconv.Atoi(bareRun().freePort(t.Context())))
	marker, err := net.ListenPacket("udp", net.JoinHostPort(host, strconv.Itoa(port+1)))
	if err == nil {
		defer marker.Close()
	}
	if err == nil || port%2 != 0 {
		t.Errorf("port %d: want an even one, whose next UDP port is taken", port)
	}
}
