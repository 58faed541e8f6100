package redistest

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"net/url"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/chaos/process"
	"github.com/kelpiehq/kelpie/chaos/redisserver"
)

// docker runs the docker command and returns its output. An error has what it printed.
func docker(ctx context.Context, args ...string) (string, error) {
	var problem bytes.Buffer
	cmd := exec.CommandContext(ctx, "docker", args...)
	cmd.Stderr = &problem
	cmd.WaitDelay = time.Second // a child of it, such as ssh, may keep the output open
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("docker %s: %w: %s", args[0], err, bytes.TrimSpace(problem.Bytes()))
	}
	return strings.TrimSpace(string(out)), nil
}

// dockerAnswers reports whether an engine answers within 5 s.
func dockerAnswers() bool {
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	_, err := docker(ctx, "version")
	return err == nil
}

const loopback = "127.0.0.1"

// engineHost returns the host on which the engine publishes ports.
func engineHost() string {
	host := os.Getenv("TESTCONTAINERS_HOST_OVERRIDE")
	if engine, err := url.Parse(os.Getenv("DOCKER_HOST")); host == "" && err == nil {
		host = engine.Hostname() // empty for a Unix socket
	}
	if host == "" || host == "localhost" { // localhost could also be ::1, where nothing is published
		return loopback
	}
	return host
}

// containerized is a Redis in a container.
type containerized struct {
	id       string
	guard    *process.Group // removes the container if this process dies
	host     string
	port     int
	password string
}

func startContainer(ctx context.Context, image string, conf config) (backend, error) {
	return redisserver.Retry(ctx, func() (backend, error) {
		c := &containerized{host: engineHost(), password: conf.password}
		if err := c.open(ctx, image, conf.args); err != nil {
			return nil, errors.Join(err, c.remove())
		}
		return c, nil
	})
}

func (c *containerized) open(ctx context.Context, image string, args []string) (err error) {
	if c.port, err = redisserver.FreePort(loopback); err != nil {
		return err
	}
	// The port is fixed: one that Docker chose would change with a restart. Only an engine on
	// another host publishes it on the network.
	publish := fmt.Sprintf("%d:6379", c.port)
	if c.host == loopback {
		publish = loopback + ":" + publish
	}
	create := []string{"create", "--publish", publish, image, "redis-server", "--save", "", "--appendonly", "no", "--protected-mode", "no"}
	if c.id, err = docker(ctx, append(create, args...)...); err != nil {
		return err
	}
	if c.guard, err = process.Open(process.Options{Name: "kelpie-container"}); err != nil {
		return err
	}
	if _, err := c.guard.AddCleanup("/bin/sh", "-c", `docker rm -f -v "$1" || true`, "sh", c.id); err != nil {
		return err
	}
	return c.Restart(ctx)
}

// Restart starts the container, which is new or has been killed, and returns when the server has
// loaded its data.
func (c *containerized) Restart(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	if _, err := docker(ctx, "start", c.id); err != nil {
		return err
	}
	rdb := redisserver.NewClient(c.Addr(), c.password)
	defer rdb.Close()
	for {
		_, err := redisserver.Ask(ctx, rdb)
		if err == nil {
			return nil
		}
		if status, _ := c.status(); status != "running" || ctx.Err() != nil {
			return fmt.Errorf("the server in the container does not answer: %w; it said:\n%s", err, c.output())
		}
		time.Sleep(20 * time.Millisecond)
	}
}

func (c *containerized) kill() error {
	switch status, err := c.status(); status {
	case "running":
	case "paused": // docker does not kill a frozen container
		if err := c.resume(); err != nil {
			return err
		}
	default:
		return err
	}
	if _, err := c.run("kill"); err != nil {
		return err
	}
	_, err := c.run("wait")
	return err
}

func (c *containerized) pause() error {
	_, err := c.run("pause")
	return err
}

func (c *containerized) resume() error {
	_, err := c.run("unpause")
	return err
}

func (c *containerized) remove() (err error) {
	if c.id != "" {
		_, err = c.run("rm", "--force", "--volumes")
	}
	if c.guard != nil {
		err = errors.Join(err, c.guard.Close())
	}
	return err
}

// status returns Docker's word for the state of the container, such as running or paused.
func (c *containerized) status() (string, error) {
	return c.run("inspect", "--format", "{{.State.Status}}")
}

// run runs a docker command on the container, with a time-out.
func (c *containerized) run(args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	return docker(ctx, append(args, c.id)...)
}

// Addr returns host:port.
func (c *containerized) Addr() string { return net.JoinHostPort(c.host, strconv.Itoa(c.port)) }

// output returns the last lines that the server printed. Redis prints a bad option to stderr.
func (c *containerized) output() string {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	text, err := exec.CommandContext(ctx, "docker", "logs", "--tail", "500", c.id).CombinedOutput()
	if err != nil {
		return fmt.Sprintf("docker logs: %v: %s", err, text)
	}
	return string(text)
}
