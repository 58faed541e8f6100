package nodecmd

import (
	"cmp"
	"context"
	"maps"
	"os"
	"os/signal"
	"reflect"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/rs/zerolog"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/cli"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/config"
	"github.com/kelpiehq/kelpie/internal/ops/nodecontrol"
	"github.com/kelpiehq/kelpie/node"
	"github.com/kelpiehq/kelpie/queue"
)

// Operators and systemd control a running node with signals. A signal must not simply end the process, because its
// running jobs would then count as crashed. So the signals have these meanings:
//
//   - The first SIGTERM or SIGINT drains the node: it takes no new jobs, and lets the running jobs finish. The
//     second returns the running jobs to their queues at once. The third ends the process.
//   - SIGHUP reloads the configuration file (see reloader), or is only logged if there is no file. For a node in a
//     terminal, SIGHUP means that the terminal has closed, so the node drains.
//   - SIGUSR1 and SIGUSR2 are only logged. Their default action would end the process.
//   - SIGQUIT keeps Go's default: it prints all stacks and exits with 2. The jobs are recovered as after a kill.
//
// Until the node has read its settings, these signals have their default action. That is safe, because the node has
// no jobs yet.

// AbortSignal tells the node to stop waiting for its running jobs. The second SIGINT or SIGTERM closes its channel.
type AbortSignal struct {
	Closed chan struct{}
	Signal os.Signal // set before Closed is closed
}

// NewAbortSignal returns an AbortSignal that has not fired.
func NewAbortSignal() *AbortSignal { return &AbortSignal{Closed: make(chan struct{})} }

// sameSignal is the time within which repeated signals count as one. The command timeout and some shells signal a
// process and then its group, which must not count as a second signal.
const sameSignal = 100 * time.Millisecond

// drainSignal handles the signals of a node.
type drainSignal struct {
	log      zerolog.Logger
	terminal bool // stderr is a terminal, and the node ends with it
	drain    func()
	reload   func() error // logs its own errors; nil if there is no configuration file
	abort    *AbortSignal
	signals  chan os.Signal
}

// DrainOnSignal returns a context that the first SIGINT or SIGTERM cancels. The second such signal closes a.Closed,
// and after that both signals have their default action again. SIGHUP calls reload, unless reload is nil. Call
// release after the node has ended.
func DrainOnSignal(parent context.Context, log zerolog.Logger, terminal bool, a *AbortSignal, reload func() error) (ctx context.Context, release func()) {
	ctx, cancel := context.WithCancel(parent)
	nohup := signal.Ignored(syscall.SIGHUP)
	s := &drainSignal{
		log: log, terminal: terminal && !nohup, drain: cancel, reload: reload, abort: a,
		signals: make(chan os.Signal, 8),
	}
	signal.Notify(s.signals, os.Interrupt, syscall.SIGTERM, syscall.SIGHUP, syscall.SIGUSR1, syscall.SIGUSR2)
	stop := cli.Background(s.follow)
	return ctx, func() {
		signal.Stop(s.signals)
		stop()
		cancel()
	}
}

// follow handles signals until the node has ended.
func (s *drainSignal) follow(ctx context.Context) {
	for stops := 0; ; {
		var got os.Signal
		select {
		case got = <-s.signals:
		case <-ctx.Done():
			return
		}
		switch {
		case got == syscall.SIGHUP && !s.terminal && s.reload != nil:
			if stops == 0 { // a draining node needs no settings
				_ = s.reload()
			}
		case !s.ends(got):
			s.log.Info().Stringer("signal", got).Msg("this signal has no effect: the node continues")
		case stops == 0:
			stops++
			s.log.Info().Stringer("signal", got).Msg("draining; a second signal returns running jobs at once")
			s.drain()
			s.dropSame(ctx)
			s.log.Debug().Msg("the next signal counts as the second")
		case got != syscall.SIGHUP && stops == 1: // a terminal can send more than one SIGHUP when it closes
			stops++
			s.log.Warn().Stringer("signal", got).Msg("returning running jobs to their queues")
			s.abort.Signal = got
			close(s.abort.Closed)
			s.dropSame(ctx)
			signal.Reset(os.Interrupt, syscall.SIGTERM)
			s.log.Debug().Msg("the next signal ends the process")
		}
	}
}

// ends reports whether a signal asks the node to end.
func (s *drainSignal) ends(got os.Signal) bool {
	return got == os.Interrupt || got == syscall.SIGTERM || got == syscall.SIGHUP && s.terminal
}

// dropSame discards all signals that arrive within sameSignal, because they repeat the signal that was just
// handled.
func (s *drainSignal) dropSame(ctx context.Context) {
	over := time.After(sameSignal)
	for {
		select {
		case <-s.signals:
		case <-over:
			return
		case <-ctx.Done():
			return
		}
	}
}

// reloader applies changes of the configuration file to a running node. It remembers the settings that are in
// force, so that it can log what has changed, and what needs a restart.
type reloader struct {
	root *cobra.Command
	args []string // the arguments of "kelpie node"
	path string   // the path of the configuration file
	node *node.Node
	log  zerolog.Logger

	programs *programs // the programs that are in force
	later    *laterHandlers
	keyFile  string            // the file with the gossip keys, or ""
	now      node.Settings     // the reloadable settings that are in force
	values   map[string]string // the value in force of each setting, by the name of its flag

	servesPulls bool // the node can serve pull workers, so it accepts a breaker setting for any kind
	hasContent  bool // the file in force is not empty, so a reload of an empty file is refused

	app       string
	schedules []queue.Schedule
	limits    map[string]queue.Limits
}

// newReload returns the SIGHUP handler, or nil for a node without a configuration file.
func newReload(cmd *cobra.Command, f *Flags, p Parts, log zerolog.Logger) func() error {
	if p.File == nil {
		return nil
	}
	r := &reloader{
		root: cmd.Root(), args: cli.CommandLine(cmd), path: p.File.Path, node: p.node, log: log, programs: &f.command, later: p.later,
		keyFile: f.Config.GossipKeyFile, now: f.Config.Settings(), values: map[string]string{},
		app: f.Config.App, schedules: f.Config.Schedules, limits: f.Config.Limits,
		servesPulls: f.Config.Workers == node.NoWorkers || f.Config.HTTPTokens != "" || f.Config.HTTPOpen,
		hasContent:  p.File.CheckNotEmpty() == nil,
	}
	for _, flag := range config.Settings(cmd.Flags()) {
		r.values[flag.Name] = valueOf(flag)
	}
	return r.reload
}

// valueOf returns the value of a flag for comparison, even if it is secret.
func valueOf(f *pflag.Flag) string {
	if s, ok := f.Value.(cli.SecretValue); ok {
		return s.Secret()
	}
	return f.Value.String()
}

// reload reads all settings again, as a start does, and applies them. If the configuration has any fault, nothing
// changes and the faults are logged. Otherwise it logs which settings have changed, and which need a restart. It
// also leaves a short answer in the state directory for the sender of the signal.
func (r *reloader) reload() error {
	var answer config.Reloaded
	defer func() { answer.Leave(os.Getenv("STATE_DIRECTORY")) }()
	flags, f, p, err := buildAgain(r.root, r.args, r.path) // the path is given, so that a missing file is a fault
	if r.hasContent && p.File != nil {
		err = cmp.Or(p.File.CheckNotEmpty(), err)
	}
	for _, warning := range p.Warnings {
		r.log.Warn().Msg(warning)
	}
	var next node.Settings
	var needRestart []string
	if err == nil {
		next, needRestart = r.applicable(f.Config, f.command.kinds())
		err = r.reloadNode(next, &f.command)
	}
	app := cmp.Or(f.Config.App, r.app) // if the file has lost its app, remove that app's schedules and limits
	if err == nil {
		err = r.node.ReloadApp(app, f.Config.Revision, f.Config.Schedules, f.Config.Limits)
	}
	if err != nil {
		for line := range strings.SplitSeq(err.Error(), "\n") {
			r.log.Error().Str("fault", line).Msg("the configuration is wrong, all settings stay as they were")
		}
		return err
	}
	r.now = next
	r.hasContent = p.File.CheckNotEmpty() == nil
	zerolog.SetGlobalLevel(f.level)
	changed := []string{}
	if app != r.app || !reflect.DeepEqual(f.Config.Schedules, r.schedules) {
		changed = append(changed, "schedules")
	}
	if !reflect.DeepEqual(f.Config.Limits, r.limits) {
		changed = append(changed, "limits")
	}
	r.app, r.schedules, r.limits = app, f.Config.Schedules, f.Config.Limits
	answer.IsComplete = r.logChanges(flags, changed, needRestart)
	return nil
}

// reloadNode applies the settings and the new programs together. A program that is already running is not affected.
func (r *reloader) reloadNode(s node.Settings, next *programs) error {
	changes, made, err := next.changesSince(r.programs, r.log)
	if err == nil {
		err = nodecontrol.Of(r.node).Reload(s, changes)
	}
	if err == nil {
		r.programs = next
		r.later.add(made)
	}
	return err
}

// applicable returns the part of the new configuration c that a running node can apply, and the flags that it
// cannot apply completely. For example, a new weight of a queue is applied, but an additional queue needs a
// restart. kinds lists the kinds for which the node will have handlers.
func (r *reloader) applicable(c node.Config, kinds []string) (next node.Settings, needRestart []string) {
	if (c.Workers == node.NoWorkers) != (r.now.Workers == node.NoWorkers) {
		c.Workers = r.now.Workers
		needRestart = append(needRestart, "workers")
	}
	next = c.Settings()
	wanted := next.Queues
	next.Queues = slices.Clone(r.now.Queues)
	for i, q := range next.Queues {
		if at := slices.IndexFunc(wanted, func(w node.Queue) bool { return w.Name == q.Name }); at >= 0 {
			next.Queues[i] = wanted[at]
		}
	}
	if !slices.Equal(queueNames(next.Queues, c.Strict), queueNames(wanted, c.Strict)) {
		needRestart = append(needRestart, "queues")
	}
	next.Breaker = maps.Clone(next.Breaker)
	maps.DeleteFunc(next.Breaker, func(kind string, _ node.BreakerMode) bool {
		return !r.servesPulls && kind != "*" && !slices.Contains(kinds, kind)
	})
	if len(next.Breaker) < len(c.Breaker) {
		needRestart = append(needRestart, "breaker")
	}
	if c.GossipKeyFile != "" || r.keyFile != "" || slices.Contains(next.GossipKeys, "off") != slices.Contains(r.now.GossipKeys, "off") {
		next.GossipKeys = r.now.GossipKeys
		needRestart = append(needRestart, "gossip-key")
	}
	return next, needRestart
}

// queueNames lists the names of queues for a comparison. It sorts them, unless strict makes their order matter.
func queueNames(queues []node.Queue, strict bool) []string {
	names := cli.Map(queues, func(q node.Queue) string { return q.Name })
	if !strict {
		slices.Sort(names)
	}
	return names
}

// logChanges logs which settings have changed, and which of them need a restart. changed already lists the changed
// settings that have no flag. It reports whether all settings of the file are now in force.
func (r *reloader) logChanges(flags *pflag.FlagSet, changed, needRestart []string) bool {
	var waiting []string
	for _, f := range config.Settings(flags) {
		value := valueOf(f)
		switch {
		case value == r.values[f.Name]:
		case f.Annotations[reloadKey] == nil, slices.Contains(needRestart, f.Name):
			waiting = append(waiting, config.SettingName(f.Name))
		default:
			changed = append(changed, config.SettingName(f.Name))
			r.values[f.Name] = value
		}
	}
	r.log.Info().Str("file", r.path).Strs("changed", changed).Msg("configuration read again")
	if len(waiting) > 0 {
		r.log.Warn().Strs("settings", waiting).Msg("these settings have changed in the file, and need a restart")
	}
	return len(waiting) == 0
}
