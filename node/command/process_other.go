//go:build !linux

package command

import "context"

// awaitExit has no portable form.
func awaitExit(int) bool { return false }

// endedBeforeExec has no portable form.
func endedBeforeExec(int) bool { return false }

// hasLiveMember has no portable form, so zombies count too.
func hasLiveMember(int) bool { return true }

// Reap only waits until ctx ends. It is needed in containers, which run Linux.
func Reap(ctx context.Context) { <-ctx.Done() }
