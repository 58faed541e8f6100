package main

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/rogpeppe/go-internal/testscript"
	"go.uber.org/goleak"

	"github.com/kelpiehq/kelpie/chaos/fault/proxy"
	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/cli"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/clusterctl"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/config"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/connect"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/jobs"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/otlp"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/root"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/node"
)

// TestMain lets this test binary also run as kelpie, for the scripts.
func TestMain(m *testing.M) {
	const patience = 30 * time.Second // a busy machine can outlast the short limits of a command
	clusterctl.HealthTimeout, connect.CompletionTimeout, jobs.NoteTimeout = patience, patience, patience
	testscript.Main(checked{m}, map[string]func(){"kelpie": mainChecked, goNodeProgram: mainOfGoNode})
}

// leaksEnv makes kelpie check at its end that no goroutine is left.
const leaksEnv = "KELPIE_TEST_LEAKS"

// configEnv replaces the default path of the configuration, since this machine can have one.
const configEnv = "KELPIE_TEST_CONFIG"

// exitLeaking is the exit code if one is left.
const exitLeaking = 99

// mainChecked is main with that check.
func mainChecked() {
	config.DefaultPath = os.Getenv(configEnv)
	otlp.FlushTimeout = 30 * time.Second
	code := cli.Main(root.New(), os.Args[1:], os.Stdin, os.Stdout, os.Stderr)
	if os.Getenv(leaksEnv) != "" {
		probe := goleak.IgnoreAnyFunction("github.com/hashicorp/memberlist.(*Memberlist).probe") // Shutdown does not wait for one under way
		if err := goleak.Find(probe); err != nil {
			fmt.Fprintln(os.Stderr, "after the end:", err)
			code = exitLeaking
		}
	}
	os.Exit(code)
}

// checked runs the tests without the settings of the developer, and checks that no goroutine is
// left.
type checked struct{ m *testing.M }

func (c checked) Run() int {
	for _, e := range os.Environ() {
		name, _, _ := strings.Cut(e, "=")
		if strings.HasPrefix(name, "KELPIE_") && !strings.HasPrefix(name, "KELPIE_TEST_") || strings.HasPrefix(name, "OTEL_") || name == "TRACEPARENT" {
			os.Unsetenv(name)
		}
	}
	os.Setenv("KELPIE_CONFIG", config.Off) // of this machine's node
	redistest.SideBySide(4)                // most scripts wait for nodes

	code := c.m.Run()
	if code == 0 {
		if err := goleak.Find(); err != nil {
			fmt.Fprintln(os.Stderr, "after the tests:", err)
			return 1
		}
	}
	return code
}

var quotedCommand = regexp.MustCompile(`"kelpie ([^"]+)"`)

// The commands in the texts of the alerts exist, with their flags.
func TestTheAdviceOfAlertsCanBeTyped(t *testing.T) {
	t.Parallel()
	text, err := os.ReadFile("../../deploy/monitoring/alerts.yml")
	if err != nil {
		t.Fatal(err)
	}
	commands := quotedCommand.FindAllStringSubmatch(string(text), -1)
	if len(commands) < 10 {
		t.Fatalf("found %d commands only", len(commands))
	}
	for _, c := range commands {
		args := strings.Fields(strings.NewReplacer("{{ $labels.queue }}", "mail", "{{ $labels.schedule }}", "backup").Replace(c[1]))
		cmd, rest, err := root.New().Find(args)
		if err == nil {
			err = cmd.ParseFlags(rest)
		}
		if err == nil && cmd.Args != nil {
			err = cmd.ValidateArgs(cmd.Flags().Args())
		}
		if err != nil {
			t.Errorf("kelpie %s: %v", c[1], err)
		}
	}
}

// The Dockerfile and compose.yaml agree with go.mod and with the node.
func TestTheContainersFitTheNode(t *testing.T) {
	t.Parallel()
	found := func(file, pattern string) string {
		text, err := os.ReadFile("../../" + file)
		if err != nil {
			t.Fatal(err)
		}
		match := regexp.MustCompile("(?m)" + pattern).FindSubmatch(text)
		if match == nil {
			t.Fatalf("%s has no line like %s", file, pattern)
		}
		return string(match[1])
	}
	if got, want := found("Dockerfile", `^FROM golang:(\S+)`), found("go.mod", `^go (\d+\.\d+)`); got != want {
		t.Errorf("Dockerfile builds with Go %s, go.mod asks for %s", got, want)
	}
	grace, err := time.ParseDuration(found("compose.yaml", `stop_grace_period: (\S+)`))
	if least := (node.Config{}).StopTimeout(); err != nil || grace <= least {
		t.Errorf("compose.yaml: stop_grace_period is %v (%v): a stop may take %v", grace, err, least)
	}
	cmd, _, err := root.New().Find([]string{"node"})
	if err != nil {
		t.Fatal(err)
	}
	for _, setting := range strings.Fields(found("Dockerfile", `^ENV (.*)`)) {
		name, value, _ := strings.Cut(setting, "=")
		flag := strings.ReplaceAll(strings.ToLower(strings.TrimPrefix(name, "KELPIE_")), "_", "-")
		if err := cmd.Flags().Set(flag, value); err != nil {
			t.Errorf("Dockerfile: %s: %v", setting, err)
		}
	}
}

func TestHealthOfWhatIsNoNode(t *testing.T) {
	t.Parallel()
	other := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, "<html>") }))
	t.Cleanup(other.Close)
	var out, errOut bytes.Buffer
	code := cli.Main(root.New(), []string{"health", "--http", strings.TrimPrefix(other.URL, "http://")}, strings.NewReader(""), &out, &errOut)
	if code != cli.ExitFailed || !strings.Contains(errOut.String(), "is not a node of Kelpie (200 OK)") || out.Len() > 0 {
		t.Errorf("exit code %d, stdout %q, stderr %q", code, &out, &errOut)
	}
}

// Lost replies delay an enqueue and do not end it, whatever command they belong to.
func TestAnEnqueueOutlivesLostReplies(t *testing.T) {
	t.Parallel()
	program, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	redis := redistest.Dedicated(t).Client(t).Options().Addr
	way, err := proxy.Listen("127.0.0.1:0", func() string { return redis }, proxy.NewNames(store.Scripts()))
	if err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- way.Run(ctx) }()
	defer func() { stop(); <-ended }()
	info := way.Aim(proxy.Shot{Script: "info", Times: 2, Do: proxy.DropReply})
	enqueue := way.Aim(proxy.Shot{Script: "enqueue", Times: 2, Do: proxy.DropReply})
	cmd := exec.Command(program)
	cmd.Args = []string{"kelpie", "enqueue", "--kind", "a", "--id", "once", "--redis", "redis://" + way.Addr(), "--prefix", redistest.Prefix(t)}
	if out, err := cmd.Output(); err != nil || string(out) != "once\n" {
		t.Errorf("enqueue printed %q, %v", out, err)
	}
	if info.Hits() != 2 || enqueue.Hits() != 2 {
		t.Errorf("%d replies to INFO and %d to the enqueue were lost, want 2 of each", info.Hits(), enqueue.Hits())
	}
}
