package hosts

import (
	"bufio"
	"context"
	"crypto/rand"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/kelpiehq/kelpie/queue"
)

// payloadMark begins each payload of the applications, and travels only inside of Kelpie.
const payloadMark = "PAYLOAD-MARK-"

// These enqueue jobs with one attempt, and run them. They print "accepted ID", "failed ERROR" and "ran ID".
const (
	pythonOrders = `
import os, signal, time, uuid, kelpie
app, stop = kelpie.App(), []
@app.task(queue="Python")
def order(mark):
    os.write(1, f"ran {mark}\n".encode())
    time.sleep(0.3)
if __name__ == "__main__":
    signal.signal(signal.SIGTERM, lambda *_: stop.append(True))
    while not stop:
        mark = "` + payloadMark + `" + uuid.uuid4().hex
        try:
            app.enqueue(order.kind, {"mark": mark}, queue="Python", max_attempts=1)
            print("accepted", mark, flush=True)
        except Exception as error:
            print("failed", repr(error), flush=True)
        time.sleep(0.2)
`
	typeScriptOrders = `
import { Kelpie, defineJob } from "@kelpiehq/client";
import { Worker } from "@kelpiehq/client/worker";
import { setTimeout } from "node:timers/promises";
const kelpie = new Kelpie();
if (process.argv[2] === "worker") {
  await new Worker(kelpie).handle(defineJob("order", { queue: "TypeScript" }), async ({ mark }) => {
    console.log("ran", mark);
    await setTimeout(300);
  }).run();
} else {
  let stop = false;
  process.on("SIGTERM", () => (stop = true));
  while (!stop) {
    const mark = "` + payloadMark + `" + crypto.randomUUID();
    await kelpie.enqueue("order", { mark }, { queue: "TypeScript", maxAttempts: 1 })
      .then(() => console.log("accepted", mark), (error) => console.log("failed", String(error)));
    await setTimeout(200);
  }
}
`
)

// apps are producers in three languages, and workers in two. They know only their variables.
type apps struct {
	stop func()

	mu       sync.Mutex
	accepted map[string]string // the language, by mark
	runs     map[string]int
	failures []string // of calls over HTTP
	goFailed int
}

func (t *three) newApps(ctx context.Context) *apps {
	t.unpackTypeScript(ctx)
	check(os.WriteFile(filepath.Join(t.dir, "orders.py"), []byte(pythonOrders), 0o600))
	check(os.WriteFile(filepath.Join(t.dir, "orders.mjs"), []byte(typeScriptOrders), 0o600))
	return &apps{stop: func() {}, accepted: map[string]string{}, runs: map[string]int{}}
}

func (a *apps) note(language, line string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	switch event, rest, _ := strings.Cut(line, " "); {
	case event == "accepted":
		a.accepted[rest] = language
	case event == "ran":
		a.runs[rest]++
	case language == "Go":
		a.goFailed++
	default:
		a.failures = append(a.failures, time.Now().Format(time.TimeOnly)+" "+language+": "+line)
	}
}

// restart starts all programs with the variables that a command has printed, and then stops the former ones.
func (a *apps) restart(ctx context.Context, t *three, said string) {
	variables := variablesIn(said)
	running, stop := context.WithCancel(ctx)
	var programs sync.WaitGroup
	for _, words := range []string{"Python python3 -B orders.py", "Python python3 -B -m kelpie worker orders:app", "TypeScript node orders.mjs", "TypeScript node orders.mjs worker"} {
		language, args := strings.Fields(words)[0], strings.Fields(words)[1:]
		cmd := exec.CommandContext(running, args[0], args[1:]...)
		cmd.Cancel, cmd.WaitDelay = func() error { return cmd.Process.Signal(syscall.SIGTERM) }, time.Minute
		cmd.Env = append(append(os.Environ(), variables...), "PYTHONPATH="+must(filepath.Abs("clients/python/src")))
		cmd.Dir, cmd.Stderr = t.dir, must(os.OpenFile(filepath.Join(".cache/deploy", "orders-"+language+".log"), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600))
		lines := bufio.NewScanner(must(cmd.StdoutPipe()))
		check(cmd.Start())
		programs.Go(func() {
			for lines.Scan() {
				a.note(language, lines.Text())
			}
			if err := cmd.Wait(); running.Err() == nil {
				a.note(language, fmt.Sprint("ended: ", err))
			}
		})
	}
	rdb := must(queue.Connect(variable(variables, "KELPIE_REDIS")))
	programs.Go(func() {
		defer rdb.Close()
		a.runGo(running, must(queue.New(rdb, queue.Options{})))
	})
	a.stop()
	a.stop = func() {
		stop()
		programs.Wait()
	}
	a.awaitWork(ctx)
}

func (a *apps) runGo(ctx context.Context, client *queue.Client) {
	defer client.Close()
	for ; ctx.Err() == nil; time.Sleep(200 * time.Millisecond) {
		mark := payloadMark + rand.Text()
		order := queue.Request{Kind: "order", Payload: fmt.Appendf(nil, `{"mark":%q}`, mark), JobOptions: queue.JobOptions{Queue: "TypeScript", MaxAttempts: 1}}
		if _, err := client.Enqueue(context.WithoutCancel(ctx), order); err == nil {
			a.note("Go", "accepted "+mark)
		} else {
			a.note("Go", "failed")
		}
	}
}

// count returns how many jobs of each language have started, and how many have not.
func (a *apps) count() (started map[string]int, others int) {
	a.mu.Lock()
	defer a.mu.Unlock()
	started = map[string]int{}
	for mark, language := range a.accepted {
		if a.runs[mark] > 0 {
			started[language]++
		} else {
			others++
		}
	}
	return started, others
}

// awaitWork waits for further jobs of each language.
func (a *apps) awaitWork(ctx context.Context) {
	before, _ := a.count()
	await(ctx, "jobs of all applications", 90*time.Second, 200*time.Millisecond, func() bool {
		now, _ := a.count()
		for _, language := range languages {
			if now[language] < before[language]+10 {
				check(fmt.Errorf("none of %s", language))
			}
		}
		return true
	})
}

// judge ends the applications. A job with one attempt may be dead if its node has lost its power, and may
// wait if it came while the workers stopped.
func (a *apps) judge(ctx context.Context, t *three) {
	a.stop()
	stored, dead := 0, 0
	for _, name := range []string{"Python", "TypeScript"} {
		q := must(t.client.Queue(ctx, name))
		stored, dead = stored+int(q.Waiting+q.Active+q.Dead), dead+int(q.Dead)
	}
	_, unstarted := a.count()
	twice := 0
	for _, runs := range a.runs {
		twice += min(runs-1, 1)
	}
	t.none(fmt.Sprintf("lost, of %d jobs with one attempt", len(a.accepted)), max(unstarted-stored, 0))
	t.none("of them, started twice", twice)
	t.info("of them, dead", fmt.Sprint(dead))
	t.none("failed calls over HTTP", len(a.failures))
	t.info("failed calls of the Go program before it had its new address", fmt.Sprint(a.goFailed))
	fmt.Fprintln(t.out, strings.Join(a.failures[:min(len(a.failures), 10)], "\n"))
}
