package main

import (
	"context"
	"errors"

	"github.com/kelpiehq/kelpie/chaos/process"
	"github.com/kelpiehq/kelpie/chaos/redisserver"
	"github.com/kelpiehq/kelpie/internal/lab/measure"
)

// copies are the variants of Kelpie on three servers with Sentinels. The first has appendfsync
// everysec. The second has the settings of three machines: always, and confirmed replies.
var copies = []string{"kelpie, replicated", "kelpie, confirmed"}

// withCopies starts the servers of a variant for one run, so that they do not slow down other runs.
func withCopies(ctx context.Context, variant string, run func(address string) (*measure.Report, error)) (_ *measure.Report, err error) {
	g, err := process.Open(process.Options{Name: "kelpie-peers"})
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, g.Close()) }()
	o := redisserver.Options{Name: "kelpie-" + variant}
	if variant == "confirmed" {
		o.Fsync = "always"
	}
	servers, err := redisserver.StartSentinel(ctx, g, o)
	if err != nil {
		return nil, err
	}
	defer servers.Close()
	return run(servers.URL())
}
