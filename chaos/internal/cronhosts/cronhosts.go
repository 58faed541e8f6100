// Package cronhosts runs the hosts of the chaos scenario cron-outages, which tests that no run of a crontab is lost
// without a notification. Each host has a real agent ("kelpie cron"), the same crontab, and its own journal, the file
// in which the agent notes its runs. The package records what an operator would care about: when the programs of the
// crontab have run, and which notifications have arrived. It asks Kelpie about neither.
//
// An agent keeps a journal only if it runs under the name of its host. So each agent gets its own host name in a UTS
// namespace, which needs Linux and root.
package cronhosts

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/kelpiehq/kelpie/chaos/history"
	"github.com/kelpiehq/kelpie/chaos/internal/evidence"
	"github.com/kelpiehq/kelpie/chaos/process"
	"github.com/kelpiehq/kelpie/internal/rules/cronqueue"
	"github.com/kelpiehq/kelpie/queue"
)

const (
	syncWithin    = time.Minute // until the agents have set their schedules
	cleanUpWithin = time.Minute
	lookEvery     = 200 * time.Millisecond
)

// Options say where the hosts keep their files, and how their agents reach the nodes.
type Options struct {
	Dir    string // the folder of the chaos run
	Group  *process.Group
	Kelpie string   // the program under test
	Nodes  []string // the URLs of the nodes' HTTP API
	Token  string
	Space  *queue.Client
	Listen string      // the IP address on which the receiver of notifications listens
	Failed func(error) // is called if an agent ends by itself
}

// Hosts are the hosts of a run, and the receiver of notifications. After Start, its methods are safe for
// concurrent use.
type Hosts struct {
	o        Options
	crontab  string   // the folder of the program, with a subfolder for the crontab of each host
	zone     string   // the time zone of the hosts
	renamed  sync.Map // the present name of each host, by its original name
	agents   map[string]*process.Service
	receiver *receiver
	first    time.Time // the first tick (due time of the crontab) that the judge checks
}

// Open writes the files of the hosts, and starts the receiver. It starts no agent. The caller must call Close.
func Open(ctx context.Context, o Options) (_ *Hosts, err error) {
	if out, err := exec.CommandContext(ctx, "unshare", "--uts", "hostname", "probe").CombinedOutput(); err != nil {
		return nil, fmt.Errorf("hosts with names of their own need Linux, root and the program unshare: %w: %s", err, out)
	}
	h := &Hosts{o: o, agents: map[string]*process.Service{}, zone: zoneAtNoon(time.Now())}
	defer func() {
		if err != nil {
			err = errors.Join(err, h.Close())
		}
	}()
	// The agent refuses a crontab in a folder that other users can change, and the run's folder may be such a one.
	if h.crontab, err = os.MkdirTemp("", "kelpie-crontabs-"); err != nil {
		return nil, err
	}
	if err := os.WriteFile(filepath.Join(h.crontab, programFile), []byte(program), 0o600); err != nil {
		return nil, err
	}
	for _, host := range evidence.CronHosts {
		if err := errors.Join(os.MkdirAll(h.folderOf(host), 0o700), os.Mkdir(filepath.Join(h.crontab, host), 0o700), h.SetBlank(host, false)); err != nil {
			return nil, err
		}
		h.agents[host] = process.NewService(host, o.Group, func() process.Command { return h.command(host, filepath.Join(h.crontab, host)) }, func(err error) {
			o.Failed(errors.Join(fmt.Errorf("the agent of %s has ended", host), err))
		})
	}
	if h.receiver, err = listen(o.Listen, filepath.Join(o.Dir, evidence.MessagesFile)); err != nil {
		return nil, err
	}
	return h, nil
}

// folderOf returns the folder with a host's journal, the records of its programs, and its switches.
func (h *Hosts) folderOf(host string) string { return filepath.Join(h.o.Dir, "hosts", host) }

// zoneAtNoon returns a time zone in which it is about noon, because Kelpie sends its summary of short gaps only by day.
func zoneAtNoon(now time.Time) string { return fmt.Sprintf("Etc/GMT%+d", now.UTC().Hour()-12) }

// startScript runs its arguments under the host name $0. While the switch BlockedLog is on, nobody reads their log,
// and the pipe of that log is full.
const startScript = `hostname "$0" || exit
[ -e "$HOST_FOLDER/` + string(BlockedLog) + `" ] || exec "$@"
rm -f "$HOST_FOLDER/pipe" && mkfifo "$HOST_FOLDER/pipe" && exec 3<>"$HOST_FOLDER/pipe" || exit
dd if=/dev/zero of="$HOST_FOLDER/pipe" bs=1 count=1000000 oflag=nonblock 2>/dev/null
exec "$@" 2>&3`

// command returns the command "kelpie cron" with some arguments, as it runs on a host.
func (h *Hosts) command(host string, args ...string) process.Command {
	name, _ := h.renamed.LoadOrStore(host, host)
	return process.Command{
		Program: "unshare",
		Args:    append([]string{"--uts", "sh", "-c", startScript, name.(string), h.o.Kelpie, "cron"}, args...),
		Env: []string{
			"KELPIE_API=" + strings.Join(h.o.Nodes, ","), "KELPIE_TOKEN=" + h.o.Token, "TZ=" + h.zone,
			"STATE_DIRECTORY=" + h.folderOf(host), "HOST_FOLDER=" + h.folderOf(host), "PROGRAM=" + filepath.Join(h.crontab, programFile),
		},
	}
}

// NodeArgs returns the flags with which a node sends its notifications to the receiver.
func (h *Hosts) NodeArgs() []string { return []string{"--notify", h.receiver.url()} }

// Start starts the agents, and waits until they have set their schedules. It then waits for up to a minute, so that
// it returns 10 s (evidence.FirstCronTick) before the first tick.
func (h *Hosts) Start(ctx context.Context) error {
	for _, agent := range h.agents {
		if err := agent.Start(ctx); err != nil {
			return err
		}
	}
	syncing, cancel := context.WithTimeout(ctx, syncWithin)
	defer cancel()
	for _, s := range allSeries() {
		for {
			_, err := h.o.Space.Schedule(syncing, s.schedule())
			if err == nil {
				break
			}
			if history.Sleep(syncing, lookEvery) != nil {
				return fmt.Errorf("no agent has set the schedule %s: %w", s.schedule(), err)
			}
		}
	}
	h.first = time.Now().Add(evidence.FirstCronTick).Truncate(time.Minute).Add(time.Minute)
	return history.Sleep(ctx, time.Until(h.first)-evidence.FirstCronTick)
}

// KillAgent ends an agent as kill -9 does. The programs that it has started keep running.
func (h *Hosts) KillAgent(host string) { h.agents[host].Kill() }

// StartAgent starts an agent again. It finds its journal as the last agent has left it.
func (h *Hosts) StartAgent(ctx context.Context, host string) error { return h.agents[host].Start(ctx) }

// Rename gives a host another name from the next start of its agent on.
func (h *Hosts) Rename(host, name string) { h.renamed.Store(host, name) }

// ConfirmRename runs "kelpie cron host" with the host's original name, as an operator does to confirm that the host
// was renamed.
func (h *Hosts) ConfirmRename(ctx context.Context, host string) error {
	c := h.command(host, "host", host)
	confirm := exec.CommandContext(ctx, c.Program, c.Args...)
	confirm.Env = append(os.Environ(), c.Env...)
	if out, err := confirm.CombinedOutput(); err != nil {
		return fmt.Errorf("kelpie cron host %s: %w: %s", host, err, out)
	}
	return nil
}

// SetBlank empties one of the two crontabs of a host, or writes them as they should be.
func (h *Hosts) SetBlank(host string, isBlank bool) error {
	return writeCrontabs(filepath.Join(h.crontab, host), isBlank)
}

// Switch is a state of a host that its programs obey.
type Switch string

// The switches.
const (
	PowerOff   Switch = "off"                  // all programs of the host end within a second, without success
	Failing    Switch = failingEntry + ".fail" // one entry exits with 1
	BlockedLog Switch = "blocked-log"          // applies from the next start of the agent on
	Hanging    Switch = hangingEntry + ".hang" // another entry does not end until the switch is turned off
)

// Set turns a switch of a host on or off.
func (h *Hosts) Set(host string, s Switch, on bool) error {
	path := filepath.Join(h.folderOf(host), string(s))
	if on {
		return os.WriteFile(path, nil, 0o600)
	}
	return os.RemoveAll(path)
}

// Finish writes what became of each tick, and stops the agents. It then removes their schedules and unfinished
// jobs, because the run waits until all queues are empty. Later notifications are not recorded, because this
// removal may make Kelpie announce that a problem has ended, although no run has succeeded.
func (h *Hosts) Finish(ctx context.Context) error {
	h.receiver.stopRecording()
	err := h.writeTicks(time.Now())
	for _, agent := range h.agents {
		agent.Kill()
	}
	ctx, cancel := context.WithTimeout(ctx, cleanUpWithin)
	defer cancel()
	all, listErr := h.o.Space.Schedules(ctx)
	queues := map[string]bool{}
	for _, s := range all {
		if cronqueue.Is(s.Job.Queue) {
			queues[s.Job.Queue] = true
			err = errors.Join(err, h.o.Space.RemoveSchedule(ctx, s.Name))
		}
	}
	for name := range queues {
		for _, failure := range h.o.Space.RemoveAll(ctx, name, queue.Unfinished, queue.Filter{}, true) {
			err = errors.Join(err, failure)
		}
	}
	return errors.Join(err, listErr)
}

// Close ends the agents, their programs and the receiver.
func (h *Hosts) Close() (err error) {
	for host, agent := range h.agents {
		agent.Close()
		err = errors.Join(err, h.Set(host, PowerOff, true))
	}
	if h.receiver != nil {
		err = errors.Join(err, h.receiver.close())
	}
	return errors.Join(err, os.RemoveAll(h.crontab))
}
