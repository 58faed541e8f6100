package logbridge

import (
	"strings"
	"testing"

	"github.com/rs/zerolog"
)

func TestAWrappedLoggerWritesTheSameLines(t *testing.T) {
	lines := func(through func(zerolog.Logger) zerolog.Logger) string {
		var text strings.Builder
		log := through(zerolog.New(&text).Level(zerolog.InfoLevel).With().Str("node", "n1").Logger())
		log.Debug().Msg("below the level")
		log.Info().Dict("job", zerolog.Dict().Str("z", "first").Uint64("a", 1<<63)).Msg("done")
		return text.String()
	}
	want := lines(func(log zerolog.Logger) zerolog.Logger { return log })
	if got := lines(func(log zerolog.Logger) zerolog.Logger { return For(Wrap(log)) }); got != want || got == "" {
		t.Errorf("got %q, want %q", got, want)
	}
}
