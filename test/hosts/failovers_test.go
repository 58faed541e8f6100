package hosts

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/kelpiehq/kelpie/queue"
)

// These producers begin an enqueue every 250 ms, with default settings. For each they print its
// duration, and "ok" or the error.
const (
	pythonProducer = `
import os, threading, time, kelpie
app = kelpie.App()
def enqueue():
    began, result = time.monotonic(), "ok"
    try:
        app.enqueue("tick", {}, queue="Python")
    except Exception as error:
        result = repr(error)
    os.write(1, f"{time.monotonic() - began:.3f}s {result}\n".encode())
while True:
    threading.Thread(target=enqueue).start()
    time.sleep(0.25)
`
	typeScriptProducer = `
import { Kelpie } from "@kelpiehq/client";
const kelpie = new Kelpie();
setInterval(async () => {
  const began = Date.now();
  const result = await kelpie.enqueue("tick", {}, { queue: "TypeScript" }).then(() => "ok", String);
  console.log(Date.now() - began + "ms " + result);
}, 250);
`
)

// These workers run those jobs. For each they print the time since the last one.
const (
	pythonWorker = `
import os, time, kelpie
app, starts = kelpie.App(), [time.monotonic()]
@app.task(queue="Python")
async def tick():
    starts.append(time.monotonic())
    os.write(1, f"{starts[-1] - starts[-2]:.3f}s ok\n".encode())
`
	typeScriptWorker = `
import { Kelpie, defineJob } from "@kelpiehq/client";
import { Worker } from "@kelpiehq/client/worker";
let last = Date.now();
await new Worker(new Kelpie()).handle(defineJob("tick", { queue: "TypeScript" }), () => {
  console.log(Date.now() - last + "ms ok");
  last = Date.now();
}).run();
`
)

var workers = []string{"Python worker", "TypeScript worker"}

// outcome sums up the enqueues of one language.
type outcome struct {
	ok, failed int
	longest    time.Duration
	err        string // the last one
}

// producers collects the outcomes, by language.
type producers struct {
	mu       sync.Mutex
	outcomes map[string]outcome
}

var languages = []string{"Go", "Python", "TypeScript"}

func (p *producers) add(language string, took time.Duration, result string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	o := p.outcomes[language]
	o.longest = max(o.longest, took)
	if result == "ok" {
		o.ok++
	} else {
		o.failed, o.err = o.failed+1, result
	}
	p.outcomes[language] = o
}

func (p *producers) succeeded(name string) int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.outcomes[name].ok
}

// take returns the outcomes since its last call.
func (p *producers) take() (all map[string]outcome) {
	p.mu.Lock()
	defer p.mu.Unlock()
	all, p.outcomes = p.outcomes, map[string]outcome{}
	return all
}

// start starts the producers and workers, with the variables that the installer has printed.
// They end with ctx.
func (p *producers) start(ctx context.Context, t *three, said string) {
	variables := variablesIn(said)
	t.unpackTypeScript(ctx)
	check(os.WriteFile(filepath.Join(t.dir, "ticks.py"), []byte(pythonWorker), 0o600))
	check(os.WriteFile(filepath.Join(t.dir, "ticks.mjs"), []byte(typeScriptWorker), 0o600))
	for language, cmd := range map[string]*exec.Cmd{
		workers[0]:   exec.CommandContext(ctx, "python3", "-B", "-m", "kelpie", "worker", "ticks:app"),
		workers[1]:   exec.CommandContext(ctx, "node", "ticks.mjs"),
		"Python":     exec.CommandContext(ctx, "python3", "-B", "-c", pythonProducer),
		"TypeScript": exec.CommandContext(ctx, "node", "--input-type=module", "-e", typeScriptProducer),
	} {
		cmd.Env = append(append(os.Environ(), variables...), "PYTHONPATH="+must(filepath.Abs("clients/python/src")))
		cmd.Dir, cmd.Stderr = t.dir, must(os.Create(filepath.Join(".cache/deploy", language+".log")))
		lines := bufio.NewScanner(must(cmd.StdoutPipe()))
		check(cmd.Start())
		go func() {
			for lines.Scan() {
				text, result, _ := strings.Cut(lines.Text(), " ")
				took, _ := time.ParseDuration(text) // any other line counts as an error
				p.add(language, took, result)
			}
			_ = cmd.Wait() // it was killed
		}()
	}
	rdb := must(queue.Connect(variable(variables, "KELPIE_REDIS")))
	context.AfterFunc(ctx, func() { _ = rdb.Close() })
	go p.runGo(ctx, must(queue.New(rdb, queue.Options{})))
}

func (t *three) unpackTypeScript(ctx context.Context) {
	t.operate(ctx, "mkdir -p node_modules/@kelpiehq/client; tar -xzf '"+t.typeScript+"' --strip-components 1 -C node_modules/@kelpiehq/client")
}

func (p *producers) runGo(ctx context.Context, client *queue.Client) {
	for ; ctx.Err() == nil; time.Sleep(250 * time.Millisecond) {
		go func() {
			began, result := time.Now(), "ok"
			if _, err := client.Enqueue(ctx, queue.Request{Kind: "parked", JobOptions: queue.JobOptions{Queue: "Go", Delay: 24 * time.Hour}}); err != nil {
				result = err.Error()
			}
			p.add("Go", time.Since(began), result)
		}()
	}
}

// failovers loses the master ten times, and then two machines.
func (t *three) failovers(ctx context.Context) {
	said := t.follow(ctx, "Install on three machines", 1)
	t.startLoad(ctx)
	producing, stop := context.WithCancel(ctx)
	defer stop()
	p := &producers{outcomes: map[string]outcome{}}
	p.start(producing, t, said)
	smooth, accepted, hosts := 0, 0, t.whole(ctx)
	for n := range 10 {
		began := time.Now()
		how := t.lose(ctx, hosts[0], n, p)
		hosts = t.whole(ctx)
		outcomes, gap := p.take(), t.calls.longestPause(began)
		text, ok := "work paused for "+round(gap), gap <= 10*time.Second
		for _, language := range languages {
			o := outcomes[language]
			text += fmt.Sprintf("; %s at most %s, %d failed", language, round(o.longest), o.failed)
			ok, accepted = ok && o.failed == 0 && o.ok > 0, accepted+o.ok
		}
		for _, w := range workers {
			text += fmt.Sprintf("; %s %s", w, round(outcomes[w].longest))
			ok = ok && outcomes[w].longest <= 10*time.Second
		}
		t.info("master "+how, text)
		if ok {
			smooth++
		}
	}
	t.add("losses with work within 10 s and no failed enqueue", fmt.Sprint(smooth), "9 of 10", smooth >= 9)
	stored := 0
	for _, language := range languages {
		stored += int(must(t.client.Queue(ctx, language)).Totals.Enqueued)
	}
	t.none(fmt.Sprintf("missing, of %d jobs of these producers", accepted), max(accepted-stored, 0))
	events := strings.Count(hosts[0].sh(ctx, "kelpie audit --json"), `"failover"`)
	t.add("failovers in the audit log", fmt.Sprint(events), "at least 10", events >= 10)
	t.twoDown(ctx, p, "both replicas", hosts[0], hosts[1:])
	hosts = t.whole(ctx)
	t.twoDown(ctx, p, "master and replica", hosts[2], hosts[:2])
	t.whole(ctx)
	t.nothingLost(ctx)
}

// lose takes a host away until work goes on without it.
func (t *three) lose(ctx context.Context, h *host, n int, p *producers) (how string) {
	defer func() { h.reach(ctx) }()
	switch n % 5 {
	case 1:
		how = "cut off"
		h.unplug(ctx)
		defer h.plug(ctx)
	case 3:
		how = "frozen"
		h.sh(ctx, "pkill -STOP '^(redis-server|kelpie)$'")
		defer h.sh(ctx, "pkill -CONT '^(redis-server|kelpie)$'")
	default:
		how = "killed"
		powerOff(ctx, h)
		defer powerOn(ctx, h)
	}
	pause(ctx, time.Second) // for calls and jobs that were under way
	t.waitForWork(ctx)
	for _, w := range workers {
		before := p.succeeded(w)
		await(ctx, "job of the "+w, time.Minute, 100*time.Millisecond, func() bool { return p.succeeded(w) > before })
	}
	return how
}

// twoDown checks that calls fail in time, and that the last host says why.
func (t *three) twoDown(ctx context.Context, p *producers, what string, left *host, down []*host) {
	const limit = 20 * time.Second // twice the patience of the clients
	powerOff(ctx, down...)
	defer powerOn(ctx, down...)
	said := left.sh(ctx, "kelpie doctor || :")
	p.take()
	t.holds(what+" down: the doctor names them", strings.Contains(said, down[0].name+": it does not answer") && strings.Contains(said, down[1].name+": it does not answer"), "")
	pause(ctx, limit+10*time.Second)
	outcomes := p.take()
	for _, language := range languages {
		o := outcomes[language]
		fmt.Fprintf(t.out, "        %s: %s\n", language, o.err)
		t.holds(what+" down: the error of "+language+" names Redis", strings.Contains(o.err, "Redis"), "")
		t.add(what+" down: "+language+" fails after", round(o.longest), "at most "+round(limit), o.ok == 0 && o.failed > 0 && o.longest <= limit)
	}
}
