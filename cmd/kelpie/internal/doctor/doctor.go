// Package doctor implements "kelpie doctor", which an operator runs on a machine to find faults of a deployment
// before they cost jobs. Examples are a Redis that keeps nothing on disk, a closed gossip port, and a certificate
// that is about to expire.
//
// The doctor reads the same settings as a node, connects to Redis, and then runs the other checks concurrently,
// each with a time limit. A check returns findings: lines that say "ok", "warning" or "error", with advice.
// Functions named check... gather the facts, and functions named judge... turn facts into findings.
package doctor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/rs/zerolog"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/cli"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/config"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/nodecmd"
	"github.com/kelpiehq/kelpie/internal/ops/overview"
	"github.com/kelpiehq/kelpie/internal/redis/rediscluster"
	"github.com/kelpiehq/kelpie/internal/redis/sentinel"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/nodestore"
	"github.com/kelpiehq/kelpie/queue"
)

type status string

const (
	statusOK      status = "ok"
	statusWarning status = "warning" // everything works, but not well, or not for long
	statusError   status = "error"   // nodes cannot start here, or jobs can be lost
)

// finding is one line of the output, and its JSON.
type finding struct {
	Check  string `json:"check"`
	Status status `json:"status"`
	Found  string `json:"found"`
	Advice string `json:"advice"` // "" if all is well

	code int // the exit code of the command, if Status is statusError
}

func fine(format string, args ...any) finding {
	return finding{Status: statusOK, Found: fmt.Sprintf(format, args...)}
}

func warn(advice, format string, args ...any) finding {
	return finding{Status: statusWarning, Found: fmt.Sprintf(format, args...), Advice: advice}
}

func bad(code int, advice, format string, args ...any) finding {
	return finding{Status: statusError, Found: fmt.Sprintf(format, args...), Advice: advice, code: code}
}

// errorFinding converts an error to a finding, keeping its exit code and hint.
func errorFinding(err error) finding {
	return bad(cli.CodeOf(err), cli.HintOf(err), "%s", cli.OneLine(err.Error()))
}

// doctor examines a machine with the settings of its node.
type doctor struct {
	nodecmd.Flags
	unit string // the name of the node's systemd unit
	root string // a prefix for the paths of "kelpie machines"; only tests set it

	client   *queue.Client // nil if Redis cannot be used
	server   store.Server
	info     map[string]string // the fields of Redis's INFO; nil if Redis refuses that command
	nodes    []nodestore.NodeInfo
	nodesErr error // the error from reading nodes

	overviewOnce sync.Once // two checks share one snapshot
	overview     *overview.Snapshot

	systemd map[string]string // the properties of the unit; nil if there is no such unit
}

// doctorCheck is a named check. It returns no findings if it does not apply.
type doctorCheck struct {
	name string
	look checkFunc
}

type checkFunc func(context.Context) []finding

// checks returns the checks in the order of the output.
func (d *doctor) checks() []doctorCheck {
	local := []doctorCheck{
		{"gossip address", d.checkGossipAddress},
		{"state directory", d.checkStateDir},
		{"unit", func(context.Context) []finding { return judgeUnit(d.unit, d.systemd) }},
		{"open files", d.checkFiles},
		{"http", d.checkHTTP},
		{"api", d.checkAPI},
		{"certificate", d.checkCertificate},
		{"certificate", d.checkRedisCertificate},
		{"time", checkNTP},
		{"webhooks", func(context.Context) []finding { return judgeProxies(d.environ()) }},
	}
	reserve := []doctorCheck{{"reserve", d.checkReserve}}
	if d.client == nil {
		return append(reserve, local...)
	}
	servers := []doctorCheck{
		{"persistence", d.needsInfo(func(context.Context) []finding { return judgePersistence(d.server, d.info) })},
		{"memory", d.needsInfo(d.checkMemory)},
		{"replication", d.needsInfo(d.checkReplication)},
		{"connections", func(context.Context) []finding { return judgeConnections(d.info, neededConnections(d.nodes, false)) }},
		{"latency", d.checkTimes},
	}
	if _, ok := d.RDB.(*rediscluster.Client); ok {
		servers = []doctorCheck{{"masters", d.checkMasters}}
	}
	return slices.Concat([]doctorCheck{
		{"rights", d.checkRights},
		{"data format", d.checkData},
		{"keys", d.checkKeys},
	}, servers, reserve, []doctorCheck{
		{"redis host", d.needsInfo(d.checkRedisHost)},
		{"nodes", d.checkNodes},
		{"queues", d.checkQueues},
		{"schedules", d.checkSchedules},
		{"needs you", d.checkProblems},
		{"notifications", d.checkNotify},
		{"gossip", d.checkPeers},
	}, local)
}

const doctorHelp = `Look for problems of a deployment, from this machine: the settings of its node, Redis (version,
persistence, memory, replication, latency, clock, rights), gossip by TCP and UDP to each node,
tokens and certificate of the HTTP API, the problems of "kelpie top", the table, rights and rows
of each outbox, and the machine itself.
Each line says ok, warning or error, what was found and, if necessary, what to do. On a Redis
Cluster it checks each master, and says which queues share one and which one is hot. Behind
Sentinels it logs in to each server, and says whether a replica could replace the master.

Give it the settings of the node: its configuration file, flags or variables. It changes
nothing, except that it writes the format of the data to an empty Redis.

Exit code 0 if there is no error, with or without warnings; else the code of the first error,
as "kelpie help" lists them. The JSON is an array of {check, status (ok, warning, error),
found, advice ("" if there is nothing to do)}.`

// NewDoctor returns "kelpie doctor".
func NewDoctor() *cobra.Command {
	d := &doctor{}
	var asJSON bool
	cmd := &cobra.Command{
		Use:   "doctor",
		Short: "Find problems of a deployment on this machine",
		Long:  doctorHelp,
		Example: `  kelpie doctor
  kelpie doctor --redis redis://10.0.0.5 --gossip eth1:7946
  kelpie doctor --json | jq -r '.[] | select(.status != "ok") | .found'`,
		Args: cli.ExactArgs(0, ""),
		RunE: cli.Run(func(cmd *cobra.Command, _ []string) error {
			found := d.examine(sentinel.Unconfirmed(cmd.Context()), cmd.Flags())
			if err := context.Cause(cmd.Context()); err != nil {
				return err
			}
			return showFindings(cli.NewOutput(cmd, asJSON), found, cli.IsTerminal(cmd.OutOrStdout()) && os.Getenv("NO_COLOR") == "")
		}),
	}
	d.Connection.AddFlags(cmd)
	d.AddWorkFlags(cmd)
	d.AddHTTPFlags(cmd)
	d.AddClusterFlags(cmd)
	d.AddGossipFlags(cmd)
	cmd.Flags().StringVar(&d.unit, "unit", "kelpie", "`NAME` of the systemd unit that runs the node")
	cli.JSONFlag(cmd, &asJSON, "a JSON array")
	return cmd
}

// examine checks the settings and connects to Redis, because the other checks depend on both. It then runs the
// other checks concurrently, and returns all findings in the order of the output.
func (d *doctor) examine(ctx context.Context, flags *pflag.FlagSet) []finding {
	all := of("settings", d.checkSettings(flags)...)
	reached, done := d.connectRedis(ctx)
	defer done()
	all = append(all, of("redis", reached)...)
	d.systemd = d.askSystemd(ctx)

	checks := append(d.checks(), d.outboxChecks()...)
	found := make([][]finding, len(checks))
	var running sync.WaitGroup
	for i, c := range checks {
		running.Go(func() { found[i] = c.run(ctx) })
	}
	running.Wait()
	return append(all, slices.Concat(found...)...)
}

// A check's context ends after checkTimeout, and the check then has checkGrace to return. A check that still hangs,
// for example in the kernel on a dead network drive, is abandoned and reported as a warning.
const (
	checkTimeout = 5 * time.Second
	checkGrace   = time.Second
)

func (c doctorCheck) run(ctx context.Context) []finding {
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	done := make(chan []finding, 1)
	go func() { done <- c.look(ctx) }()
	select {
	case found := <-done:
		return of(c.name, found...)
	case <-time.After(checkTimeout + checkGrace):
		return of(c.name, warn("the check hangs; try it by hand", "no result after %v", checkTimeout))
	}
}

// The function "of" sets the name of the check on each finding that has no name yet.
func of(check string, found ...finding) []finding {
	for i := range found {
		found[i].Check = cmp.Or(found[i].Check, check)
	}
	return found
}

// showFindings prints the findings. If any of them is an error, it returns an error with the exit code of the first
// such finding.
func showFindings(out *cli.Output, found []finding, colour bool) error {
	failed, code := 0, cli.ExitOK
	list := out.Listing()
	for _, f := range found {
		if f.Status == statusError {
			failed++
			code = cmp.Or(code, f.code)
		}
		if out.JSON {
			_ = list.Add(f) // End returns the error
			continue
		}
		_ = out.Print(f.text(colour))
	}
	if err := list.End(nil, ""); err != nil || code == cli.ExitOK {
		return err
	}
	return cli.WithCode(code, fmt.Errorf("%d of %d checks found an error", failed, len(found)))
}

var statusColours = map[status]string{statusOK: "\x1b[32m", statusWarning: "\x1b[33m", statusError: "\x1b[31m"}

// text formats the finding as one line, followed by a second line if there is advice.
func (f finding) text(colour bool) string {
	word := fmt.Sprintf("%-7s", f.Status)
	if colour {
		word = statusColours[f.Status] + word + "\x1b[0m"
	}
	line := fmt.Sprintf("%s  %-16s %s\n", word, f.Check, cli.OneLine(f.Found))
	if f.Advice != "" {
		line += strings.Repeat(" ", 26) + "> " + cli.OneLine(f.Advice) + "\n"
	}
	return line
}

// checkSettings builds a node from the settings, as "kelpie node" does, and reports the faults of these settings.
// The other checks run even if there are faults.
func (d *doctor) checkSettings(flags *pflag.FlagSet) (all []finding) {
	p, err := d.Build(flags, zerolog.Nop())
	p.Close()
	for _, warning := range p.Warnings {
		all = append(all, warn("", "%s", warning))
	}
	var faults config.Faults
	switch {
	case errors.As(err, &faults):
		for _, f := range faults {
			all = append(all, bad(cli.ExitConfig, cli.HintOf(err), "%s", f))
		}
	case err != nil:
		all = append(all, errorFinding(err))
	case d.UnreadableConfig != "":
		all = append(all, warn("sudo kelpie doctor", "this user may not read %s, so the settings of the node are not known", d.UnreadableConfig))
	case p.File != nil:
		all = append(all, fine("a node would start with %s", p.File.Path))
	default:
		all = append(all, fine("a node would start with them"))
	}
	return all
}
