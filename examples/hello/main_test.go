package main

import (
	"bufio"
	"os"
	"syscall"
	"testing"

	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/internal/testkit/manual"
)

func TestMain(m *testing.M) { redistest.Main(m) }

func TestTheReadmeShowsThisProgram(t *testing.T) {
	if manual.Read(t, "README.md").Blocks("go")[0].Code != manual.Read(t, "examples/hello/main.go").Text {
		t.Error("copy examples/hello/main.go into README.md")
	}
}

func TestItPrintsItsJobAndStopsAtCtrlC(t *testing.T) {
	t.Setenv("KELPIE_REDIS", redistest.Dedicated(t).URL())
	printed, stdout, err := os.Pipe()
	testkit.Check(t, err)
	before, ended := os.Stdout, make(chan struct{})
	os.Stdout = stdout
	defer func() { os.Stdout = before }()
	go func() { main(); close(ended) }()

	if line, _ := bufio.NewReader(printed).ReadString('\n'); line != "Hello, Ada\n" {
		t.Errorf("it printed %q", line)
	}
	testkit.Check(t, syscall.Kill(os.Getpid(), syscall.SIGINT))
	<-ended
}
