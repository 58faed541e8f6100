package cli

import (
	"context"
	"errors"
	"fmt"
	"syscall"
	"testing"

	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/queue"
)

func TestAnErrorThatASignalHasCausedNamesTheSignal(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithCancelCause(t.Context())
	cancel(Interrupted{syscall.SIGTERM})
	const signal = "cut short by a signal (terminated)"
	for _, tt := range []struct {
		err  error
		want string
	}{
		{store.WrapError("start flow", store.NotSent(ctx.Err())), "start flow: " + signal},
		{store.NotSent(fmt.Errorf("%w: %w", queue.ErrUnknown, ctx.Err())), signal},
		{store.EndOf(ctx), signal},
		{fmt.Errorf("%w; nothing was stored", context.Cause(ctx)), signal + "; nothing was stored"},
		{queue.ErrUnreachable, signal + "; " + queue.ErrUnreachable.Error()},
		{errors.New("the disk is full"), "the disk is full"},
	} {
		if err := MarkInterrupted(ctx, tt.err); err.Error() != tt.want || CodeOf(err) != 143 {
			t.Errorf("%q with the code %d, want %q", err, CodeOf(err), tt.want)
		}
	}
}
