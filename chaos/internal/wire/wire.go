// Package wire simulates the latency of a real network for chaos runs, whose "hosts" are network namespaces on one
// computer. It compiles and starts a small C program, the wire, that copies packets between the namespaces and
// delays each packet. It needs Linux, root and a C compiler, but not the kernel's netem, which many kernels lack.
//
// A TCP proxy cannot do this for three machines, because Redis and the Sentinels tell each other their own
// addresses, and would bypass the proxy. The wire has no jitter, no loss and no limit of bandwidth.
package wire

import (
	"context"
	_ "embed"
	"fmt"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/chaos/history"
	"github.com/kelpiehq/kelpie/chaos/process"
	"github.com/kelpiehq/kelpie/internal/lab/cc"
)

//go:embed program/wire.c
var source []byte

// ownDelay is about the time that a packet needs anyway, to wake the wire and then its receiver. Start subtracts it
// from the delay.
const ownDelay = 40 * time.Microsecond

// End is one end of the wire: the path of a network namespace's file, and the name of a TUN device in that
// namespace.
type End struct{ Namespace, Device string }

// Start builds and starts the wire, and waits until it is ready. The wire routes packets by the last byte of their
// address, so the n-th end, counted from 1, must have an address that ends in n.
func Start(ctx context.Context, g *process.Group, roundTrip time.Duration, ends []End) (*process.Child, error) {
	program := filepath.Join(g.Dir(), "wire")
	if err := cc.Build(ctx, program, source); err != nil {
		return nil, err
	}
	args := []string{strconv.FormatInt(max(roundTrip/2-ownDelay, 0).Nanoseconds(), 10)}
	for _, end := range ends {
		args = append(args, end.Namespace, end.Device)
	}
	child, err := g.Start(process.Command{Name: "wire", Program: program, Args: args})
	if err != nil {
		return nil, err
	}
	for !strings.Contains(child.LogTail(1), "ready") {
		if child.HasEnded() {
			return nil, fmt.Errorf("the delayed network cannot be made here: %s", child.LogTail(5))
		}
		if err := history.Sleep(ctx, 5*time.Millisecond); err != nil {
			return nil, err
		}
	}
	return child, nil
}
