// Package process runs child processes that end with the program that started them. Tests and chaos runs start many
// servers and nodes, and must not leave them running, even if the test itself is killed.
//
// A Group owns its processes, the folder of their logs, and commands that clean up at the end, for example by
// removing a mount or a network namespace. Close ends all of that. If the program dies first, even by kill -9, a
// watchdog cleans up instead. The watchdog is a shell that is told through a pipe what exists, and acts when that
// pipe closes. Close uses the watchdog too, so there is only one way to clean up.
//
//	program                     watchdog              child
//	start the child ───────────────────────────────▶ waits for a line
//	"in PID" ─────────────────▶ notes the group
//	release ───────────────────────────────────────▶ becomes the command
//	        ◀────────────────────────────── its end ─┘
//	"out PID" ────────────────▶ forgets the group
//
// A child runs its command only after the watchdog knows of it. If the program dies before that, the child reads
// the end of its pipe and exits. A child never holds the watchdog's pipe open, so a paused child cannot delay the
// clean-up.
//
// Each child leads a process group, which is killed as a whole.
//
// There are two limits. A process that leaves its process group is found only if OwnDescendants was called. And if
// the watchdog is killed too, nothing cleans up.
package process

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
)

// Options configures a Group. The zero value suits tests.
type Options struct {
	// Name is the prefix of the names of the watchdog and of the temporary folder. The default is
	// "kelpie-processes".
	Name string
	// Dir is the folder of the logs. It is created if it is missing, and Close keeps it. The default is a temporary
	// folder, which Close removes.
	Dir string
}

// Group owns processes, their logs, and commands that clean up. Its methods are safe
// for concurrent use.
type Group struct {
	dir      string
	watchdog *exec.Cmd
	output   bytes.Buffer // of the watchdog; read after it has ended

	mu       sync.Mutex
	pipe     *os.File // to the watchdog; nil once the group is closed
	children []*Child
	cleanups int // added so far
}

var errClosed = errors.New("the process group is closed")

// watchScript is the watchdog. It keeps track of process groups and cleanups until its pipe closes. Then it kills
// the remaining process groups, runs the cleanups in reverse order, and removes the folder $1 if there is one. It
// tries that removal up to three times, because a dying process may still write there.
const watchScript = `trap '' HUP INT QUIT TERM PIPE
pids= cleanups= failed=0
without() {
	rest=
	for x in $2; do [ "$x" = "$1" ] || rest="$rest $x"; done
}
while read -r verb key words; do
	case $verb in
	in) pids="$pids $key" ;;
	out) without "$key" "$pids"; pids=$rest ;;
	cleanup) eval "cleanup_$key=\$words"; cleanups="$key $cleanups" ;;
	done) without "$key" "$cleanups"; cleanups=$rest ;;
	esac
done
PATH=$PATH:/usr/sbin:/usr/bin:/sbin:/bin
for p in $pids; do kill -9 "-$p"; done
for n in $cleanups; do
	eval "words=\$cleanup_$n"
	eval "$words" </dev/null || { sleep 1; eval "$words" </dev/null; } || failed=1
done
for try in 1 2 3; do
	[ -n "$1" ] && [ -d "$1" ] || break
	rm -rf -- "$1" || sleep 1
done
exit $failed`

// Open makes the folder and starts the watchdog. The caller must call Close.
func Open(o Options) (_ *Group, err error) {
	o.Name = cmp.Or(o.Name, "kelpie-processes")
	g := &Group{}
	remove := ""
	if o.Dir == "" {
		if g.dir, err = os.MkdirTemp("", o.Name+"-"); err != nil {
			return nil, fmt.Errorf("temporary folder: %w", err)
		}
		remove = g.dir
	} else if g.dir, err = filepath.Abs(o.Dir); err != nil {
		return nil, err
	} else if err := os.MkdirAll(g.dir, 0o755); err != nil {
		return nil, err
	}
	if err := g.watch(o.Name+"-watchdog", remove); err != nil {
		return nil, errors.Join(fmt.Errorf("watchdog: %w", err), os.RemoveAll(remove)) // "" removes nothing
	}
	return g, nil
}

// watch starts the watchdog.
func (g *Group) watch(name, remove string) error {
	r, w, err := os.Pipe()
	if err != nil {
		return err
	}
	defer r.Close()
	g.watchdog = exec.Command("/bin/sh", "-c", watchScript, name, remove)
	g.watchdog.Stdin, g.watchdog.Stderr = r, &g.output
	g.watchdog.Dir = "/"
	g.watchdog.SysProcAttr = &syscall.SysProcAttr{Setsid: true} // so that the terminal's signals do not reach it
	if err := g.watchdog.Start(); err != nil {
		return errors.Join(err, w.Close())
	}
	g.pipe = w
	return nil
}

// Dir is the folder of the logs.
func (g *Group) Dir() string { return g.dir }

// send sends the watchdog a line. The caller holds the lock.
func (g *Group) send(format string, a ...any) error {
	if g.pipe == nil {
		return errClosed
	}
	if _, err := fmt.Fprintf(g.pipe, format+"\n", a...); err != nil {
		return fmt.Errorf("the watchdog is gone: %w", err)
	}
	return nil
}

// AddCleanup adds a command that runs when the group closes, or when this program dies first. Cleanups run after
// all processes have been killed, and the latest runs first. A command that fails is repeated once, so it must
// succeed if nothing is left to do. The returned function runs the command at once, and removes it from the list if
// it succeeds.
func (g *Group) AddCleanup(program string, args ...string) (run func() error, err error) {
	words := make([]string, 0, 1+len(args))
	for _, w := range append([]string{program}, args...) {
		if strings.ContainsAny(w, "\n\x00") {
			return nil, fmt.Errorf("cleanup %q: must not contain a line break", w)
		}
		words = append(words, "'"+strings.ReplaceAll(w, "'", `'\''`)+"'")
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.cleanups++
	n := g.cleanups
	if err := g.send("cleanup %d %s", n, strings.Join(words, " ")); err != nil {
		return nil, err
	}
	return func() error {
		if out, err := exec.Command(program, args...).CombinedOutput(); err != nil {
			return fmt.Errorf("%s: %w: %s", strings.Join(append([]string{program}, args...), " "), err, bytes.TrimSpace(out))
		}
		g.mu.Lock()
		defer g.mu.Unlock()
		return g.send("done %d", n)
	}, nil
}

// LogTails returns the end of every log, for a run that failed.
func (g *Group) LogTails() string {
	g.mu.Lock()
	children := slices.Clone(g.children)
	g.mu.Unlock()
	var b strings.Builder
	for _, c := range children {
		fmt.Fprintf(&b, "--- %s, last lines of its log\n%s\n", c.name, c.LogTail(12))
	}
	return b.String()
}

// Close kills all processes, waits for them, runs the cleanups and removes a
// temporary folder. A second call does nothing.
func (g *Group) Close() error {
	g.mu.Lock()
	pipe, children := g.pipe, g.children
	g.pipe = nil // nothing starts any more
	g.mu.Unlock()
	if pipe == nil {
		return nil
	}
	for _, c := range children {
		c.signal(syscall.SIGKILL) // all at once
	}
	for _, c := range children {
		<-c.ended
	}
	err := pipe.Close()
	if ended := g.watchdog.Wait(); ended != nil {
		err = errors.Join(err, fmt.Errorf("the watchdog could not clean up: %w: %s", ended, strings.TrimSpace(g.output.String())))
	}
	return err
}
