// Package wire connects network namespaces, and delays each packet between them. It needs Linux,
// root and a C compiler, but not netem, which many kernels lack.
//
// A proxy cannot do this for three machines: Redis and the Sentinels tell each other their own
// addresses. The wire has no jitter, no loss and no limit of bandwidth.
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

// ownDelay is about the time that a packet needs to wake the wire and its receiver.
const ownDelay = 40 * time.Microsecond

// End is a TUN device, and the file of its network namespace.
type End struct{ Namespace, Device string }

// Start starts a wire. The end at position n, from 1, must have the address that ends in n.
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
