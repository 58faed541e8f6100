package hosts

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"os/exec"
	"path"
	"strings"
	"syscall"
	"time"
)

// failure is the panic value of check and must: an error that ends a scenario, as
// t.Fatal ends a test. Here nearly every line can fail, and nothing can be done about
// it but to say so.
type failure struct{ error }

func check(err error) {
	if err != nil {
		panic(failure{err})
	}
}

func must[T any](v T, err error) T {
	check(err)
	return v
}

// try calls do and returns the error that ended it.
func try(do func()) (err error) {
	defer func() {
		switch r := recover().(type) {
		case nil:
		case failure:
			err = r.error
		default:
			panic(r)
		}
	}()
	do()
	return nil
}

// tryAll calls do for all hosts at once.
func tryAll(hosts []*host, do func(*host)) {
	errs := make(chan error, len(hosts))
	for _, h := range hosts {
		go func() { errs <- try(func() { do(h) }) }()
	}
	var all error
	for range hosts {
		all = errors.Join(all, <-errs)
	}
	check(all)
}

// command runs a program with an input and returns its standard output. An error has
// the end of what it printed.
func command(ctx context.Context, in string, program string, args ...string) string {
	cmd := exec.CommandContext(ctx, program, args...)
	var out, errOut bytes.Buffer
	cmd.Stdin, cmd.Stdout, cmd.Stderr = strings.NewReader(in), &out, &errOut
	if err := cmd.Run(); err != nil {
		said := strings.TrimSpace(errOut.String() + out.String())
		check(fmt.Errorf("%s %s: %w: %s", program, strings.Join(args, " "), err, said[max(0, len(said)-2000):]))
	}
	return strings.TrimRight(out.String(), "\n")
}

func docker(ctx context.Context, args ...string) string { return command(ctx, "", "docker", args...) }

// await asks until there returns true. Errors of there count only at the deadline.
func await(ctx context.Context, what string, within, every time.Duration, there func() bool) {
	deadline := time.Now().Add(within)
	for {
		ok := false
		err := try(func() { ok = there() })
		if ok {
			return
		}
		if time.Now().After(deadline) {
			check(fmt.Errorf("no %s within %v (%w)", what, within, err))
		}
		pause(ctx, every)
	}
}

// pause waits.
func pause(ctx context.Context, d time.Duration) {
	timer := time.NewTimer(max(d, 0))
	defer timer.Stop()
	select {
	case <-ctx.Done():
		check(ctx.Err())
	case <-timer.C:
	}
}

const (
	network = "kelpie-prove"
	subnet  = "10.231.47.0/24"
	outside = "10.231.47.1" // this machine, as the hosts see it
)

// host is a machine with systemd and an address of its own.
type host struct{ name, ip string }

// container is its name for Docker.
func (h *host) container() string { return "kelpie-prove-" + h.name }

// boot makes the machine and starts it. systemd must be able to write to the cgroup
// tree of the container. Mounts are shared, as on a machine: otherwise no unit sees
// its credentials.
func (h *host) boot(ctx context.Context, image string) {
	docker(ctx, "run", "--detach", "--name", h.container(), "--hostname", h.name, "--network", network, "--ip", h.ip,
		"--cap-add", "SYS_ADMIN", "--cap-add", "NET_ADMIN", "--security-opt", "seccomp=unconfined", "--security-opt", "apparmor=unconfined",
		"--cgroupns", "private", "--tmpfs", "/run", "--tmpfs", "/run/lock", "--tmpfs", "/tmp", "--stop-signal", "SIGRTMIN+3", image,
		"/bin/sh", "-c", "for at in /sys/fs/cgroup /sys/fs/cgroup/systemd; do mount -o remount,rw,bind $at 2>/dev/null; done; mount --make-rshared /; exec /sbin/init")
	await(ctx, "running systemd on "+h.name, 30*time.Second, 50*time.Millisecond, func() bool {
		state := h.sh(ctx, "systemctl is-system-running --wait || true")
		return state == "running" || state == "degraded"
	})
}

// sh runs a script as root and returns its output.
func (h *host) sh(ctx context.Context, script string, args ...any) string {
	if len(args) > 0 {
		script = fmt.Sprintf(script, args...)
	}
	return docker(ctx, "exec", h.container(), "sh", "-ec", script)
}

// put writes a file.
func (h *host) put(ctx context.Context, file, owner, mode, text string) {
	command(ctx, text, "docker", "exec", "--interactive", h.container(), "sh", "-ec",
		fmt.Sprintf("mkdir -p %[1]s; cat > %[2]s.new; chown %[3]s %[2]s.new; chmod %[4]s %[2]s.new; mv %[2]s.new %[2]s", path.Dir(file), file, owner, mode))
}

// send copies a file of this machine to the host and returns its path there.
func (h *host) send(ctx context.Context, file string) string {
	to := "/var/tmp/" + path.Base(file)
	docker(ctx, "cp", file, h.container()+":"+to)
	return to
}

// unplug takes the network away, plug gives it back with the same address.
func (h *host) unplug(ctx context.Context) {
	docker(ctx, "network", "disconnect", network, h.container())
}

func (h *host) plug(ctx context.Context) {
	docker(ctx, "network", "connect", "--ip", h.ip, network, h.container())
}

// reach waits until the host answers a connection, if only by refusing it.
func (h *host) reach(ctx context.Context) {
	dialer := net.Dialer{Timeout: time.Second}
	await(ctx, "way to "+h.name, 5*time.Second, 50*time.Millisecond, func() bool {
		c, err := dialer.DialContext(ctx, "tcp", net.JoinHostPort(h.ip, "22"))
		if err == nil {
			c.Close()
		} else if !errors.Is(err, syscall.ECONNREFUSED) {
			check(err)
		}
		return true
	})
}

// networkState is what both ends say of the network between this machine and the host.
func (h *host) networkState(ctx context.Context) (text string) {
	_ = try(func() { // missing output tells something too
		text = "--- here\n" + command(ctx, "", "sh", "-c", "ip route; ip neigh show dev "+network+"; ip -s link show master "+network+"; cd /proc/sys/net/netfilter; grep . nf_conntrack_count nf_conntrack_max; iptables-save -c 2>&1")
		text += "\n--- " + h.name + "\n" + h.sh(ctx, "ip -s addr; ip route; ip neigh")
	})
	return text
}

// unit is a property of the kelpie unit: NRestarts counts restarts by systemd.
func (h *host) unit(ctx context.Context, property string) string {
	return h.property(ctx, "kelpie", property)
}

// property returns a property of a unit.
func (h *host) property(ctx context.Context, unit, name string) string {
	return h.sh(ctx, "systemctl show %s --property %s --value", unit, name)
}

// journal returns what the node has printed since a moment, without dates.
func (h *host) journal(ctx context.Context, since time.Time) string {
	return h.sh(ctx, "journalctl --sync; journalctl --unit kelpie --since @%d --output cat --no-pager", since.Unix())
}
