package main

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/kelpiehq/kelpie/chaos/process"
	"github.com/kelpiehq/kelpie/internal/lab/machines"
)

// bench runs the trials.
type bench struct {
	options
	progress io.Writer

	checkouts []checkout // this one first
	peers     []peer     // that were found
	report    report
	failed    []error // of single trials
}

// measure does all runs. With an error it keeps what was measured before.
func (b *bench) measure(ctx context.Context) error {
	for run := range b.runs {
		for _, sync := range b.syncs {
			fmt.Fprintf(b.progress, "run %d of %d, sync %v\n", run+1, b.runs, sync)
			t := turn{}
			b.report.Runs = append(b.report.Runs, runFigures{Sync: sync, Systems: t})
			for i := range b.checkouts {
				if !slices.Contains(b.systems, kelpieName) {
					break
				}
				version := b.checkouts[(run+i)%len(b.checkouts)] // each is the first in turn
				if err := b.withHosts(ctx, sync, func(h *hosts) error { return b.measureKelpie(ctx, h, version, t) }); err != nil {
					return fmt.Errorf("%s: %w", version.label, err)
				}
			}
			for _, p := range b.peers {
				if err := b.withHosts(ctx, sync, func(h *hosts) error { return b.measurePeer(ctx, h, p, t) }); err != nil {
					return fmt.Errorf("%s: %w", p.name, err)
				}
			}
		}
	}
	return errors.Join(b.failed...)
}

// keep records the result of a trial. After one that has failed, the others go on.
func (b *bench) keep(t turn, label string, c benchCase, f figures, err error) {
	if !slices.Contains(b.report.Labels, label) {
		b.report.Labels = append(b.report.Labels, label)
		slices.Sort(b.report.Labels)
	}
	if err != nil {
		fmt.Fprintf(b.progress, "  %s, %s: failed\n", label, c.name)
		b.failed = append(b.failed, fmt.Errorf("%s, %s: %w", label, c.name, err))
		return
	}
	fmt.Fprintf(b.progress, "  %s, %s: %.0f a second\n", label, c.name, f[rate])
	if t[label] == nil {
		t[label] = map[string]figures{}
	}
	t[label][c.name] = f
}

func (b *bench) measurePeer(ctx context.Context, h *hosts, p peer, t turn) error {
	disk := filepath.Join(h.group.Dir(), "disk")
	if err := machines.MountDisk(ctx, h.group, disk); err != nil {
		return err
	}
	address, err := p.start(ctx, h, p.program, disk)
	if err != nil {
		return err
	}
	for _, c := range b.cases {
		if c.withPeers && ctx.Err() == nil {
			f, err := h.trial(ctx, b.checkouts[0].load, append(c.loadArgs(), "-system", p.name, "-address", address))
			b.keep(t, p.name, c, f, err)
		}
	}
	return ctx.Err()
}

// measureKelpie runs each case with one checkout, on three machines of that checkout.
func (b *bench) measureKelpie(ctx context.Context, h *hosts, version checkout, t turn) error {
	three, err := machines.Start(ctx, h.group, h.servers, machines.Options{
		Kelpie: version.kelpie, Prefix: kelpieName, Sync: h.sync, Plain: version.isPlain, Failed: func(err error) { fmt.Fprintln(b.progress, err) },
	})
	if err != nil {
		return err
	}
	defer three.Close()
	if !three.HasTLS() && !version.isPlain {
		return errors.New("this Redis was built without TLS")
	}
	for _, c := range b.cases {
		if c.trial == serveTrial && version.worker == "" {
			continue
		}
		if err := reset(ctx, three, c.slowReplica); err != nil {
			return err
		}
		f, err := h.kelpieTrial(ctx, version, c, three.URL)
		b.keep(t, version.label, c, f, err)
	}
	return ctx.Err()
}

// reset empties Redis on healthy disks, and then sets the time of a sync on one replica.
func reset(ctx context.Context, three *machines.Three, slowReplica time.Duration) error {
	for _, m := range three.All {
		if err := m.SlowDisk(0); err != nil {
			return err
		}
	}
	master, replicas, err := three.WaitWhole(ctx)
	if err != nil {
		return err
	}
	return errors.Join(master.Do(ctx, "flushall"), master.Do(ctx, "wait", len(replicas), 2000), replicas[0].SlowDisk(slowReplica))
}

func (h *hosts) kelpieTrial(ctx context.Context, version checkout, c benchCase, redis string) (figures, error) {
	prepared := h.newFile()
	age, err := h.start(h.app, nil, version.age, "-address", redis, "-queue", "q0", "-out", prepared)
	if err != nil {
		return nil, err
	}
	defer age.Kill()
	if _, err := awaitFigures(ctx, age, prepared); err != nil {
		return nil, err
	}
	args := append(c.loadArgs(), "-address", redis)
	if c.trial != serveTrial {
		return h.trial(ctx, version.load, args)
	}
	api, token, tokens := h.app.IP+":9746", "klp_"+rand.Text(), filepath.Join(h.group.Dir(), "tokens")
	if err := os.WriteFile(tokens, fmt.Appendf(nil, "bench work * sha256:%x\n", sha256.Sum256([]byte(token))), 0o600); err != nil {
		return nil, err
	}
	filled := h.newFile()
	node, err := h.start(h.app, nil, version.load, append(args, "-http", api, "-tokens", tokens, "-out", filled)...)
	if err != nil {
		return nil, err
	}
	defer node.Kill()
	if _, err := awaitFigures(ctx, node, filled); err != nil {
		return nil, err
	}
	out, env := h.newFile(), []string{"KELPIE_API=http://" + api, "KELPIE_TOKEN=" + token}
	worker, err := h.start(h.worker, env, "node", append([]string{version.worker, out}, c.workerArgs()...)...)
	if err != nil {
		return nil, err
	}
	defer worker.Kill()
	return awaitFigures(ctx, worker, out)
}

// trial runs the program load.
func (h *hosts) trial(ctx context.Context, load string, args []string) (figures, error) {
	out := h.newFile()
	child, err := h.start(h.app, nil, load, append(args, "-out", out)...)
	if err != nil {
		return nil, err
	}
	defer child.Kill()
	return awaitFigures(ctx, child, out)
}

// newFile returns a name for the figures of the next process.
func (h *hosts) newFile() string {
	return filepath.Join(h.group.Dir(), fmt.Sprint("figures-", h.started))
}

func awaitFigures(ctx context.Context, child *process.Child, path string) (f figures, _ error) {
	err := await(ctx, child, func() bool {
		text, err := os.ReadFile(path)
		return err == nil && json.Unmarshal(text, &f) == nil
	})
	return f, err
}
