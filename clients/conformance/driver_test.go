package conformance

import (
	"bufio"
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/kelpiehq/kelpie/chaos/process"
)

type object = map[string]any

// secret is in payloads. No log may have it.
const secret = "4111-1111-secret"

// line is a line of a driver: an event of a worker, or an answer of a client.
type line struct {
	Event, ID, Traceparent string
	Fence                  int64
	Attempt, PID, Program  int
	LeftMs                 int `json:"left_ms"`

	IDs                         []string
	Result                      json.RawMessage
	Error, Message, Detail, Key string
	Status                      int
	Outcomes                    []struct{ ID, Error, Class, Key string }

	at   time.Time
	text string
}

func (l line) String() string { return l.text }

// driver is a running driver.py or driver.mjs.
type driver struct {
	site   *site
	cmd    *exec.Cmd
	group  *process.Child // leads the process group, which ends with the test
	stdin  io.Writer
	log    string
	exited chan struct{} // the process has ended
	closed chan struct{} // its children have ended too, and lines is complete
	asked  int

	mu    sync.Mutex
	lines []line
}

// client starts a client. The settings "api" and "token" replace those of the site.
func (s *site) client(settings object) *driver {
	return s.startDriver("client", object{"request_ms": 60_000, "retry_ms": 60_000}, settings)
}

// worker starts a worker with one slot. A setting that is nil has the default of the package.
func (s *site) worker(settings object) *driver {
	return s.startDriver("worker", object{
		"request_ms": 300_000, "concurrency": 1, "processes": 1,
		"lease_ms": 300_000, "heartbeat_ms": 100, "grace_ms": 300_000, "stuck_ms": 300_000,
	}, settings)
}

// shortStuck is a short time for stuck_ms. A Node worker also exits if its event loop is silent for
// that long, which a busy machine must not cause.
func (s *site) shortStuck() time.Duration {
	if s.language.isNode() {
		return 2 * time.Second
	}
	return 300 * time.Millisecond
}

// defaultWorker starts a worker with the times of the package.
func (s *site) defaultWorker(concurrency int) *driver {
	return s.startDriver("worker", object{"concurrency": concurrency, "processes": 1}, nil)
}

func (s *site) startDriver(mode string, settings, changes object) *driver {
	s.Helper()
	maps.Copy(settings, object{"style": s.language.name, "queue": s.queue, "api": strings.Join(s.proxy.urls, ","), "token": s.cluster.token})
	maps.Copy(settings, changes)
	api, token := fmt.Sprint(settings["api"]), fmt.Sprint(settings["token"])
	maps.DeleteFunc(settings, func(name string, v any) bool { return v == nil || name == "api" || name == "token" })

	dir, err := os.MkdirTemp(s.group.Dir(), mode+"-")
	s.check(err)
	d := &driver{site: s, log: filepath.Join(dir, "log"), exited: make(chan struct{}), closed: make(chan struct{})}
	d.cmd = exec.Command(s.install(dir), s.language.file, mode)
	d.cmd.Dir = dir
	d.cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "KELPIE_API=" + api, "KELPIE_TOKEN=" + token, "DRIVER_SETTINGS=" + encode(settings)}
	if size := settings["heap_mb"]; size != nil {
		d.cmd.Env = append(d.cmd.Env, fmt.Sprint("NODE_OPTIONS=--max-old-space-size=", size))
	}
	if ca := settings["ca_variable"]; ca != nil {
		d.cmd.Env = append(d.cmd.Env, fmt.Sprint("KELPIE_CA=", ca))
	}
	d.start()
	s.Cleanup(func() {
		d.kill()
		log := d.logText()
		if strings.Contains(log, token) || strings.Contains(log, secret) {
			s.Error("the log has a token or a payload")
		}
		if s.Failed() {
			lines := d.output()
			s.Logf("%s %s %d, the last lines:\n%.300v\nits log:\n%s", s.language.name, mode, d.cmd.Process.Pid,
				lines[max(0, len(lines)-12):], log[max(0, len(log)-2000):])
		}
	})
	return d
}

// install puts the driver into a directory, and returns its interpreter.
func (s *site) install(dir string) string {
	source, err := driverSource(s.language)
	s.check(err)
	s.check(os.WriteFile(filepath.Join(dir, s.language.file), source, 0o600))
	place, err := filepath.Abs(os.Getenv(s.language.variable))
	s.check(err)
	if s.language.isPython() {
		return place
	}
	s.check(os.Symlink(filepath.Join(place, "node_modules"), filepath.Join(dir, "node_modules")))
	return "node"
}

// start runs the driver in the process group of another process. If it led the group itself, its
// end would kill its children, and no test could see whether they end by themselves.
func (d *driver) start() {
	s := d.site
	var err error
	d.group, err = s.group.Start(process.Command{Name: filepath.Base(d.cmd.Dir), Program: "sleep", Args: []string{"86400"}})
	s.check(err)
	log, err := os.Create(d.log)
	s.check(err)
	defer log.Close()
	r, w, err := os.Pipe()
	s.check(err)
	defer w.Close()
	d.stdin, err = d.cmd.StdinPipe()
	s.check(err)
	d.cmd.Stdout, d.cmd.Stderr = w, log
	d.cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pgid: d.group.PID()}
	s.check(d.cmd.Start())
	go func() {
		defer close(d.exited)
		_ = d.cmd.Wait() // exitCode tells
	}()
	go func() {
		defer close(d.closed)
		defer r.Close()
		d.read(r)
	}()
}

// kill ends the driver. Children and programs with a process group of their own must then end by
// themselves. They all hold the driver's stdout.
func (d *driver) kill() {
	d.group.Kill()
	<-d.exited
	select {
	case <-d.closed:
		return
	case <-time.After(patience):
	}
	d.site.Error("a process has outlived its driver")
	for _, pid := range d.processes() {
		_ = syscall.Kill(pid, syscall.SIGKILL) // it may have ended
	}
}

// processes returns the driver and all that it has started: they work in its directory. Only Linux shows that.
func (d *driver) processes() (pids []int) {
	all, _ := os.ReadDir("/proc")
	for _, entry := range all {
		dir, _ := os.Readlink(filepath.Join("/proc", entry.Name(), "cwd"))
		if pid, err := strconv.Atoi(entry.Name()); err == nil && dir == d.cmd.Dir {
			pids = append(pids, pid)
		}
	}
	return pids
}

// isAlive reports whether a process runs. One that only waits for its parent to reap it does not.
func isAlive(pid int) bool {
	stat, _ := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid)) // only Linux has it
	return syscall.Kill(pid, 0) == nil && !strings.Contains(string(stat), ") Z ")
}

func (s *site) awaitEnd(what string, pid int) {
	s.Helper()
	s.eventually("the end of "+what, func() bool { return !isAlive(pid) })
}

func (d *driver) read(r io.Reader) {
	lines := bufio.NewScanner(r)
	for lines.Buffer(nil, 4<<20); lines.Scan(); {
		l := line{at: time.Now(), text: lines.Text()}
		if err := json.Unmarshal(lines.Bytes(), &l); err != nil {
			d.site.Errorf("the driver wrote %.200q: %v", l.text, err)
		}
		d.mu.Lock()
		d.lines = append(d.lines, l)
		d.mu.Unlock()
	}
}

func (d *driver) logText() string {
	text, err := os.ReadFile(d.log)
	d.site.check(err)
	return string(text)
}

// output returns the lines so far.
func (d *driver) output() []line {
	d.mu.Lock()
	defer d.mu.Unlock()
	return slices.Clip(d.lines)
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// awaitOutput is eventually, but fails at once if the driver has ended.
func (d *driver) awaitOutput(what string, yes func() bool) {
	d.site.Helper()
	d.site.eventually(what, func() bool {
		closed := isClosed(d.closed)
		ok := yes()
		if !ok && closed {
			d.site.Fatalf("the driver has ended before %s", what)
		}
		return ok
	})
}

func (d *driver) signal(s syscall.Signal) { d.site.check(d.cmd.Process.Signal(s)) }

// exitCode waits for the end of the driver and of its children. After a signal the code is -1.
func (d *driver) exitCode() int {
	d.site.Helper()
	d.site.eventually("the end of the driver", func() bool { return isClosed(d.exited) })
	d.site.eventually("the end of its children", func() bool { return isClosed(d.closed) })
	return d.cmd.ProcessState.ExitCode()
}

func (d *driver) wantExit(code int) {
	d.site.Helper()
	if got := d.exitCode(); got != code {
		d.site.Errorf("the exit code is %d, want %d", got, code)
	}
}

// send sends a client a command. answer waits for its answer.
func (d *driver) send(op string, command object) {
	command["op"] = op
	_, err := fmt.Fprintln(d.stdin, encode(command))
	d.site.check(err)
}

func (d *driver) answer() line {
	d.site.Helper()
	d.awaitOutput("an answer", func() bool { return len(d.output()) > d.asked })
	d.asked++
	return d.output()[d.asked-1]
}

func (d *driver) try(op string, command object) line {
	d.site.Helper()
	d.send(op, command)
	return d.answer()
}

// do runs a command that must succeed.
func (d *driver) do(op string, command object) line {
	d.site.Helper()
	a := d.try(op, command)
	if a.Error != "" {
		d.site.Fatalf("%s: %s", op, a)
	}
	return a
}

// wantError runs a command that must fail with an error of a class. "" stands for any class.
func (d *driver) wantError(class, op string, command object) line {
	d.site.Helper()
	a := d.try(op, command)
	if a.Error == "" || a.Error != cmp.Or(class, a.Error) {
		d.site.Fatalf("%s: %s, want the error %q", op, a, class)
	}
	return a
}

func (d *driver) enqueue(job object) string {
	d.site.Helper()
	return d.do("enqueue", object{"job": job}).ID
}

// events returns the events of a worker with this name for a job.
func (d *driver) events(name, id string) (some []line) {
	for _, l := range d.output() {
		if l.Event == name && l.ID == id {
			some = append(some, l)
		}
	}
	return some
}

// await returns the first event with this name for a job.
func (d *driver) await(name, id string) line {
	d.site.Helper()
	d.awaitOutput(fmt.Sprintf("the %s of job %s", name, id), func() bool { return len(d.events(name, id)) > 0 })
	return d.events(name, id)[0]
}

// wantEvents checks the names of all events of a job so far, such as "start stop end".
func (d *driver) wantEvents(id, want string) {
	d.site.Helper()
	var names []string
	d.awaitOutput(fmt.Sprintf("the events %q of job %s", want, id), func() bool {
		names = nil
		for _, l := range d.output() {
			if l.ID == id {
				names = append(names, l.Event)
			}
		}
		return len(names) >= len(strings.Fields(want))
	})
	if got := strings.Join(names, " "); got != want {
		d.site.Errorf("job %s has the events %q, want %q", id, got, want)
	}
}
