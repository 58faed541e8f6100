package soak

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/chaos/history"
	"github.com/kelpiehq/kelpie/chaos/internal/evidence"
	"github.com/kelpiehq/kelpie/chaos/process"
	"github.com/kelpiehq/kelpie/internal/rules/cronqueue"
	"github.com/kelpiehq/kelpie/queue"
)

// A soak also runs the agent ("kelpie cron") with a crontab of three entries, called "lines" here, that fire each
// minute. Each tick must start its command once, although the nodes that the agent calls are killed meanwhile. The
// commands record their own starts in a file. At the end these starts are joined with the state of each tick's job,
// for the judge.

const agentHost = "soak"

// Each entry first records the name of its schedule, its tick and the time. The long entry then prints for 20 s, so
// that faults hit it while it runs.
const crontab = `MAILTO=""
# kelpie: name=short
* * * * * echo short.soak $KELPIE_JOB_DUE_AT $(date +\%s) >>"$STARTS"
# kelpie: name=long
* * * * * echo long.soak $KELPIE_JOB_DUE_AT $(date +\%s) >>"$STARTS"; for i in 1 2 3 4 5; do sleep 4; echo step $i; done
# kelpie: name=shared on=any
* * * * * echo shared $KELPIE_JOB_DUE_AT $(date +\%s) >>"$STARTS"
`

var lineSchedules = []string{"short.soak", "long.soak", "shared"}

const (
	startsFile     = "starts-of-lines.txt"
	linesLookEvery = 2 * time.Second
)

// lines follows the ticks of the crontab.
type lines struct {
	*Soak
	states map[lineTick]queue.State // contains each tick that is due, even if it has no job
	next   time.Time                // the first tick that states lacks; zero until the agent has set the schedules
}

type lineTick struct {
	schedule string
	unix     int64
}

// runLines runs "kelpie cron" until the context "starting" has ended, and the jobs of the last ticks have ended
// too. It records what became of each tick.
func (s *Soak) runLines(ctx, starting context.Context) error {
	folder, err := os.MkdirTemp("", "kelpie-soak-") // the agent refuses a folder that others can change
	if err != nil {
		return err
	}
	defer os.RemoveAll(folder)
	agent, err := s.startAgent(filepath.Join(folder, "crontab"))
	if err != nil {
		return err
	}
	defer agent.Kill()
	l := &lines{Soak: s, states: map[lineTick]queue.State{}}
	for end := time.Now().Add(lastJobsEnd); time.Now().Before(end); {
		if err := history.Sleep(ctx, linesLookEvery); err != nil {
			return err
		}
		if agent.HasEnded() {
			return fmt.Errorf("the agent ended by itself: %s", agent.LogTail(3))
		}
		if starting.Err() == nil {
			end = time.Now().Add(lastJobsEnd)
		}
		if starting.Err() == nil || len(l.states) == 0 {
			l.addDueTicks()
		}
		l.look(ctx)
		if starting.Err() != nil && l.haveEnded() {
			break
		}
	}
	agent.Kill()
	return errors.Join(l.write(), l.cleanUp(ctx))
}

// startAgent starts the agent. It gives the agent only the nodes that faults hit, because an agent stays with one
// node until that node fails, and would otherwise settle on the safe node.
func (s *Soak) startAgent(path string) (*process.Child, error) {
	var urls []string
	for _, node := range s.Nodes {
		if node != s.API || len(s.Nodes) == 1 {
			urls = append(urls, node.URL)
		}
	}
	if err := os.WriteFile(path, []byte(crontab), 0o600); err != nil {
		return nil, err
	}
	return s.Group.Start(process.Command{
		Name: "agent", Program: s.Kelpie, Args: []string{"cron", "--name", agentHost, path},
		Env: []string{"KELPIE_API=" + strings.Join(urls, ","), "KELPIE_TOKEN=" + s.API.Token, "TZ=UTC", "STARTS=" + filepath.Join(s.dir, startsFile)},
	})
}

func (l *lines) addDueTicks() {
	for ; !l.next.IsZero() && l.next.Before(time.Now()); l.next = l.next.Add(time.Minute) {
		for _, name := range lineSchedules {
			l.states[lineTick{name, l.next.Unix()}] = ""
		}
	}
}

// look reads the states of the latest runs of each schedule. If Redis is away, it leaves them to the next call.
func (l *lines) look(ctx context.Context) {
	for _, name := range lineSchedules {
		info, err := l.Space.Schedule(ctx, name)
		if err != nil {
			return
		}
		for _, run := range info.Runs {
			tick := lineTick{name, run.Tick.Unix()}
			if _, isDue := l.states[tick]; isDue {
				l.states[tick] = run.State
			}
		}
	}
	if l.next.IsZero() {
		l.next = time.Now().Truncate(time.Minute).Add(time.Minute)
	}
}

func (l *lines) haveEnded() bool {
	isOpen := func(s queue.State) bool { return s != queue.Completed && s != queue.Dead && s != queue.Cancelled }
	return len(l.states) > 0 && !slices.ContainsFunc(slices.Collect(maps.Values(l.states)), isOpen)
}

// write records each tick for the judge, with the state of its job and the starts that its command has noted.
func (l *lines) write() error {
	offset := history.Now() - time.Now().UnixMicro()
	at := func(unix int64) int64 { return time.Unix(unix, 0).UnixMicro() + offset }
	text, _ := os.ReadFile(filepath.Join(l.dir, startsFile)) // without it, no tick has a start
	starts := map[lineTick][]int64{}
	for record := range strings.Lines(string(text)) {
		var name, due string
		var started int64
		_, errFields := fmt.Sscan(record, &name, &due, &started)
		tick, err := time.Parse(time.RFC3339, due)
		if err := errors.Join(errFields, err); err != nil {
			return fmt.Errorf("%s: %q: %w", startsFile, record, err)
		}
		key := lineTick{name, tick.Unix()}
		starts[key] = append(starts[key], at(started))
	}
	file, err := history.Append(filepath.Join(l.dir, evidence.LinesFile))
	if err != nil {
		return err
	}
	for tick, state := range l.states {
		err = errors.Join(err, file.Write(evidence.LineTick{T: at(tick.unix), Line: tick.schedule, State: string(state), Starts: starts[tick]}))
	}
	return errors.Join(err, file.Close())
}

// cleanUp removes the schedules, and the jobs of their last ticks. It waits while Redis is away.
func (l *lines) cleanUp(ctx context.Context) (err error) {
	ctx, cancel := context.WithTimeout(ctx, lastJobsEnd)
	defer cancel()
	for _, name := range lineSchedules {
		err = errors.Join(err, l.API.call(ctx, "DELETE /v1/schedules/"+name, "", nil))
	}
	for _, name := range []string{cronqueue.Of(agentHost), cronqueue.Shared} {
		for ctx.Err() == nil && l.empty(ctx, name) != nil {
			_ = history.Sleep(ctx, time.Second)
		}
	}
	return errors.Join(err, ctx.Err())
}

func (l *lines) empty(ctx context.Context, name string) error {
	for _, err := range l.Space.RemoveAll(ctx, name, queue.Unfinished, queue.Filter{}, true) {
		if err != nil && !errors.Is(err, queue.ErrNoQueue) {
			return err
		}
	}
	return nil
}
