package main

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/rogpeppe/go-internal/testscript"

	"github.com/kelpiehq/kelpie/chaos/redisserver"
	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/config"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/databases"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/internal/testkit/patient"
)

// TestScripts runs testdata/*.txtar. Each script has its own namespace in one Redis
// (KELPIE_REDIS, KELPIE_PREFIX), and on Linux its own loopback address (OWN_HOST). It has these
// commands besides those of testscript:
//
//	exits CODE COMMAND ARGS...  run it and compare its exit code
//	server NAME [CONFIG...]     start a Redis of this script's own: $NAME is its
//	                            URL, $NAME_ADDR its host:port
//	cluster                     use a Redis Cluster; only in rediscluster.txtar
//	cluster kill QUEUE          kill the master of a queue
//	pause NAME                  stop a server of this script in its tracks
//	redis [URL] COMMAND...      ask a Redis; the answer is stdout
//	repeat N FILE TEXT          write TEXT N times, %d in it is the number
//	eventually COMMAND ARGS...  until the last line of its stdout is the word true
//	users NAME                  give a server of this script the users of deploy/users.acl
//	sqlite DATABASE FILE        run the SQL in a file
//	examples PAGE               write the code blocks of a page in docs into files
func TestScripts(t *testing.T) {
	files, err := filepath.Glob("testdata/*.txtar")
	if err != nil || len(files) == 0 {
		t.Fatalf("no scripts: %v", err)
	}
	shared := redistest.Dedicated(t)
	for _, file := range files {
		t.Run(strings.TrimSuffix(filepath.Base(file), ".txtar"), func(t *testing.T) {
			t.Parallel()
			w := &world{t: t, shared: shared, own: map[string]*redistest.Server{}}
			if filepath.Base(file) == "rediscluster.txtar" {
				testkit.Slow(t)
				w.masters = redistest.Cluster(t, redisserver.ClusterOptions{})
			}
			testscript.Run(t, w.params(file))
		})
	}
}

func (w *world) params(file string) testscript.Params {
	return testscript.Params{
		Files: []string{file}, Setup: w.setup, RequireExplicitExec: true, RequireUniqueNames: true,
		Condition: condition,
		Cmds: map[string]func(*testscript.TestScript, bool, []string){
			"exits": w.exits, "server": w.server, "pause": w.pause, "redis": w.redis, "repeat": w.repeat, "eventually": w.eventually,
			"users": w.users, "cluster": w.cluster, "examples": w.examples, "sqlite": w.sqlite,
		},
	}
}

// condition adds [quick], for plain "make test". "[quick] skip" is testkit.Gate in a script.
func condition(name string) (bool, error) {
	if name != "quick" {
		return false, fmt.Errorf("unknown condition %q", name)
	}
	return testkit.OnlyQuick(), nil
}

// world is the environment of one script.
type world struct {
	t       *testing.T
	shared  *redistest.Server
	own     map[string]*redistest.Server
	masters *redisserver.Cluster
}

func (w *world) setup(e *testscript.Env) error {
	e.Setenv("KELPIE_REDIS", w.shared.URL())
	e.Setenv("KELPIE_PREFIX", redistest.Prefix(w.t))
	e.Setenv("KELPIE_CONFIG", config.Off)
	e.Setenv("REDIS_ADDR", w.shared.Addr())
	e.Vars = append(e.Vars, patient.Env())
	pid := os.Getpid()
	e.Setenv("OWN_HOST", fmt.Sprintf("127.%d.%d.%d", 1+pid>>16&0x7f, pid>>8&0xff, pid&0xff))
	if dir := os.Getenv("GOCOVERDIR"); dir != "" {
		e.Setenv("GOCOVERDIR", dir)
	}
	deploy, err := filepath.Abs("../../deploy") // whose scripts are run as they are
	e.Setenv("DEPLOY", deploy)
	return err
}

func (w *world) exits(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) < 2 {
		ts.Fatalf("usage: exits CODE COMMAND ARGS...")
	}
	want, err := strconv.Atoi(args[0])
	ts.Check(err)
	got := 0
	if err := ts.Exec(args[1], args[2:]...); err != nil {
		var exit *exec.ExitError
		if !errors.As(err, &exit) {
			ts.Fatalf("%v", err)
		}
		got = exit.ExitCode()
	}
	if got != want {
		ts.Fatalf("exit code %d, want %d", got, want)
	}
}

func (w *world) server(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args)%2 != 1 {
		ts.Fatalf("usage: server NAME [CONFIG VALUE]...")
	}
	s := redistest.Dedicated(w.t, redistest.WithArgs(args[1:]...))
	w.own[args[0]] = s
	ts.Setenv(args[0], s.URL())
	ts.Setenv(args[0]+"_ADDR", s.Addr())
	host, port, _ := strings.Cut(s.Addr(), ":")
	ts.Setenv(args[0]+"_HOST", host)
	ts.Setenv(args[0]+"_PORT", port)
}

func (w *world) cluster(ts *testscript.TestScript, _ bool, args []string) {
	if len(args) == 0 {
		ts.Setenv("KELPIE_REDIS", w.masters.URL())
		return
	}
	master, err := w.masters.MasterOf(w.t.Context(), args[1])
	ts.Check(err)
	master.Kill()
}

func (w *world) pause(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) != 1 || w.own[args[0]] == nil {
		ts.Fatalf("usage: pause NAME")
	}
	w.own[args[0]].Pause()
}

func (w *world) redis(ts *testscript.TestScript, neg bool, args []string) {
	url := ts.Getenv("KELPIE_REDIS")
	if len(args) > 0 && strings.HasPrefix(args[0], "redis://") {
		url, args = args[0], args[1:]
	}
	o, err := redis.ParseURL(url)
	ts.Check(err)
	rdb := patient.Client(redis.NewClient(o))
	defer rdb.Close()
	command := make([]any, len(args))
	for i, a := range args {
		command[i] = a
	}
	v, err := rdb.Do(w.t.Context(), command...).Result()
	if (err != nil && !errors.Is(err, redis.Nil)) != neg {
		ts.Fatalf("redis %v: %v", args, err)
	}
	fmt.Fprintln(ts.Stdout(), v)
}

func (w *world) sqlite(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) != 2 {
		ts.Fatalf("usage: sqlite DATABASE FILE")
	}
	d, err := databases.Open("sqlite://" + ts.MkAbs(args[0]))
	ts.Check(err)
	defer d.DB.Close()
	_, err = d.DB.ExecContext(w.t.Context(), ts.ReadFile(args[1]))
	ts.Check(err)
}

func (w *world) repeat(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) != 3 {
		ts.Fatalf("usage: repeat N FILE TEXT")
	}
	n, err := strconv.Atoi(args[0])
	ts.Check(err)
	if !strings.Contains(args[2], "%d") {
		ts.Check(os.WriteFile(ts.MkAbs(args[1]), []byte(strings.Repeat(args[2], n)), 0o600))
		return
	}
	var b bytes.Buffer
	for i := range n {
		b.WriteString(strings.ReplaceAll(args[2], "%d", strconv.Itoa(i)) + "\n")
	}
	ts.Check(os.WriteFile(ts.MkAbs(args[1]), b.Bytes(), 0o600))
}

// eventually repeats a command for up to a minute. The pauses grow, since each try starts a process.
func (w *world) eventually(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) == 0 {
		ts.Fatalf("usage: eventually COMMAND ARGS...")
	}
	until := time.NewTimer(time.Minute)
	defer until.Stop()
	for pause := 20 * time.Millisecond; ; pause = min(2*pause, 200*time.Millisecond) {
		err := ts.Exec(args[0], args[1:]...)
		if err == nil && strings.HasSuffix(strings.TrimSpace(ts.ReadFile("stdout")), "true") {
			return
		}
		select {
		case <-until.C:
			ts.Fatalf("not true after a minute: %v", err)
		case <-time.After(pause):
		}
	}
}

var (
	codeBlock = regexp.MustCompile("(?ms)^```([a-z]+)\n(.*?)^```$")
	blockName = regexp.MustCompile(`(?m)\A(?:#!.*\n)?(?:#|//|<\?php //) ([a-z]+\.[a-z]+)$`)
)

// examples writes each code block of a page into a file: under the name in its first
// comment, else as 1.sh, 2.sh and so on.
func (w *world) examples(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) != 1 {
		ts.Fatalf("usage: examples PAGE")
	}
	page, err := os.ReadFile(filepath.Join("../../docs", args[0]))
	ts.Check(err)
	unnamed := map[string]int{}
	for _, block := range codeBlock.FindAllStringSubmatch(string(page), -1) {
		language, code := block[1], block[2]
		name := ""
		if m := blockName.FindStringSubmatch(code); m != nil {
			name = m[1]
		} else {
			unnamed[language]++
			name = fmt.Sprint(unnamed[language], ".", language)
		}
		ts.Check(os.WriteFile(ts.MkAbs(name), []byte(code), 0o600))
	}
}

// users creates the users of deploy/users.acl, except the default one, which is needed for it.
func (w *world) users(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) != 1 || w.own[args[0]] == nil {
		ts.Fatalf("usage: users NAME")
	}
	rdb := patient.Client(redis.NewClient(&redis.Options{Addr: w.own[args[0]].Addr()}))
	defer rdb.Close()
	text, err := os.ReadFile("../../deploy/users.acl")
	ts.Check(err)
	for line := range strings.Lines(string(text)) {
		words := []any{"acl", "setuser"}
		for _, word := range strings.Fields(line)[1:] {
			words = append(words, word)
		}
		if words[2] != "default" {
			ts.Check(rdb.Do(w.t.Context(), words...).Err())
		}
	}
}
