package main

import (
	"context"
	_ "embed"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"

	"github.com/kelpiehq/kelpie/internal/lab/measure"
)

const kelpieName = "kelpie"

//go:embed programs/worker.mjs
var workerSource []byte

// checkout is a version of Kelpie under test.
type checkout struct {
	label  string
	kelpie string // path of the program that runs the three machines
	load   string // path of the program
	age    string // path of the program that prepares the first queue
	worker string // path of the TypeScript worker; "": there is none

	isPlain bool // its machines have no TLS
}

// cannotRun says what this machine lacks, or nothing.
func cannotRun() string {
	if runtime.GOOS != "linux" || os.Geteuid() != 0 {
		return "network namespaces need Linux and root"
	}
	if _, err := os.Stat("/dev/net/tun"); err != nil {
		return "the delayed network needs /dev/net/tun"
	}
	for _, program := range []string{"ip", "iptables", "cc", "redis-server", "redis-cli"} {
		if _, err := exec.LookPath(program); err != nil {
			return fmt.Sprintf("the program %s is missing (packages iproute2, iptables, gcc, libc6-dev and redis-server)", program)
		}
	}
	return ""
}

// prepare builds the programs into .cache, and finds the peers.
func (b *bench) prepare(ctx context.Context) error {
	root, err := findRoot()
	if err != nil {
		return err
	}
	b.report = report{Machine: measure.ThisMachine(), RoundTrip: b.roundTrip}
	fmt.Fprintln(b.progress, "building")
	for i, dir := range append([]string{root}, b.against...) {
		c, err := b.build(ctx, root, dir, filepath.Join(root, ".cache/bench", fmt.Sprint(i)))
		if err != nil {
			return err
		}
		c.label = kelpieName
		if i > 0 {
			c.label += " in " + filepath.Base(dir)
		}
		b.checkouts = append(b.checkouts, c)
	}
	if b.plain {
		c := b.checkouts[0]
		c.label, c.isPlain = kelpieName+" without TLS", true
		b.checkouts = append(b.checkouts, c)
	}
	redis, err := output(ctx, root, "redis-server", "--version")
	b.report.Versions = []string{strings.Split(redis, " sha=")[0]}
	for _, p := range peers {
		if slices.Contains(b.systems, p.name) {
			b.addPeer(ctx, p)
		}
	}
	return err
}

func (b *bench) addPeer(ctx context.Context, p peer) {
	var err error
	if p.program, p.version, err = p.find(ctx); err != nil {
		b.skip(fmt.Sprintf("%s: %v. %s", p.name, err, p.hint))
		return
	}
	b.peers = append(b.peers, p)
	b.report.Versions = append(b.report.Versions, p.version)
}

func (b *bench) skip(what string) {
	fmt.Fprintln(b.progress, "without", what)
	b.report.Skipped = append(b.report.Skipped, what)
}

// findRoot returns the checkout that the current folder belongs to.
func findRoot() (string, error) {
	dir, err := os.Getwd()
	for ; err == nil && dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		if _, err := os.Stat(filepath.Join(dir, "test/bench/network")); err == nil {
			return dir, nil
		}
	}
	return "", errors.Join(err, errors.New("run it inside a checkout of Kelpie"))
}

// build builds the program load of root with the Kelpie in dir, and the program and the TypeScript client of dir.
func (b *bench) build(ctx context.Context, root, dir, to string) (c checkout, err error) {
	if dir, err = filepath.Abs(dir); err != nil {
		return c, err
	}
	module, modFile := filepath.Join(root, "test/bench"), filepath.Join(to, "go.mod")
	c.load, c.kelpie = filepath.Join(to, "load"), filepath.Join(to, "kelpie")
	c.age = filepath.Join(to, "age")
	for _, command := range [][]string{
		{"mkdir", "-p", to},
		{"go", "build", "-C", dir, "-o", c.kelpie, "./cmd/kelpie"},
		{"go", "build", "-o", c.age, "./age"},
		{"cp", "go.mod", "go.sum", to},
		{"go", "mod", "edit", "-replace", "github.com/kelpiehq/kelpie=" + dir, modFile},
		{"go", "build", "-mod=mod", "-modfile", modFile, "-buildvcs=false", "-o", c.load, "./network/load"},
	} {
		if _, err := output(ctx, module, command[0], command[1:]...); err != nil {
			return c, err
		}
	}
	if !slices.Contains(b.systems, kelpieName) || !slices.ContainsFunc(b.cases, func(c benchCase) bool { return c.trial == serveTrial }) {
		return c, nil
	}
	if c.worker, err = installWorker(ctx, dir, to); err != nil {
		b.skip(fmt.Sprintf("TypeScript of %s: %v", dir, err))
	}
	return c, nil
}

// installWorker puts the TypeScript worker and the client of a checkout into a folder.
func installWorker(ctx context.Context, dir, to string) (worker string, _ error) {
	if _, err := exec.LookPath("node"); err != nil {
		return "", errors.New("it needs Node.js")
	}
	if currentPackage(dir) == "" {
		if _, err := output(ctx, dir, "sh", ".ci/clients.sh", "build", "typescript"); err != nil {
			return "", err
		}
	}
	client := filepath.Join(to, "node_modules/@kelpiehq/client")
	if err := errors.Join(os.RemoveAll(client), os.MkdirAll(client, 0o755)); err != nil {
		return "", err
	}
	if _, err := output(ctx, client, "tar", "-xzf", currentPackage(dir), "--strip-components=1"); err != nil {
		return "", err
	}
	worker = filepath.Join(to, "worker.mjs")
	return worker, os.WriteFile(worker, workerSource, 0o644)
}

// currentPackage returns the packed TypeScript client of a checkout, or "" if a source is newer.
func currentPackage(dir string) string {
	found, _ := filepath.Glob(filepath.Join(dir, "dist/kelpiehq-client-*.tgz"))
	if len(found) != 1 {
		return ""
	}
	packed, err := os.Stat(found[0])
	if err != nil {
		return ""
	}
	err = filepath.Walk(filepath.Join(dir, "clients/typescript/src"), func(_ string, source fs.FileInfo, err error) error {
		if err == nil && source.ModTime().After(packed.ModTime()) {
			return errors.New("it is newer")
		}
		return err
	})
	if err != nil {
		return ""
	}
	return found[0]
}

// output runs a program in a folder.
func output(ctx context.Context, dir, program string, args ...string) (string, error) {
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Dir, cmd.Env = dir, append(os.Environ(), "CGO_ENABLED=0")
	out, err := cmd.CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("%s %s: %w: %s", program, strings.Join(args, " "), err, out)
	}
	return strings.TrimSpace(string(out)), nil
}
