package logbridge

import (
	"log/slog"

	"github.com/rs/zerolog"
)

// The kelpie command logs with zerolog. The options of webhooks, programs and outbox relays accept only a
// *slog.Logger, although these packages log with zerolog too. Converting each line to slog and back would cost
// time, and could change its fields. So the command packs its logger with Wrap, and For unpacks the same logger.

// wrapped is the handler of a logger that Wrap has returned.
type wrapped struct {
	slog.Handler
	log zerolog.Logger
}

// Wrap returns a *slog.Logger that writes to log.
func Wrap(log zerolog.Logger) *slog.Logger {
	return slog.New(wrapped{zerolog.NewSlogHandler(log), log})
}

// For returns the zerolog.Logger for an option Logger. If logger is nil, warnings and errors go to stderr.
func For(logger *slog.Logger) zerolog.Logger {
	if logger != nil {
		if w, isWrapped := logger.Handler().(wrapped); isWrapped {
			return w.log
		}
	}
	return Choose(zerolog.Logger{}, logger)
}
