// Load makes one trial of the benchmark with a network, and writes its figures to a file.
//
// It uses only Kelpie's public API, so that it can be built with another release.
package main

import (
	"context"
	"encoding/json"
	"flag"
	"log"
	"os"
	"strings"
	"time"
)

var (
	systemName = flag.String("system", "kelpie", "kelpie, nats or rabbitmq")
	address    = flag.String("address", "", "of the system; for NATS those of all servers, with commas")
	trialName  = flag.String("trial", "", "enqueue, start or drain; for Kelpie also once, flows and serve")
	out        = flag.String("out", "", "`file` for the figures")
	workers    = flag.Int("workers", 10, "handlers that can run at a time")
	handler    = flag.Duration("handler", 0, "mean time of a handler")
	queues     = flag.Int("queues", 1, "queues that get the jobs; only Kelpie")
	callers    = flag.Int("callers", 1, "concurrent callers of enqueue, or concurrent flows")
	clients    = flag.Int("clients", 1, "clients that the callers of enqueue share; only Kelpie")
	size       = flag.Int("bytes", 200, "size of a payload")
	backlog    = flag.Int("backlog", 0, "jobs that wait at the start")
	warmUp     = flag.Duration("warm-up", time.Second, "time before the window")
	window     = flag.Duration("window", 2*time.Second, "measured time")
	httpAddr   = flag.String("http", "", "`address` of the API, for serve")
	tokens     = flag.String("tokens", "", "`file` of tokens, for serve")
)

// system is a queue under test. Each method ends the program at an error.
type system interface {
	enqueue(queue int)         // returns when the job is confirmed
	fill(jobs int)             // enqueues them as fast as it can
	work(handle func(payload)) // starts the workers
}

var (
	ctx     = context.Background()
	systems = map[string]func() system{"kelpie": openKelpie, "nats": openNATS, "rabbitmq": openRabbitMQ}
	trials  = map[string]func(system, *meter){"enqueue": enqueues, "start": starts, "drain": drain, "once": onceSteps, "flows": flowSteps, "serve": serve}
)

func main() {
	flag.Parse()
	open, trial := systems[*systemName], trials[*trialName]
	if open == nil || trial == nil {
		log.Fatalf("there is no trial %q of a system %q", *trialName, *systemName)
	}
	pad = strings.Repeat("k", *size-35) // the rest is JSON
	m := newMeter()
	trial(open(), m)
	writeFigures(m.measure())
}

func writeFigures(figures map[string]float64) {
	check(os.WriteFile(*out+".new", must(json.Marshal(figures)), 0o600))
	check(os.Rename(*out+".new", *out))
}

// payload has the size of -bytes as JSON.
type payload struct {
	At  int64  `json:"at"` // when the enqueue began, in Unix nanoseconds
	Pad string `json:"pad"`
}

var pad string

func newPayload() payload { return payload{time.Now().UnixNano(), pad} }

func encoded() []byte { return must(json.Marshal(newPayload())) }

func decoded(text []byte) (p payload) {
	check(json.Unmarshal(text, &p))
	return p
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func must[T any](v T, err error) T {
	check(err)
	return v
}
