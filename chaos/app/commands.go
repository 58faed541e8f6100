package app

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/chaos/fault/proxy"
	"github.com/kelpiehq/kelpie/chaos/history"
	"github.com/kelpiehq/kelpie/chaos/process"
	"github.com/kelpiehq/kelpie/chaos/redisserver"
	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/store"
)

// A chaos run tests a user's application by injecting faults, such as killing its processes. The user describes the
// application with shell commands: one starts a copy of it, one enqueues the load, and one checks the outcome. This
// file runs those commands, and the Kelpie nodes that serve the API to them. Environment variables such as
// KELPIE_REDIS point each command at the run's own Redis. A copy that ends is started again, as a supervisor would
// do in production.

const host = "127.0.0.1"

// appCopy is one copy of the application. It keeps its number and its addresses when its process is restarted.
type appCopy struct {
	number int
	redis  string // URL of its proxy
	api    string // HOST:PORT
	port   string

	command string // the user's shell command; "" if the copy is a "kelpie node"
	child   *process.Child
	since   time.Time // when child was started
	joined  bool      // the process has contacted the run's Redis or node
	again   bool      // the process is a restart of the same command
	fault   *fault    // the fault that is hitting the copy, or nil
}

func (c *appCopy) String() string { return "copy " + strconv.Itoa(c.number) }

// works reports whether the copy runs without a fault. The caller holds the lock.
func (c *appCopy) works() bool {
	return c.fault == nil && c.joined && c.child != nil && !c.child.HasEnded()
}

// start starts the proxies, the run's nodes and the copies, and waits until all are ready.
func (r *run) start(ctx context.Context, redisAddr string) (err error) {
	names := proxy.NewNames(store.Scripts())
	if r.redis, err = r.startProxy(ctx, redisAddr, names, nil); err != nil {
		return err
	}
	for i := range r.Count {
		c := &appCopy{number: i + 1, port: r.freePort(ctx), command: r.Node + r.Worker}
		if c.redis, err = r.startProxy(ctx, redisAddr, names, c); err != nil {
			return err
		}
		if i == 0 || r.Worker != "" {
			c.api = net.JoinHostPort(host, r.freePort(ctx))
		} else {
			c.api = r.copies[0].api
		}
		r.copies = append(r.copies, c)
	}
	r.api = r.copies[0].api
	r.tell("seed %d: starting the copies", r.Seed)
	for _, c := range r.copies {
		if r.Worker != "" {
			if err := r.startNode(ctx, "node-"+strconv.Itoa(c.number), c.redis, c.api); err != nil {
				return err
			}
		}
		r.work.Go(func() { r.supervise(ctx, c) })
	}
	if err := r.awaitJoins(ctx); err != nil || r.Worker != "" {
		return err
	}
	return r.startNode(ctx, "api", r.redis, r.api) // this node needs the prefix that the copies have revealed
}

// startProxy starts a proxy in front of Redis, and returns its URL. c is the copy that uses the proxy, or nil for
// the proxy of the load and the check.
func (r *run) startProxy(ctx context.Context, redisAddr string, names *proxy.Names, c *appCopy) (string, error) {
	p, err := proxy.Listen(host+":0", func() string { return redisAddr }, names)
	if err != nil {
		return "", err
	}
	p.Before = func(name string, args []string) {
		if err := r.intercept(ctx, c, name, args); err != nil {
			r.abort(fmt.Errorf("the Redis of the run: %w", err))
		}
	}
	if c != nil && r.overlaps() {
		p.After = func(name string, args []string, reply []byte) []byte {
			reply, err := r.editReply(ctx, c, name, args, reply)
			if err != nil {
				r.abort(fmt.Errorf("the Redis of the run: %w", err))
			}
			return reply
		}
	}
	r.work.Go(func() { _ = p.Run(ctx) }) // it returns no error
	return redisserver.URL(p.Addr(), ""), nil
}

// freePort returns a free TCP port, and aborts the run if there is none. The command that gets the port listens on
// it only later, so another run on this machine could choose the same port meanwhile. To prevent that, all runs
// choose even ports, and reserve each one by holding the next UDP port until ctx ends.
func (r *run) freePort(ctx context.Context) string {
	for range 1000 {
		port, err := redisserver.FreePort(host)
		if err != nil || port%2 != 0 {
			continue
		}
		if marker, err := net.ListenPacket("udp", net.JoinHostPort(host, strconv.Itoa(port+1))); err == nil {
			context.AfterFunc(ctx, func() { _ = marker.Close() })
			return strconv.Itoa(port)
		}
	}
	r.abort(fmt.Errorf("no free port between %d and %d", redisserver.LowPort, redisserver.HighPort))
	return "0"
}

// addresses returns the environment variables that point a command at this run's Redis, API and folder.
func (r *run) addresses(redisURL, api string) []string {
	env := []string{
		"KELPIE_REDIS=" + redisURL, "KELPIE_API=http://" + api, "KELPIE_CONFIG=off",
		"KELPIE_CHAOS_DIR=" + filepath.Join(r.Dir, FilesDir),
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.prefix != "" {
		env = append(env, "KELPIE_PREFIX="+r.prefix)
	}
	return env
}

// shell returns a command that runs a line of the user in /bin/sh.
func (r *run) shell(name, line string, env []string) process.Command {
	return process.Command{Name: name, Program: "/bin/sh", Args: []string{"-c", line}, Env: env, Dir: r.workDir}
}

// node returns the command line of a "kelpie node" of the run. The node gets the user's configuration if there is
// one, unless it only serves the API.
func (r *run) node(ctx context.Context, name, redisURL, api string) process.Command {
	env := r.addresses(redisURL, api)
	c := process.Command{Name: name, Program: r.Kelpie, Dir: r.workDir}
	c.Args = []string{"node", "--name", name, "--gossip", net.JoinHostPort(host, r.freePort(ctx))}
	// Several nodes must not share the state directory of a CI service.
	c.Env = append(slices.Clone(env), "STATE_DIRECTORY=")
	onlyAPI := name == "api" && r.Config != nil
	if !onlyAPI && r.Outbox != "" {
		c.Env = append(c.Env, "KELPIE_OUTBOX="+r.Outbox)
	}
	if onlyAPI || r.Config == nil {
		c.Args = append(c.Args, "--workers", "off")
		return c
	}
	c.Args = append(c.Args, "--config", r.config)
	// A node hides its own environment variables from the programs that it runs as handlers, so "env" sets them
	// again. Otherwise a program that enqueues would use the configuration of this machine, and not the run's
	// Redis.
	for kind, line := range r.Programs {
		text, _ := json.Marshal(slices.Concat([]string{"env"}, env, line)) // texts cannot fail
		c.Args = append(c.Args, "--command", kind+"="+string(text))
	}
	return c
}

// startNode starts a node that serves the API and gets no faults, and waits until it is ready.
func (r *run) startNode(ctx context.Context, name, redisURL, api string) error {
	command := r.node(ctx, name, redisURL, api)
	command.Args = append(command.Args, "--http", api, "--http-open")
	child, err := r.group.Start(command)
	if err != nil {
		return err
	}
	r.work.Go(func() {
		select {
		case <-child.Ended():
			r.abort(fmt.Errorf("the node of the run %s", outcome(child)))
		case <-ctx.Done():
			child.Kill()
		}
	})
	for began := time.Now(); !isReady(ctx, api); {
		if err := history.Sleep(ctx, readEvery); err != nil {
			return err
		}
		if time.Since(began) > nodeTimeout {
			return fmt.Errorf("the node of the run is not ready after %v: see %s", nodeTimeout, child.Log())
		}
	}
	return nil
}

const nodeTimeout = 30 * time.Second

// isReady asks a node whether it has joined.
func isReady(ctx context.Context, api string) bool {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+api+"/readyz", nil)
	if err != nil {
		return false
	}
	response, err := (&http.Transport{DisableKeepAlives: true}).RoundTrip(request)
	if err != nil {
		return false
	}
	defer response.Body.Close()
	return response.StatusCode == http.StatusOK
}

// copyCommand returns the command that starts a copy. The copy gets a new gossip port at each start. The old port
// must refuse connections, because the other nodes would otherwise notice the death only when the lease ends.
func (r *run) copyCommand(ctx context.Context, c *appCopy, line string) process.Command {
	name, own := "copy-"+strconv.Itoa(c.number), []string{"KELPIE_COPY=" + strconv.Itoa(c.number), "PORT=" + c.port}
	if line == "" {
		command := r.node(ctx, name, c.redis, c.api)
		command.Env = append(command.Env, own...)
		return command
	}
	own = append(own, "KELPIE_GOSSIP="+net.JoinHostPort(host, r.freePort(ctx)))
	return r.shell(name, line, append(r.addresses(c.redis, c.api), own...))
}

// supervise keeps a copy running until ctx ends. If the first process of a command ends before it has joined, the
// command is taken to be wrong, and the run is aborted.
func (r *run) supervise(ctx context.Context, c *appCopy) {
	for ctx.Err() == nil {
		r.mu.Lock()
		line := c.command
		r.mu.Unlock()
		child, err := r.group.Start(r.copyCommand(ctx, c, line))
		if err != nil {
			r.abort(err)
			return
		}
		r.mu.Lock()
		c.child, c.since = child, time.Now()
		r.mu.Unlock()
		select {
		case <-child.Ended():
		case <-ctx.Done():
			child.Kill()
			return
		}
		r.log.pairs.EndCopy(c.number)
		r.mu.Lock()
		expected, started := c.fault != nil && c.fault.name != Freeze, c.joined || c.again
		c.joined, c.again = false, c.command == line
		r.mu.Unlock()
		switch {
		case !started:
			r.abort(fmt.Errorf("%v did not start: %s %s", c, cmp.Or(line, r.subject()), outcome(child)))
		case !expected:
			r.note("%v ended without a fault and starts again: it %s", c, outcome(child))
			_ = history.Sleep(ctx, time.Second) // the loop checks ctx
		}
	}
}

// subject names the command of the copies in a message.
func (r *run) subject() string { return cmp.Or(r.Node, r.Worker, "kelpie node") }

// firstNotJoined returns the index of a copy that is starting, or -1. The caller holds the lock.
func (r *run) firstNotJoined() int {
	return slices.IndexFunc(r.copies, func(c *appCopy) bool { return !c.joined || c.child == nil })
}

// awaitJoins waits until each copy has reached the run.
func (r *run) awaitJoins(ctx context.Context) error {
	late := 0
	if r.await(ctx, r.StartTimeout, func() bool {
		late = r.firstNotJoined()
		return late < 0
	}) {
		return nil
	}
	must := "run a node with the Redis in KELPIE_REDIS"
	if r.Worker != "" {
		must = "poll the node in KELPIE_API for jobs"
	}
	return fmt.Errorf("%v has not joined within %v (--start-timeout): %s must %s", r.copies[late], r.StartTimeout, r.subject(), must)
}

// cannotRun is the error of a command that the shell did not find or could not execute.
type cannotRun struct{ error }

// runCommand runs the load or the check, and returns the end of its output.
func (r *run) runCommand(ctx context.Context, name, line string) (output []string, err error) {
	var ports []string
	for _, c := range r.copies {
		ports = append(ports, c.port)
	}
	env := append(r.addresses(r.redis, r.api), "PORT="+ports[0], "KELPIE_PORTS="+strings.Join(ports, " "))
	if r.Deploy.Command != "" {
		env = append(env, r.Deploy.releaseVariable())
	}
	child, err := r.group.Start(r.shell(name, line, env))
	if err != nil {
		return nil, err
	}
	select {
	case <-child.Ended():
		if child.Err() != nil {
			err = fmt.Errorf("the %s failed: %s %s%s", name, line, outcome(child), moreLines(child))
		}
		if exit, ok := errors.AsType[*exec.ExitError](child.Err()); ok && (exit.ExitCode() == 126 || exit.ExitCode() == 127) {
			err = cannotRun{fmt.Errorf("the %s could not run: %s %s", name, line, outcome(child))}
		}
	case <-time.After(r.Timeout):
		err = fmt.Errorf("the %s has not ended within %v (--timeout): %s", name, r.Timeout, line)
	case <-ctx.Done():
		err = context.Cause(ctx)
	}
	child.Kill()
	output = []string{}
	for line := range strings.Lines(child.LogTail(40)) {
		output = append(output, printable(strings.TrimRight(line, "\r\n")))
	}
	return output, err
}

// moreLines returns a remark with the number of lines that a process has printed, because outcome shows only the
// last line. It returns "" if there is only one line.
func moreLines(child *process.Child) string {
	text, _ := os.ReadFile(child.Log()) // outcome shows the error
	if n := bytes.Count(bytes.TrimSpace(text), []byte("\n")) + 1; n > 1 {
		return fmt.Sprintf(" (the last of %d lines)", n)
	}
	return ""
}

// outcome says how a process has ended, with the last line of its output.
func outcome(child *process.Child) string {
	text := "exited with 0"
	if exit, ok := errors.AsType[*exec.ExitError](child.Err()); ok && exit.Exited() {
		text = "exited with " + strconv.Itoa(exit.ExitCode())
	} else if child.Err() != nil {
		text = "ended with " + child.Err().Error()
	}
	if last := child.LogTail(1); last != "" {
		text += ": " + jobdata.Shorten(last, 400)
	}
	return text
}
