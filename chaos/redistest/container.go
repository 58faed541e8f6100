//go:build !nocontainer

package redistest

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"strconv"
	"time"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/client"
	"github.com/testcontainers/testcontainers-go"

	"github.com/kelpiehq/kelpie/chaos/process"
	"github.com/kelpiehq/kelpie/chaos/redisserver"
)

// On a machine that has Docker but no Redis program, tests get their Redis from a container. This file implements
// the same operations for a container that a test can apply to a local process: kill, restart, pause and resume.
// The container keeps its port over a restart. If the machine has the docker command, the container is removed even
// if the test program is killed.

// dockerAnswers reports whether a Docker engine answers within 5 s.
func dockerAnswers() bool {
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	p, err := dockerProvider()
	return err == nil && p.Health(ctx) == nil
}

// dockerProvider connects to the Docker engine. It turns off the reaper of testcontainers, which would need another
// image. A process.Group removes the containers instead.
func dockerProvider() (p *testcontainers.DockerProvider, err error) {
	defer func() { // testcontainers panics when it finds no socket at all
		if r := recover(); r != nil {
			err = fmt.Errorf("no Docker engine: %v", r)
		}
	}()
	if err := os.Setenv("TESTCONTAINERS_RYUK_DISABLED", "true"); err != nil {
		return nil, err
	}
	silent := log.New(io.Discard, "", 0) // drops only progress: errors are returned
	generic, err := testcontainers.ProviderDefault.GetProvider(testcontainers.WithLogger(silent))
	if err != nil {
		return nil, err
	}
	p, ok := generic.(*testcontainers.DockerProvider)
	if !ok {
		return nil, fmt.Errorf("%T is not a Docker engine", generic)
	}
	return p, nil
}

// containerized is a Redis in a container.
type containerized struct {
	provider *testcontainers.DockerProvider
	box      testcontainers.Container
	guard    *process.Group // removes the container if this process dies; nil without the docker command
	host     string
	port     int
	password string
}

const redisPort = "6379/tcp" // inside the container

func startContainer(ctx context.Context, image string, conf config) (backend, error) {
	return redisserver.Retry(ctx, func() (backend, error) {
		c := &containerized{password: conf.password}
		if err := c.open(ctx, image, conf.args); err != nil {
			return nil, errors.Join(err, c.remove())
		}
		return c, nil
	})
}

func (c *containerized) open(ctx context.Context, image string, args []string) (err error) {
	if c.provider, err = dockerProvider(); err != nil {
		return err
	}
	if c.port, err = redisserver.FreePort("127.0.0.1"); err != nil {
		return err
	}
	if c.host, err = c.provider.DaemonHost(ctx); err != nil {
		return err
	}
	if c.host == "localhost" { // could also be ::1, where nothing is published
		c.host = "127.0.0.1"
	}
	if c.box, err = c.provider.CreateContainer(ctx, c.request(image, args)); err != nil {
		return err
	}
	if _, err := exec.LookPath("docker"); err == nil {
		if c.guard, err = process.Open(process.Options{Name: "kelpie-container"}); err != nil {
			return err
		}
		if _, err := c.guard.AddCleanup("/bin/sh", "-c", `docker rm -f -v "$1" || true`, "sh", c.box.GetContainerID()); err != nil {
			return err
		}
	}
	if err := c.box.Start(ctx); err != nil {
		return err
	}
	c.preferLoopback(ctx)
	return c.waitReady(ctx)
}

// preferLoopback switches to 127.0.0.1 if the port answers there. When the tests themselves run in a container,
// testcontainers assumes that the engine is at the gateway's address, even if the engine runs in that same
// container.
func (c *containerized) preferLoopback(ctx context.Context) {
	d := net.Dialer{Timeout: time.Second}
	if conn, err := d.DialContext(ctx, "tcp", net.JoinHostPort("127.0.0.1", strconv.Itoa(c.port))); err == nil {
		_ = conn.Close()
		c.host = "127.0.0.1"
	}
}

// request describes the container. It publishes a fixed port, because a port that Docker chose would change with a
// restart. The port is open to the network only if the engine is on another host.
func (c *containerized) request(image string, args []string) testcontainers.ContainerRequest {
	bind := netip.IPv4Unspecified()
	if c.host == "127.0.0.1" {
		bind = netip.MustParseAddr(c.host)
	}
	return testcontainers.ContainerRequest{
		Image:        image,
		ExposedPorts: []string{redisPort},
		Cmd:          append([]string{"redis-server", "--save", "", "--appendonly", "no", "--protected-mode", "no"}, args...),
		HostConfigModifier: func(h *container.HostConfig) {
			h.PortBindings = network.PortMap{network.MustParsePort(redisPort): {{HostIP: bind, HostPort: strconv.Itoa(c.port)}}}
		},
	}
}

// waitReady returns when the server answers and has loaded its data.
func (c *containerized) waitReady(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	rdb := redisserver.NewClient(c.Addr(), c.password)
	defer rdb.Close()
	for {
		_, err := redisserver.Ask(ctx, rdb)
		if err == nil {
			return nil
		}
		state, dead := c.box.State(ctx)
		if dead != nil || !state.Running || ctx.Err() != nil {
			return fmt.Errorf("the server in the container does not answer: %w; it said:\n%s", err, c.output())
		}
		time.Sleep(20 * time.Millisecond)
	}
}

// Restart starts the container again after it has been killed.
func (c *containerized) Restart(ctx context.Context) error {
	if _, err := c.provider.Client().ContainerStart(ctx, c.box.GetContainerID(), client.ContainerStartOptions{}); err != nil {
		return err
	}
	return c.waitReady(ctx)
}

func (c *containerized) kill() error {
	return c.do(func(ctx context.Context, docker client.APIClient, id string) error {
		state, err := c.box.State(ctx)
		if err != nil || !state.Running {
			return err
		}
		if state.Paused { // docker does not kill a frozen container
			if _, err := docker.ContainerUnpause(ctx, id, client.ContainerUnpauseOptions{}); err != nil {
				return err
			}
		}
		if _, err := docker.ContainerKill(ctx, id, client.ContainerKillOptions{Signal: "KILL"}); err != nil {
			return err
		}
		for state.Running {
			time.Sleep(20 * time.Millisecond)
			if state, err = c.box.State(ctx); err != nil {
				return err
			}
		}
		return nil
	})
}

func (c *containerized) pause() error {
	return c.do(func(ctx context.Context, docker client.APIClient, id string) error {
		_, err := docker.ContainerPause(ctx, id, client.ContainerPauseOptions{})
		return err
	})
}

func (c *containerized) resume() error {
	return c.do(func(ctx context.Context, docker client.APIClient, id string) error {
		_, err := docker.ContainerUnpause(ctx, id, client.ContainerUnpauseOptions{})
		return err
	})
}

func (c *containerized) remove() error {
	err := c.do(func(ctx context.Context, docker client.APIClient, id string) error {
		_, err := docker.ContainerRemove(ctx, id, client.ContainerRemoveOptions{Force: true, RemoveVolumes: true})
		return err
	})
	if c.guard != nil {
		err = errors.Join(err, c.guard.Close())
	}
	if c.provider != nil {
		err = errors.Join(err, c.provider.Close())
	}
	return err
}

// do runs f on the container, if there is one, with a time-out.
func (c *containerized) do(f func(ctx context.Context, docker client.APIClient, id string) error) error {
	if c.box == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	return f(ctx, c.provider.Client(), c.box.GetContainerID())
}

// Addr returns host:port.
func (c *containerized) Addr() string { return net.JoinHostPort(c.host, strconv.Itoa(c.port)) }

// output returns what the server printed.
func (c *containerized) output() (text string) {
	err := c.do(func(ctx context.Context, _ client.APIClient, _ string) error {
		lines, err := c.box.Logs(ctx)
		if err != nil {
			return err
		}
		defer lines.Close()
		all, err := io.ReadAll(io.LimitReader(lines, 64<<10))
		text = string(all)
		return err
	})
	if err != nil {
		return err.Error()
	}
	return text
}
