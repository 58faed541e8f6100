package cli

import (
	"bufio"
	"fmt"
	"log"
	"os"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/rs/zerolog"
)

func TestABlockedJournalLearnsHowManyLinesWereDropped(t *testing.T) {
	read, write, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer read.Close()
	defer write.Close()
	info, err := write.Stat()
	if err != nil {
		t.Fatal(err)
	}
	stat := info.Sys().(*syscall.Stat_t)
	t.Setenv("JOURNAL_STREAM", fmt.Sprintf("%d:%d", stat.Dev, stat.Ino))
	defer log.SetOutput(log.Writer())

	const total = 300
	l := NewLog(write, zerolog.ErrorLevel) // the level does not hide the notice
	for range total {
		l.Error().Msg(strings.Repeat("x", 10_000))
	}
	lines, written := bufio.NewScanner(read), 0
	for lines.Scan() && strings.HasPrefix(lines.Text(), `<3>{"level":"error"`) {
		written++
	}
	want := fmt.Sprintf(`^<4>\{"level":"warn","dropped":%d,"time":".*","message":"lines of the log were dropped`, total-written)
	if !regexp.MustCompile(want).MatchString(lines.Text()) {
		t.Errorf("after %d lines comes %.200q, want %s", written, lines.Text(), want)
	}
}
