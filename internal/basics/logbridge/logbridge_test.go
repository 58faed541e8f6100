package logbridge_test

import (
	"bytes"
	"errors"
	"io"
	"log/slog"
	"os"
	"strings"
	"testing"

	"github.com/kelpiehq/kelpie/internal/basics/logbridge"
	"github.com/rs/zerolog"
)

func TestASlogLoggerGetsLevelsAndFieldsInOrder(t *testing.T) {
	t.Parallel()
	var out bytes.Buffer
	level := new(slog.LevelVar)
	log := logbridge.Choose(zerolog.Nop(), slog.New(slog.NewTextHandler(&out, &slog.HandlerOptions{
		Level: level,
		ReplaceAttr: func(_ []string, a slog.Attr) slog.Attr {
			if a.Key == slog.TimeKey {
				return slog.Attr{}
			}
			return a
		},
	})).With("app", "shop"))
	log = log.With().Str("node", "n1").Logger()
	log.Warn().Err(errors.New(`a "quoted" one`)).Int("jobs", 3).Float64("share", 0.5).Msg("job failed")
	log.Debug().Msg("not wanted")
	level.Set(slog.LevelDebug)
	log.Debug().Msg("wanted now")
	want := `level=WARN msg="job failed" app=shop node=n1 error="a \"quoted\" one" jobs=3 share=0.5
level=DEBUG msg="wanted now" app=shop node=n1
`
	if out.String() != want {
		t.Errorf("logged\n%s\nwant\n%s", out.String(), want)
	}
}

func TestWithoutALoggerWarningsGoToStderr(t *testing.T) {
	read, write, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	stderr := os.Stderr
	os.Stderr = write
	log := logbridge.Choose(zerolog.Logger{}, nil)
	notices, unwanted := logbridge.Notices(zerolog.Logger{}, nil), logbridge.Notices(zerolog.Nop(), nil)
	os.Stderr = stderr
	notices.Info().Msg("runs")
	unwanted.Info().Msg("runs")
	silent := logbridge.Choose(zerolog.Nop(), nil)
	log.Info().Msg("started")
	log.Error().Str("job", "j1").Msg("job dead")
	silent.Error().Msg("nobody hears this")
	write.Close()
	got, err := io.ReadAll(read)
	if err != nil || !strings.HasSuffix(string(got), "level=ERROR msg=\"job dead\" job=j1\n") || !strings.Contains(string(got), "msg=runs") || strings.Count(string(got), "\n") != 2 {
		t.Errorf("stderr has %q, %v, want the notice and the error", got, err)
	}
}
